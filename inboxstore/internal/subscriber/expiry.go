package subscriber

import (
	"context"
	"database/sql"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message that crashes its process records no failure, and leaves only an expired lease. This file
// counts those leases and makes the message back off. middleware.Attempts enforces the limit.
//
// A crash also ends the leases of healthy messages. Three rules keep them from becoming dead:
//   - The count is separate from the message's attempts.
//   - A lease counts only if its delivery may have started.
//   - Messages with [crashSuspectExpiries] expired leases run one at a time. The others back off.

// crashSuspectExpiries is the count from which a message does not run together with other such messages.
const crashSuspectExpiries = 3

// expiryCounts reads and increments the counts, which are columns of the messages' rows. The statements that finish a
// row clear them, so a replay starts a new count.
type expiryCounts struct {
	db          *sqlrun.Runner
	suspectSlot chan struct{} // full while a message with crashSuspectExpiries expired leases runs
}

func newExpiries(db *sqlrun.Runner) *expiryCounts {
	return &expiryCounts{db: db, suspectSlot: make(chan struct{}, 1)}
}

// unexplainedClaims returns how many earlier claims of an accepted message did not end in a failure. Each expired lease
// leaves one such claim. attempt counts the claims, including the current one, and rejections the failures.
func unexplainedClaims(attempt, rejections int) int { return attempt - 1 - rejections }

// countIfSuspect returns the number of a row's expired leases, or 0 if they are fewer than crashSuspectExpiries. It
// also returns 0 if the query fails, so the message is then delivered like any other.
func (e *expiryCounts) countIfSuspect(ctx context.Context, row *queue.Row) (n int) {
	// Each counted lease takes two claims: the one that expires, and the one that finds it and makes the message
	// back off. A row with fewer claims cannot have reached crashSuspectExpiries, and needs no query.
	if row.Attempt <= 2*crashSuspectExpiries {
		return 0
	}

	ctx, cancel := context.WithTimeout(uow.Detach(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	// Read Committed keeps MySQL from locking the row, which another delivery may hold if this lease has expired too.
	err := e.db.InNewTx(ctx, func(ctx context.Context) error {
		counts, err := e.read(ctx, row.Lease.Seq)
		n = counts[row.Lease.Seq]
		return err
	}, uow.ReadOnly(), uow.At(sql.LevelReadCommitted))
	if err != nil {
		return 0
	}
	if n < crashSuspectExpiries {
		return 0
	}

	return n
}

// expiryBackoff is a queue whose messages back off after an expired lease.
type expiryBackoff struct {
	queue.Source
	*expiryCounts
	tracker *trackedQueue // wraps this queue
	name    string
	cfg     broker.InboxSettings
}

// installExpiryBackoff wraps s.Source in an expiryBackoff for the named queue.
func (s *trackedQueue) installExpiryBackoff(name string, cfg broker.InboxSettings) {
	s.Source = &expiryBackoff{Source: s.Source, expiryCounts: s.queues.expiries, tracker: s, name: name, cfg: cfg}
}

// Claim leases due messages, and returns those that can be delivered now. If a row's earlier lease has expired during a
// delivery, Claim counts that expiry and ends the new lease with a backoff, instead of returning the row.
func (q *expiryBackoff) Claim(ctx context.Context, request queue.ClaimRequest) ([]*queue.Row, error) {
	// expiredLeases gets an entry for each row whose earlier lease has expired. The value reports whether the start of
	// that delivery was recorded. The store's claim fills the map through a callback, which is added to the request.
	expiredLeases := map[int64]bool{}
	request.Options.OnExpiredLease = func(seq int64, recorded bool) { expiredLeases[seq] = recorded }

	rows, err := q.Source.Claim(ctx, request)
	if len(expiredLeases) == 0 {
		return rows, err
	}

	rows = q.backOffCrashed(ctx, rows, expiredLeases)
	if request.Options.Gate != nil {
		rows = q.releaseExpired(ctx, rows, expiredLeases)
	}

	return rows, err
}

// releaseExpired releases the rows whose earlier lease had expired, and returns the other rows. It applies to a
// throttled queue, whose gate enforces rate and concurrency limits on each claim. The gate takes over an expired
// lease only to end it, not to deliver the message, so the row must go back and wait for the limits like any other.
func (q *expiryBackoff) releaseExpired(
	ctx context.Context,
	rows []*queue.Row,
	expiredLeases map[int64]bool,
) (others []*queue.Row) {
	var releases []queue.Release
	for _, row := range rows {
		if _, expired := expiredLeases[row.Lease.Seq]; expired {
			releases = append(releases, queue.Release{Lease: row.Lease})
		} else {
			others = append(others, row)
		}
	}

	_ = q.Release(ctx, releases)                                // after an error, these leases expire
	q.tracker.queues.listeners.Wake(rowformat.Consumer(q.name)) // the released rows need another claim
	return others
}

// backOffCrashed makes the rows that may have been running during a crash back off. It also releases the later rows of
// their ordering keys, which must not overtake them. It returns the rows that are still leased. expiredLeases is
// described in Claim.
func (q *expiryBackoff) backOffCrashed(
	ctx context.Context,
	rows []*queue.Row,
	expiredLeases map[int64]bool,
) []*queue.Row {
	ready, crashed, blocked := q.splitByCrash(rows, expiredLeases)
	if len(crashed) == 0 {
		return rows
	}

	consumer := rowformat.Consumer(q.name)
	if backoffErr := q.backOff(ctx, crashed); backoffErr != nil {
		logExpiryNotRecorded.Log(q.cfg.Logger, backoffErr, watermill.LogFields{"consumer": consumer})

		// All rows are delivered without a backoff. If the backoff has committed despite the error, it has ended their
		// leases. That is safe, because each delivery checks its lease before the handler runs.
		return rows
	}

	logLeasesExpired.Log(q.cfg.Logger, watermill.LogFields{
		"consumer": consumer,
		"messages": len(crashed),
		"seq":      crashed[0].Lease.Seq,
	})
	if len(blocked) > 0 {
		_ = q.Release(ctx, blocked) // after an error, these leases expire
	}

	// The engine gets fewer rows than were claimed, and would conclude that no more are due. The wake-up makes it
	// claim again.
	q.tracker.queues.listeners.Wake(consumer)
	return ready
}

// splitByCrash separates the rows that may have been running during a crash, and the later rows of their
// ordering keys.
//
// Only one row of a key was running. An accepted message is finished in its handler's transaction, so the running row
// is the key's first. A retry is deleted only after its ack, so earlier retries may remain, and the running row is the
// last that has started.
func (q *expiryBackoff) splitByCrash(
	rows []*queue.Row,
	expiredLeases map[int64]bool,
) (ready, crashed []*queue.Row, blocked []queue.Release) {
	isRetryQueue := rowformat.IsRetryQueue(q.name)
	mayHaveRun := func(row *queue.Row) bool {
		recorded, expired := expiredLeases[row.Lease.Seq]

		// An accepted message often has no record of its start, because the row lock of the handler's transaction
		// serves as the start, and a crash rolls that transaction back. Its first expired lease therefore counts
		// without a record. From then on, the subscriber records each start of that message, so a missing record means
		// that it did not run.
		firstExpiry := expired && !isRetryQueue && unexplainedClaims(row.Attempt, row.Rejections) <= 1

		// An expired lease is no crash if this subscription is still delivering the row. A slow handler outlasts its
		// lease and fails. Its rollback unlocks the row, and this claim takes the row before the failure is stored.
		return (recorded || firstExpiry) && !q.tracker.isDelivering(row.Lease.Seq)
	}

	// For each ordering key, find the Seq of the row that was running.
	running := map[string]int64{}
	seen := map[string]bool{}
	for _, row := range rows {
		if key := row.Envelope.OrderingKey; key != "" {
			isCandidate := isRetryQueue || !seen[key] // of accepted messages, only the key's first
			if isCandidate && mayHaveRun(row) {
				running[key] = row.Lease.Seq
			}
			seen[key] = true
		}
	}

	for _, row := range rows {
		key := row.Envelope.OrderingKey
		runningSeq, keyWasRunning := running[key]

		switch {
		case keyWasRunning && row.Lease.Seq > runningSeq:
			blocked = append(blocked, queue.Release{Lease: row.Lease})
		case keyWasRunning && row.Lease.Seq == runningSeq, key == "" && mayHaveRun(row):
			crashed = append(crashed, row)
		default:
			ready = append(ready, row)
		}
	}

	return ready, crashed, blocked
}

// backOff counts an expired lease for each row, and ends the new leases with a delay, in a separate transaction. Each
// row also gets an error text and one more rejection, unless it is in a retry queue and has never failed.
//
// backOff also sets alarms, which wake this process's subscribers when the delays have passed.
func (q *expiryBackoff) backOff(ctx context.Context, rows []*queue.Row) error {
	type backoff struct {
		Seq        int64  `json:"seq"`
		LeaseToken string `json:"lease_token"`
		Delay      int64  `json:"delay"`
		Error      string `json:"error"`
	}

	seqs := make([]int64, len(rows))
	list := make([]backoff, len(rows))

	for i, row := range rows {
		seqs[i] = row.Lease.Seq
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(ctx)), inboxtx.DetachedTimeout)
	defer cancel()

	err := q.db.InNewTx(ctx, func(ctx context.Context) error {
		// The counts decide the delays. Only the holder of a lease changes its row's count, so the read needs no lock.
		counts, err := q.read(ctx, seqs...)
		if err != nil {
			return err
		}

		for i, row := range rows {
			n := counts[seqs[i]] + 1
			list[i] = backoff{
				Seq:        seqs[i],
				LeaseToken: row.Lease.Receipt,
				Delay:      q.delay(n).Microseconds(),
				Error:      delivery.ExpiredLeasesError(n).Error(),
			}
		}

		// "back_off_expired_leases" increments the counts. It changes only the rows whose lease token is still current.
		_, err = q.db.Exec(ctx, "back_off_expired_leases", sqlrun.JSON(list))
		return err
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return err
	}

	for _, b := range list {
		q.tracker.queues.listeners.WakeAfter(q.name, inboxtx.Microseconds(b.Delay)+time.Millisecond) // the margin covers a database with a coarser clock
	}

	return nil
}

// delay returns a random backoff after n expired leases. Its upper limit starts at MinRetry and doubles with each of
// the first 5 expired leases, up to MaxRetry. The range is wide, so that the messages of one crash do not run together
// again.
func (q *expiryBackoff) delay(n int) time.Duration {
	limit := timeutil.Doubled(q.cfg.MinRetry, q.cfg.MaxRetry, min(n, 5))
	least := min(q.cfg.MinRetry, limit/2) // leaves a range if both settings are equal
	return least + rand.N(limit-least)
}

// read returns the number of expired leases of each row, in the transaction of ctx.
func (e *expiryCounts) read(ctx context.Context, seqs ...int64) (map[int64]int, error) {
	counts := map[int64]int{}
	return counts, e.db.Each(ctx, "count_expired_leases", []any{inboxtx.SeqList(seqs...)}, func(scan sqlrun.Scan) error {
		var seq int64
		var n int
		err := scan(&seq, &n)
		counts[seq] = n
		return err
	})
}
