package inboxstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file keeps two records of a message's failures. The failure count, with the last error, decides the backoff
// and when the message is dead. The history holds the errors of recent attempts, for operators. The stages can also
// count a delivery in advance, before its handler runs, so that a crash counts as an attempt. That is a "provisional
// count". A "paused backlog" is the messages that a pause has stored in the retry queue; see clearBacklogKey.

// sqlFailures owns the failure counts and the history of attempts.
type sqlFailures struct {
	db      *sqlrun.Runner
	records *storedTable
	dedup   *sqlDedup
	facts   *sqlFacts
	pauses  *pauses.Table // a grace period excludes the time of a pause
	history *activity.History
}

// newSQLFailures returns the failure counts whose statements db runs.
func newSQLFailures(db *sqlrun.Runner, records *storedTable, dedup *sqlDedup, facts *sqlFacts, paused *pauses.Table) *sqlFailures {
	return &sqlFailures{
		db:      db,
		records: records,
		dedup:   dedup,
		facts:   facts,
		pauses:  paused,
		history: activity.NewHistory(db.Work(), storage.Inbox),
	}
}

// Fail implements [storeapi.Failures].
func (s sqlProtocol) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error) {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
	if err := key.Validate(); err != nil {
		return 0, err
	}
	if err := s.Validate(); err != nil {
		return 0, err
	}

	return s.retries.countFailure(ctx, f, details)
}

// increment counts a failed delivery and stores its error, in the transaction of ctx. It returns the delivery's
// attempt number. It also calls noteFailure.
func (s *sqlFailures) increment(
	ctx context.Context,
	f delivery.Failure,
	opts callOptions,
	escape escapeFunc,
) (attempts int, err error) {
	// A delivery that was counted before its handler ran only adds its error.
	addedAttempts := 1
	if f.Counted {
		addedAttempts = 0
	}

	// The upsert adds to the message's count in inbox_failures, replaces its last error, and returns the new count. It
	// runs first, because its row lock makes concurrent deliveries of the message record their failures one at a time.
	topic := escape(inbox.Clean(f.Topic, inbox.MaxID))
	lastError := escape(inbox.Clean(f.Error, maxErrorLength))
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
func (s *sqlFailures) noteFailure(ctx context.Context, f delivery.Failure, opts callOptions) error {
	claim := deliveryClaim(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	isOwnRow := claim != nil && claim.belongsTo(s.db.Work())
	if opts.FailedInHandler && isOwnRow && !claim.stored.MustRun {
		queue := f.Consumer
		if claim.inRetryQueue {
			queue = rowformat.RetryQueue(f.Consumer)
		}
		if err := s.records.markMustRun(ctx, queue, f.MessageID, claim.lease.Receipt, opts.FailedInHandler); err != nil {
			return err
		}
	}

	if mayHaveBacklogKey(ctx, f, opts) {
		if err := s.records.clearBacklogKey(ctx, f.Consumer, f.MessageID); err != nil {
			return err
		}
	}

	return s.requireUnerased(ctx, f.Consumer, f.MessageID, opts)
}

// hasSuccess reports whether an earlier release has stored a leased handler's success in the failure count of the
// message that Bury is about to store as d. It locks that count, in the transaction of ctx.
func (s *sqlFailures) hasSuccess(ctx context.Context, d inbox.Dead, opts callOptions) (bool, error) {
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
func countedIDs(o callOptions, d inbox.Dead) []string {
	if o.MovedFrom == "" {
		return []string{d.MessageID}
	}
	return []string{d.MessageID, o.MovedFrom}
}

// isExcused reports whether less than period has passed since the message's first failure, or less than grace without
// the time of a pause.
func (s *sqlFailures) isExcused(ctx context.Context, f delivery.Failure, period, grace time.Duration) (bool, error) {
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

	age := microseconds(micros)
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

// Uncount implements [storeapi.Failures].
func (s sqlProtocol) Uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.failures.uncount(ctx, consumer, messageID, retainFirstCount)
}

// uncount takes back a provisional count, in a separate transaction. With retainFirstCount, a count of 1 stays,
// because it records the failure of an earlier delivery whose message is already stored.
func (s *sqlFailures) uncount(ctx context.Context, consumer, messageID string, retainFirstCount bool) error {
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
	return wrap("decrement failure count", err)
}

// Forget implements [storeapi.Failures].
func (s sqlProtocol) Forget(ctx context.Context, consumer, messageID string) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.failures.reset(ctx, consumer, messageID)
}

// reset deletes the failure count of a message, in a separate transaction.
func (s *sqlFailures) reset(ctx context.Context, consumer, messageID string) error {
	_, err := s.db.ExecInNewTx(ctx, "delete_failure_count", consumer, messageID)
	return wrap("reset failure count", err)
}

// countPostponed counts the failure of a message that is about to be postponed, and returns the number of its failed
// deliveries. With [delivery.Details.Uncounted], it leaves the count unchanged and returns it.
func (s *sqlFailures) countPostponed(
	ctx context.Context,
	p delivery.Postponed,
	opts callOptions,
	escape escapeFunc,
) (attempts int, err error) {
	if !opts.Uncounted {
		return s.increment(ctx, failureOf(p), opts, escape)
	}

	attempts, err = s.count(ctx, p.Key)
	if err != nil {
		return 0, err
	}

	return attempts, s.noteFailure(ctx, failureOf(p), opts)
}

// count returns the number of failed deliveries of a message. It reads in the transaction of
// ctx if there is one, because a handler may hold the pool's only connection.
func (s *sqlFailures) count(ctx context.Context, key inbox.Key) (n int, err error) {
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
func (s *sqlFailures) readCount(ctx context.Context, key inbox.Key) (n int, err error) {
	_, err = s.db.Row(ctx, "read_failure_count", []any{key.Consumer, key.MessageID}, &n)
	return n, err
}

// addAttemptIfRunning adds a counted failure to the message's history, in the transaction that counted
// it. It skips a delivery that has lost its lease or whose message is processed, so that the error
// of an erased message cannot come back.
func (s *sqlFailures) addAttemptIfRunning(
	ctx context.Context,
	key inbox.Key,
	cause string,
	number int,
	opts callOptions,
	escape escapeFunc,
) error {
	if opts.CountsInAdvance {
		return nil
	}

	key.Tenant = cmp.Or(key.Tenant, opts.Tenant)

	// A stored message is still running if its lease token is current, which lock_leased tests by locking the row. Any
	// other message is still running unless its inbox row says that it is processed, as it does after an erasure.
	stillRunning := func(ctx context.Context, history *sqlrun.Runner) (bool, error) {
		if claim := deliveryClaim(ctx, key); claim != nil && claim.belongsTo(s.db.Work()) {
			return history.Row(ctx, "lock_leased", []any{claim.lease.Seq, claim.lease.Receipt}, new(int64))
		}

		state, err := s.dedup.inboxState(ctx, key.Consumer, key.MessageID)
		return state != inboxProcessed, err
	}
	return s.addAttempt(ctx, key, escape(inbox.Clean(cause, maxErrorLength)), number, stillRunning)
}

// recordDeath adds the last error of a message that the transaction of ctx has marked as dead to its history. After
// the commit, it also increments the consumer's activity count of dead messages, which the console shows.
func (s *sqlFailures) recordDeath(ctx context.Context, r *record, escape escapeFunc) error {
	// AfterCommit cannot fail, because the transaction is the store's own.
	_ = uow.AfterCommit(ctx, func() { activity.Count(s.db.Work(), r.key.Consumer, activity.Dead, 1) })

	var always func(context.Context, *sqlrun.Runner) (bool, error) // nil, so addAttempt checks no condition
	return s.addAttempt(ctx, r.key, escape(r.lastError.String), r.attempts, always)
}

// addAttempt writes a history entry, unless the delivery in ctx has already written it. A delivery
// can report one failure several times, for example to Fail and then to Bury.
//
// wanted may be nil. Otherwise the entry is written only if wanted returns true.
func (s *sqlFailures) addAttempt(
	ctx context.Context,
	key inbox.Key,
	cause string,
	number int,
	wanted func(context.Context, *sqlrun.Runner) (bool, error),
) error {
	f := activity.Failure{
		Consumer:  key.Consumer,
		MessageID: key.MessageID,
		Tenant:    key.Tenant,
		Error:     cause,
		Number:    number,
	}
	d := delivery.FromContext(ctx)
	if d != nil && d.LastRecordedFailure.Load() == f {
		return nil
	}

	added, err := s.history.Record(ctx, f, wanted)

	// The delivery remembers the entry only after the commit, so that a rolled-back entry is written again. If
	// AfterCommit fails, the delivery merely does not remember the entry.
	if added && d != nil {
		_ = uow.AfterCommit(ctx, func() { d.LastRecordedFailure.Store(f) })
	}

	return err
}

// requireUnerased returns [inbox.ErrInFlight] if a failed message was erased while its handler ran.
// That rolls back the error text, which may contain the erased data, and ends the delivery's
// retries. Call it after writing the failure count, which waits for a concurrent erasure.
func (s *sqlFailures) requireUnerased(ctx context.Context, consumer, id string, opts callOptions) error {
	if !needsErasureCheck(ctx, consumer, id, opts) {
		return nil
	}

	state, err := s.dedup.inboxState(ctx, consumer, id)
	if err != nil {
		return err
	}

	// An erasure leaves an inbox row that says "processed". Without one, the stored rows need not be read. The exception
	// is a "reused-" message, all of whose rows an erasure deletes, also while the inbox delivers it.
	mayBeDeleted := state == "" && rowformat.IsReused(id) && deliveryClaim(ctx, inbox.Key{Consumer: consumer, MessageID: id}) != nil
	if state != inboxProcessed && !mayBeDeleted {
		return nil
	}

	rows, err := s.facts.readMessage(ctx, consumer, id)
	if err != nil {
		return err
	}
	if mayBeDeleted && len(rows.stored) == 0 {
		return inbox.ErrInFlight
	}
	if row := rows.currentRow(); row != nil && row.Erased {
		return inbox.ErrInFlight
	}

	return nil
}

// needsErasureCheck reports whether requireUnerased must check the failure that opts describes. It need not in two
// cases:
//
// A provisional count stores no error text, so it cannot bring back erased data.
//
// A broker's message can fail before the inbox stage has confirmed its key. Other messages can arrive with the same
// ID, and the erasure of one must not keep their failures from being counted.
func needsErasureCheck(ctx context.Context, consumer, id string, opts callOptions) bool {
	idMayChange := opts.Broker && !opts.KeyConfirmed && !opts.GeneratedID
	idMayBeShared := idMayChange && deliveryClaim(ctx, inbox.Key{Consumer: consumer, MessageID: id}) == nil
	return !opts.CountsInAdvance && !idMayBeShared
}

// mayHaveBacklogKey reports whether f is the failure of a message that may be part of a paused backlog, which is a row
// of the retry queue with an ordering key; see [sqlFailures.clearBacklogKey]. A provisional count is no failure yet, so
// it leaves the message in its place.
func mayHaveBacklogKey(ctx context.Context, f delivery.Failure, opts callOptions) bool {
	claim := deliveryClaim(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
	return claim != nil && claim.inRetryQueue && claim.hasOrderingKey && !opts.CountsInAdvance
}

// deleteCount deletes the failure count of a message, in the transaction of ctx.
func (s *sqlFailures) deleteCount(ctx context.Context, consumer, id string) error {
	_, err := s.db.Exec(ctx, "delete_failure_count", consumer, id)
	return err
}

// lockConflictsOf makes the erasure of an ID and the dead letters of its conflicts wait for each other, until the
// transaction ends. A later letter then sees the erasure, and a later erasure can find the letter.
//
// The message's own rows cannot serve as the lock, because a running handler holds them. The lock is a failure count
// under a name that no consumer has.
func (s *sqlFailures) lockConflictsOf(ctx context.Context, consumer, id string) error {
	return s.lockAndDeleteFailureCount(ctx, conflictLockName(consumer), id)
}

// conflictLockName returns the name under which [sqlFailures.lockConflictsOf] locks the IDs of a consumer. On MySQL, the name of a
// failure count has at most [inbox.MaxID] bytes, so a consumer that leaves no room for the suffix is hashed.
func conflictLockName(consumer string) string {
	if len(consumer)+len(rowformat.RetrySuffix) > inbox.MaxID {
		consumer = fmt.Sprintf("%x", sha256.Sum256([]byte(consumer)))
	}
	return rowformat.RetryQueue(consumer)
}

// lockAndDeleteFailureCount deletes a failure count, and makes its other writers wait until the transaction ends. A
// delete locks nothing if there is no count, so an upsert first creates or locks the row.
func (s *sqlFailures) lockAndDeleteFailureCount(ctx context.Context, consumer, id string) error {
	const (
		noTopic         = ""
		noError         = ""
		noIncrement     = 0
		failedInHandler = false
	)
	args := []any{consumer, id, noTopic, noError, noIncrement, failedInHandler}
	if _, err := s.db.Row(ctx, "increment_failure_count", args, new(int)); err != nil {
		return err
	}

	return s.deleteCount(ctx, consumer, id)
}

// countAcrossStores returns the number of failed deliveries of a message.
//
// The subscriber and the handler can use different stores. Postpone counts in the subscriber's store, and Fail in the
// handler's, so the higher count is returned.
func (s *sqlFailures) countAcrossStores(ctx context.Context, key inbox.Key) (int, error) {
	n, err := s.count(ctx, key)
	if err != nil {
		return 0, wrap("read failure count", err)
	}

	claim := deliveryClaim(ctx, key)
	if claim == nil || claim.belongsTo(s.db.Work()) {
		return n, nil
	}

	other, err := claim.store.FailureCount(ctx, key)
	if err != nil {
		return 0, err
	}
	return max(n, other), nil
}

// attempts returns the history of a message, newest first.
func (s *sqlFailures) attempts(ctx context.Context, consumer, id string) ([]inbox.Attempt, error) {
	const labelInErrors = "consumer"
	return s.history.Attempts(ctx, labelInErrors, consumer, id)
}
