package failures

import (
	"cmp"
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table owns the failure counts and the history of attempts.
type Table struct {
	db      *sqlrun.Runner
	records *record.Table
	dedup   *dedup.Table
	facts   *facts.Reader
	pauses  *pauses.Table // a grace period excludes the time of a pause
	history *activity.History
}

// NewTable returns a [Table] that loads its statements from files.
func NewTable(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, facts *facts.Reader, paused *pauses.Table) *Table {
	db := files.Load("inbox_failures.sql")
	return &Table{
		db:      db,
		records: records,
		dedup:   dedup,
		facts:   facts,
		pauses:  paused,
		history: activity.NewHistory(db.Work(), storage.Inbox),
	}
}

// Increment counts a failed delivery and stores its error, in the transaction of ctx. It returns the delivery's
// attempt number. It also calls noteFailure.
func (s *Table) Increment(
	ctx context.Context,
	f delivery.Failure,
	opts record.Options,
	escape inboxtx.Escape,
) (attempts int, err error) {
	// A delivery that was counted before its handler ran only adds its error.
	addedAttempts := 1
	if f.Counted {
		addedAttempts = 0
	}

	// The upsert adds to the message's count in inbox_failures, replaces its last error, and returns the new count. It
	// runs first, because its row lock makes concurrent deliveries of the message record their failures one at a time.
	topic := escape(inbox.Clean(f.Topic, inbox.MaxID))
	lastError := escape(inbox.Clean(f.Error, record.MaxErrorLength))
	args := []any{f.Consumer, f.MessageID, topic, lastError, addedAttempts, opts.FailedInHandler}
	if _, err := s.db.Row(ctx, "increment_failure_count", args, &attempts); err != nil {
		return 0, err
	}

	// A failure is excused, and its count taken back, within the message's grace period or if the broker has
	// redelivered the message before its backoff has passed. Rapid redeliveries would otherwise use up its
	// attempts.
	attempts = attemptNumber(opts, attempts)
	excused, err := s.isExcused(ctx, f, uncountedPeriod(opts, attempts), opts.Grace)
	if err != nil {
		return attempts, err
	}
	if excused {
		attempts--
		if _, err := s.db.Exec(ctx, "decrement_failure_count", f.Consumer, f.MessageID); err != nil {
			return attempts, err
		}
	}

	return attempts, s.noteFailure(ctx, f, opts)
}

// noteFailure applies the effects that a failure has whether or not it is counted. It sets must_run in the row of a
// stored message, takes the message out of a paused backlog, and fails if the message has been erased.
func (s *Table) noteFailure(ctx context.Context, f delivery.Failure, opts record.Options) error {
	claim := rowclaim.OfMessage(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	isOwnRow := claim != nil && claim.BelongsTo(s.db.Work())
	if opts.FailedInHandler && isOwnRow && !claim.Stored.MustRun {
		queue := f.Consumer
		if claim.InRetryQueue {
			queue = rowformat.RetryQueue(f.Consumer)
		}
		if err := s.records.SetMustRun(ctx, queue, f.MessageID, claim.Lease.Receipt, opts.FailedInHandler); err != nil {
			return err
		}
	}

	if mayHaveBacklogKey(ctx, f, opts) {
		if err := s.records.ClearBacklogKey(ctx, f.Consumer, f.MessageID); err != nil {
			return err
		}
	}

	return s.requireUnerased(ctx, f.Consumer, f.MessageID, opts)
}

// HasSuccess reports whether an earlier release has stored a leased handler's success in the failure count of the
// message that Bury is about to store as d. It locks that count, in the transaction of ctx.
func (s *Table) HasSuccess(ctx context.Context, d inbox.Dead, opts record.Options) (bool, error) {
	for _, id := range countedIDs(opts, d) {
		var hadSuccess bool
		if _, err := s.db.Row(ctx, "read_had_success", []any{d.Consumer, id}, &hadSuccess); err != nil {
			return false, err
		}
		if hadSuccess {
			return true, nil
		}
	}

	return false, nil
}

// countedIDs returns the IDs under which the failures of d may have been counted. A message that moves to another row
// as it becomes dead has failed under the ID of its former row.
func countedIDs(o record.Options, d inbox.Dead) []string {
	if o.MovedFrom == "" {
		return []string{d.MessageID}
	}
	return []string{d.MessageID, o.MovedFrom}
}

// isExcused reports whether less than period has passed since the message's first failure, or less than grace without
// the time of a pause.
func (s *Table) isExcused(ctx context.Context, f delivery.Failure, period, grace time.Duration) (bool, error) {
	if period <= 0 {
		return false, nil
	}

	var micros int64
	found, err := s.db.Row(ctx, "read_failing_duration", []any{f.Consumer, f.MessageID}, &micros)
	if err != nil {
		return false, err
	}
	if !found {
		return false, nil
	}

	age := inboxtx.Microseconds(micros)
	if age < period {
		return true, nil
	}
	if grace <= 0 {
		return false, nil
	}

	// Deleting a pause moves the first failure forward. A timed pause ends before it is deleted, so its time may still
	// be part of age.
	paused, err := s.pauses.UnreportedTime(ctx, f.Consumer, age)
	if err != nil {
		return false, err
	}
	return age-paused < grace, nil
}

// Uncount takes back a provisional count, in a separate transaction. With retainFirstCount, a count of 1 stays,
// because it records the failure of an earlier delivery whose message is already stored.
func (s *Table) Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
	err := s.db.InNewTx(ctx, func(ctx context.Context) error {
		n, err := s.db.Exec(ctx, "decrement_failure_count", consumer, messageID)
		if err != nil {
			return err
		}
		if n != 0 || retainFirstCount {
			return nil
		}

		// The statement "decrement_failure_count" changes only a count above 1. A count of 1 is undone by deleting its row.
		_, err = s.db.Exec(ctx, "delete_failure_count_of_one", consumer, messageID)
		return err
	})
	return inboxtx.Wrap("decrement failure count", err)
}

// Reset deletes the failure count of a message, in a separate transaction.
func (s *Table) Reset(ctx context.Context, consumer, messageID string) error {
	_, err := s.db.ExecInNewTx(ctx, "delete_failure_count", consumer, messageID)
	return inboxtx.Wrap("reset failure count", err)
}

// CountPostponed counts the failure of a message that is about to be postponed, and returns the number of its failed
// deliveries. With [delivery.Details.Uncounted], it leaves the count unchanged and returns it.
func (s *Table) CountPostponed(
	ctx context.Context,
	p delivery.Postponed,
	opts record.Options,
	escape inboxtx.Escape,
) (attempts int, err error) {
	if !opts.Uncounted {
		return s.Increment(ctx, failureOf(p), opts, escape)
	}

	attempts, err = s.count(ctx, p.Key)
	if err != nil {
		return 0, err
	}

	return attempts, s.noteFailure(ctx, failureOf(p), opts)
}

// count returns the number of failed deliveries of a message. It reads in the transaction of
// ctx if there is one, because a handler may hold the pool's only connection.
func (s *Table) count(ctx context.Context, key inbox.Key) (n int, err error) {
	if sqlrun.InTransaction(ctx, s.db.Work()) {
		return s.readCount(ctx, key)
	}
	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		n, err = s.readCount(ctx, key)
		return err
	})
	return n, err
}

// readCount returns a message's failure count, or 0 if it has none. It runs in the transaction of ctx.
func (s *Table) readCount(ctx context.Context, key inbox.Key) (n int, err error) {
	_, err = s.db.Row(ctx, "read_failure_count", []any{key.Consumer, key.MessageID}, &n)
	return n, err
}

// mayHaveBacklogKey reports whether f is the failure of a message that may be part of a paused backlog, which is a row
// of the retry queue with an ordering key; see [record.Table.ClearBacklogKey]. A provisional count is no failure yet, so
// it leaves the message in its place.
func mayHaveBacklogKey(ctx context.Context, f delivery.Failure, opts record.Options) bool {
	claim := rowclaim.OfMessage(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	return claim != nil && claim.InRetryQueue && claim.HasOrderingKey && !opts.CountsInAdvance
}

// DeleteCount deletes the failure count of a message, in the transaction of ctx.
func (s *Table) DeleteCount(ctx context.Context, consumer, id string) error {
	_, err := s.db.Exec(ctx, "delete_failure_count", consumer, id)
	return err
}

// CountAcrossStores returns the number of failed deliveries of a message.
//
// The subscriber and the handler can use different stores. Postpone counts in the subscriber's store, and Fail in the
// handler's, so the higher count is returned.
func (s *Table) CountAcrossStores(ctx context.Context, key inbox.Key) (int, error) {
	n, err := s.count(ctx, key)
	if err != nil {
		return 0, inboxtx.Wrap("read failure count", err)
	}

	claim := rowclaim.OfMessage(ctx, key)
	if claim == nil || claim.BelongsTo(s.db.Work()) {
		return n, nil
	}

	other, err := claim.Store.FailureCount(ctx, key)
	if err != nil {
		return 0, err
	}
	return max(n, other), nil
}

// attemptNumber returns the attempt number of a delivery whose message has the given failure count. If the delivery
// was counted before its handler ran, that earlier number is the limit, because the count may since have grown
// through other deliveries of the message.
func attemptNumber(o record.Options, count int) int {
	return min(count, cmp.Or(o.MaxReturnedCount, count))
}

// uncountedPeriod returns the period after a message's first failure in which the given attempt is not counted. That is
// the longer of the grace period and the total backoff that should have preceded the attempt. A broker that
// redelivers early would otherwise use up the attempts. The first attempt always counts.
func uncountedPeriod(o record.Options, attempt int) time.Duration {
	switch {
	case attempt <= 1:
		return 0
	case o.MinTotalBackoff == nil:
		return o.Grace
	}
	return max(o.Grace, o.MinTotalBackoff(attempt-1))
}

// failureOf returns the failure that Postpone counts.
func failureOf(p delivery.Postponed) delivery.Failure {
	return delivery.Failure{
		Consumer:  p.Key.Consumer,
		MessageID: p.Key.MessageID,
		Topic:     p.Topic,
		Error:     p.Error,
		Counted:   p.Counted,
	}
}

// A handler that returns a RetryAfter error gets a grace period, which starts at the message's first failure.
// Failures within that period do not count as attempts; see [Table.isExcused]. The end of a pause moves
// the time of the first failure forward, so that the pause does not use up the period.

// ExtendGrace moves the first failure of the consumer's messages forward by the time that has passed since the given
// time, at most to the present.
func (s *Table) ExtendGrace(ctx context.Context, consumer string, since time.Time) error {
	return s.db.Do(ctx, func(ctx context.Context) error {
		_, err := s.db.Exec(ctx, "extend_grace", consumer, since.UnixMicro())
		return err
	})
}
