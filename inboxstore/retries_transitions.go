package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// transitions are the steps that depend on lifecycle.sql and retry.sql. newSQLRetries chooses the
// implementation: [inPlace], or [byCopy] if the dialect lacks those files.
type transitions interface {
	findRetryingOrDead(context.Context, *record) (seq int64, state string, err error)
	compare(context.Context, *record, textFunc) (*record, ident.Verdict, error)
	isNew(context.Context, *record) (bool, error)
	readKnown(context.Context, *record) (*record, error)
	neverFailed(context.Context, *claim) (bool, error)

	enqueue(ctx context.Context, r *record, text textFunc, statement string, args ...any) error
	keepRemainder(ctx context.Context, r *record, wait time.Duration) error
	reschedule(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error
	buryFromBroker(ctx context.Context, held *claim, failed *record, text textFunc) error
	buryRejected(context.Context, outboxstore.Rejection) error
	giveUp(ctx context.Context, seq int64, text textFunc) (consumer string, err error)
	replay(ctx context.Context, seqs []int64) (consumers []string, err error)

	hasBulk(n int) bool // reports whether giveUpMany can be used
	giveUpMany(ctx context.Context, seqs []int64, text textFunc) (consumers []string, rest []int64, err error)
}

// insertRetry puts a broker's message in the retry queue, or reschedules it if it is already there.
func insertRetry(ctx context.Context, t transitions, r *record, wait time.Duration, text textFunc) error {
	if _, _, err := t.compare(ctx, r, text); err != nil {
		return err
	}
	return t.enqueue(ctx, r, text, "postpone", text(r.lastError.String), r.attempts,
		r.key.Tenant, nullable(r.key.IdempotencyKey), nullable(r.orderingKey), wait.Microseconds(), nil, nil, nil)
}

// inPlace implements [transitions] by updating a message's row.
type inPlace struct {
	db       *sqlrun.Runner
	dedup    *sqlDedup
	failures *sqlFailures
	rows     *storedRows
	bulk     bool // the dialect has bulk.sql
}

// enqueue runs a statement that adds a message from a broker to the retry queue. The message
// replaces earlier copies with the same ID, because its producer may have corrected it:
//   - A copy in the retry queue keeps its position but gets the new content, unless an operator has
//     edited it.
//   - A dead copy is deleted.
func (s *inPlace) enqueue(ctx context.Context, r *record, text textFunc, statement string, args ...any) error {
	content := r.content(text)
	_, state, err := s.rows.findRecord(ctx, r.queue, r.key.MessageID)
	if err == nil && state != "" { // lock the row so that it cannot be marked dead with its old payload
		err = s.rows.replace(ctx, r, content, r.origin.KeyConfirmed)
	}
	if err == nil {
		_, err = s.db.Exec(ctx, statement, slices.Concat(content, args)...)
	}
	if err == nil && state == "" { // a replay may have added the row since the lookup
		err = s.rows.replace(ctx, r, content, false)
	}
	if err != nil {
		return err
	}

	// Delete the message's dead row only after the insert. The insert may have waited for a
	// concurrent transaction that created that dead row.
	return s.rows.deleteSuperseded(ctx, r)
}

func (s *inPlace) keepRemainder(ctx context.Context, r *record, wait time.Duration) error {
	return writeNested(ctx, s.db, func(ctx context.Context, text textFunc) error { return insertRetry(ctx, s, r, wait, text) })
}

// reschedule ends the lease of a failed delivery and makes its row due after wait.
func (s *inPlace) reschedule(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error {
	if !held.retry {
		return s.rows.postponeAgain(ctx, held, failed, wait, text)
	}

	r, err := s.lockFailed(ctx, held, failed)
	if err != nil {
		return err
	}

	r.state = recordPending
	return s.update(ctx, r, wait, text)
}

// buryFromBroker marks a broker's message as dead. held is nil unless the retry queue has delivered it.
func (s *inPlace) buryFromBroker(ctx context.Context, held *claim, failed *record, text textFunc) error {
	if held != nil {
		r, err := s.lockFailed(ctx, held, failed)
		if err != nil {
			return err
		}
		return s.markDead(ctx, r, text)
	}

	// The message came directly from a broker, but an earlier failure may have left a row in the
	// retry queue. Insert or update that row and then mark it as dead, so that only one row
	// remains.
	if err := insertRetry(ctx, s, failed, 0, text); err != nil {
		return err
	}

	seq, _, err := s.rows.findRecord(ctx, failed.queue, failed.key.MessageID)
	if err != nil {
		return err
	}

	r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
	if err != nil {
		return err
	}

	return s.markDead(ctx, r, text)
}

// buryRejected marks the stored message that rejection refers to as dead. If the row is a delayed
// retry and another delivery has already processed the message, it deletes the row instead.
func (s *inPlace) buryRejected(ctx context.Context, rejection outboxstore.Rejection) error {
	return write(ctx, s.db, func(ctx context.Context, text textFunc) error {
		r, err := s.lock(ctx, rejection.Lease)
		if err != nil {
			return err
		}

		r.fail(rejection.Error, r.attempts+1)
		if err := s.markDead(ctx, r, text); errors.Is(err, delivery.ErrDuplicate) {
			return s.rows.deleteRetry(ctx, r.key)
		} else if err != nil {
			return err
		}

		if _, err = s.db.Exec(ctx, "forget", r.key.Consumer, r.key.MessageID); err == nil {
			err = s.failures.recordDeath(ctx, r, text)
		}

		return err
	})
}

// giveUp marks a message as dead and returns its consumer. The message must be retrying or be in
// the retry queue, and must not be running. Otherwise giveUp returns [inbox.ErrInFlight].
func (s *inPlace) giveUp(ctx context.Context, seq int64, text textFunc) (consumer string, err error) {
	r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
	if err != nil {
		return "", err
	}
	if !r.canGiveUp() {
		return "", inbox.ErrInFlight
	}

	r.lastError.String = cmp.Or(r.lastError.String, blockedErrorText)
	if err := s.markDead(ctx, r, text); err != nil {
		return "", err
	}

	_, err = s.db.Exec(ctx, "forget", r.key.Consumer, r.key.MessageID)
	return r.key.Consumer, err
}

// markDead marks a stored message as dead. The caller has locked its row. Afterward, the message's
// ID and idempotency key no longer make other messages duplicates, and it no longer blocks later
// messages with its ordering key.
func (s *inPlace) markDead(ctx context.Context, r *record, text textFunc) (err error) {
	other := r.key.Consumer
	if rowformat.IsRetryQueue(r.queue) {
		err = s.dedup.requireUnhandled(ctx, r)
	} else {
		other = rowformat.RetryQueue(other)
		if err = s.rows.intakes.release(ctx, r.origin.Intake); err == nil {
			_, err = s.db.Exec(ctx, "unstage", r.key.Consumer, r.key.MessageID)
		}
	}
	if err != nil {
		return err
	}

	// The same message ID can have a row in both the consumer's main queue and its retry queue.
	// Keep only the row that is being marked as dead.
	if _, err := s.db.Exec(ctx, "unpostpone", other, r.key.MessageID); err != nil {
		return err
	}

	r.queue = r.key.Consumer
	r.state = recordDead
	r.origin.Invalid = ""
	return s.update(ctx, r, 0, text)
}

// replay replays dead messages in the order of seqs, which is ascending. It returns the consumer of
// each replayed message.
func (s *inPlace) replay(ctx context.Context, seqs []int64) (consumers []string, err error) {
	if s.hasBulk(len(seqs)) {
		return s.replayMany(ctx, seqs)
	}
	return s.replayEach(ctx, seqs)
}

// replayEach implements replay with statements for single rows.
func (s *inPlace) replayEach(ctx context.Context, seqs []int64) (consumers []string, err error) {
	var accepted []int64 // consecutive accepted messages are replayed together
	flush := func() error {
		replayed, err := s.rows.replayAccepted(ctx, accepted...)
		consumers = append(consumers, replayed...)
		accepted = nil
		return err
	}

	for _, seq := range seqs {
		r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
		switch {
		case errors.Is(err, inbox.ErrInFlight), err == nil && r.state != recordDead:
			continue
		case err != nil:
			return nil, err
		case !r.origin.Broker && !r.origin.Intake.HasRow():
			accepted = append(accepted, seq)
			continue
		}

		if err := flush(); err != nil {
			return nil, err
		}

		replay := s.rows.replayFromIntake
		if r.origin.Broker {
			replay = s.replayFromBroker
		}

		if requeued, err := replay(ctx, r); err != nil {
			return nil, err
		} else if requeued {
			consumers = append(consumers, r.key.Consumer)
		}
	}

	err = flush()
	return consumers, err
}

// replayFromBroker replays a dead message that came from a broker, by moving its locked row to the
// retry queue. The message stays dead if one with the same ID or idempotency key is already
// processed or accepted. Concurrent deliveries need no check here, because the replayed message is
// deduplicated when it is delivered.
func (s *inPlace) replayFromBroker(ctx context.Context, r *record) (requeued bool, err error) {
	if state, _, err := s.dedup.find(ctx, r.confirmedKey()); err != nil || handled(state) {
		return false, err
	}
	if n, err := s.db.Exec(ctx, "requeue_record", rowformat.RetryQueue(r.key.Consumer), r.key.MessageID, r.seq); err != nil || n == 0 {
		return false, err
	}
	_, err = s.db.Exec(ctx, "forget", r.key.Consumer, r.key.MessageID)
	return true, err
}

// lock locks and loads the stored message in row lease.Seq. If lease has a token, the row's token
// must match it. If it has none, the row must not have an unexpired lease. lock returns
// [inbox.ErrInFlight] if that condition fails or the row does not exist.
func (s *inPlace) lock(ctx context.Context, lease outboxstore.Lease) (*record, error) {
	r := &record{seq: lease.Seq}
	found, err := s.db.Row(ctx, "lock_record", []any{lease.Seq, lease.Receipt}, r.lockedColumns()...)
	if err != nil || !found {
		return nil, cmp.Or(err, inbox.ErrInFlight)
	}
	r.decode()
	return r, nil
}

// lockFailed locks and loads the row that a subscriber has leased. The returned record gets the
// error and attempt count of the failed argument and, for a message from a broker, its tenant and
// idempotency key. Nothing is written.
func (s *inPlace) lockFailed(ctx context.Context, held *claim, failed *record) (*record, error) {
	r, err := s.lock(ctx, held.lease)
	if err != nil {
		return nil, err
	}
	r.lastError = failed.lastError
	r.attempts = failed.attempts
	r.refineKey(failed)
	return r, nil
}

// update saves r to its row, which the caller has locked, and ends the row's lease.
func (s *inPlace) update(ctx context.Context, r *record, delay time.Duration, text textFunc) error {
	_, err := s.db.Exec(ctx, "update_record", r.seq, r.queue, r.state, r.key.Tenant, nullable(r.key.IdempotencyKey),
		text(r.metadata()), text(r.lastError.String), r.attempts, delay.Microseconds())
	return err
}

func (s *inPlace) neverFailed(ctx context.Context, held *claim) (never bool, err error) {
	err = s.db.Own(ctx, func(ctx context.Context) error {
		r, err := s.lock(ctx, held.lease)
		never = err == nil && !r.lastError.Valid
		return err
	})
	if errors.Is(err, inbox.ErrInFlight) { // the lease is lost, or the row is finished
		return false, nil
	}

	return never, err
}

// The functions below compare a delivery from a broker with the retrying or dead row that has its ID.

// compare is like [record.compare], and also calls [record.inheritKey]. If no row has the ID of r,
// it inserts one and then compares the row that exists, because a concurrent transaction may have
// inserted the ID first. It also returns the compared row, or nil.
func (s *inPlace) compare(ctx context.Context, r *record, text textFunc) (*record, ident.Verdict, error) {
	if r.direct {
		return nil, ident.Replace, nil
	}

	known, err := s.readKnown(ctx, r)
	// An identified message that has failed needs no lock, because it replaces a concurrent copy.
	if err == nil && known == nil && (!r.lastError.Valid || !r.origin.KeyConfirmed || r.ids == delivery.IDsChanged) {
		if _, err = s.db.Exec(ctx, "behind", append(r.content(text), r.keyColumns()...)...); err == nil {
			known, err = s.readKnown(ctx, r) // nil if the message has been processed in the meantime
		}
	}
	if err != nil || known == nil {
		return nil, ident.Replace, err
	}

	verdict, err := r.compare(known)
	if err == nil {
		r.inheritKey(known)
	}

	return known, verdict, err
}

// isNew reports whether the store lacks a retrying or dead row with the content of r.
func (s *inPlace) isNew(ctx context.Context, r *record) (bool, error) {
	known, err := s.readKnown(ctx, r)
	return !r.isUnchanged(known), err
}

// readKnown returns the retrying or dead message with the ID of r, or nil.
func (s *inPlace) readKnown(ctx context.Context, r *record) (*record, error) {
	for range 2 { // a retrying row can become dead between the two statements
		seq, state, err := s.findRetryingOrDead(ctx, r)
		if err != nil || seq == 0 {
			return nil, err
		}

		if known, err := s.readContent(ctx, r, seq, state); err != nil || known != nil {
			return known, err
		}
	}

	return nil, nil // the row is no longer listed
}

// findRetryingOrDead returns the sequence number and state of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *inPlace) findRetryingOrDead(ctx context.Context, r *record) (seq int64, state string, err error) {
	seq, state, err = s.rows.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil || state != "" {
		return seq, state, err
	}
	if seq, state, err = s.rows.findRecord(ctx, r.key.Consumer, r.key.MessageID); state != recordDead {
		return 0, "", err
	}
	return seq, state, nil
}

// readContent returns the message in row seq, which is the retrying or dead row with the ID of r.
// It returns nil if that row is no longer listed.
func (s *inPlace) readContent(ctx context.Context, r *record, seq int64, state string) (known *record, err error) {
	row := &record{queue: r.key.Consumer, state: state, key: r.key}

	// one row, with its payload
	statement := "list_dead"
	args := []any{"", "", "", int64(0), seq - 1, 1, true}
	if state != recordDead {
		row.queue = r.queue
		statement = "list_postponed"
		args = append([]any{rowformat.RetrySuffix}, args...)
	}

	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var (
			key      *string
			payload  []byte
			metadata string
			dueAt    *int64 // the time of occurrence in a dead row
			x        any    // both statements have the other columns in the same places
		)

		err := scan(&row.seq, &x, &x, &x, &row.key.Tenant, &key, &x, &payload, &metadata, &x, &x, &dueAt, &row.attempts, &x, &x)
		if err == nil && row.seq == seq {
			row.key.IdempotencyKey = deref(key)
			known = row
			known.message, known.origin = rowformat.Parse(row.queue, r.key.MessageID, payload, metadata)
			if state != recordDead && dueAt != nil {
				known.dueAt = time.UnixMicro(*dueAt)
			}
		}

		return err
	})
	return known, err
}
