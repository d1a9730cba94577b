package inboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Fail records a failed delivery and returns the message's total number of failed deliveries. If
// f.Counted is set, the delivery was already counted in advance, before the handler ran, and only
// the error is recorded.
//
// Fail records nothing and returns [inbox.ErrInFlight] if the message has been erased.
//
// Fail uses a separate transaction, because the handler's transaction is rolled back. It does not
// wait for running handlers, only for concurrent updates of the same message's failure count.
func (s *Store) Fail(ctx context.Context, f inbox.Failure) (attempts int, err error) {
	if err := (inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}).Validate(); err != nil {
		return 0, err
	}
	opts := optionsOf(ctx)
	err = s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
		if attempts, err = s.fail(ctx, f, opts, text); err != nil {
			return err
		}
		return s.recordAttempt(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}, f.Error, attempts, opts, text)
	}, s.failOptions()...)
	if err != nil {
		return 0, fmt.Errorf("inboxstore: count failure: %w", err)
	}
	return attempts, nil
}

// fail implements Fail in the transaction of ctx.
func (s *Store) fail(ctx context.Context, f inbox.Failure, opts callOptions, text func(string) string) (attempts int, err error) {
	defer func() {
		if err == nil {
			err = s.requireUnerased(ctx, f.Consumer, f.MessageID, opts)
		}
	}()
	record := func(increment int) (attempts int, err error) {
		_, err = s.runner().Row(ctx, "fail", []any{
			f.Consumer, f.MessageID, text(inbox.Clean(f.Topic, inbox.MaxID)), text(inbox.Clean(f.Error, MaxErrorLength)), increment,
		}, &attempts)
		return attempts, err
	}
	excused, err := s.transitions.isExcused(ctx, f, opts, record)
	if excused && f.Counted {
		_, err = s.runner().Exec(ctx, "uncount", f.Consumer, f.MessageID)
	}
	if err != nil {
		return 0, err
	}
	increment := 1
	if f.Counted || excused {
		increment = 0
	}
	if attempts, err = record(increment); err == nil && mayLeaveBacklog(ctx, f, opts) {
		err = s.leaveBacklog(ctx, f.Consumer, f.MessageID)
	}
	return attempts, err
}

// isExcused reports whether the current failure came too soon after the message's first failure to
// count as an attempt. opts.Grace and opts.Earliest define how soon that is. isExcused calls
// record(0), which returns the attempt count without incrementing it.
func (s inPlace) isExcused(ctx context.Context, f inbox.Failure, opts callOptions, record func(increment int) (int, error)) (bool, error) {
	if opts.Grace <= 0 && opts.Earliest == nil {
		return false, nil
	}
	var age int64
	if found, err := s.runner().Row(ctx, "failing_for", []any{f.Consumer, f.MessageID}, &age); err != nil || !found {
		return false, err
	}
	period := opts.Grace
	if opts.Earliest != nil {
		attempts, err := record(0)
		if err != nil {
			return false, err
		}
		period = max(period, opts.Earliest(attempts))
	}
	return microseconds(age) < period, nil
}

// Uncount decrements the failure count of a message. A caller can count a delivery as failed in
// advance, with [Store.Fail], so that a crash counts as an attempt. Uncount undoes that if the
// delivery was then interrupted or deferred instead of failing.
func (s *Store) Uncount(ctx context.Context, consumer, messageID string) error {
	err := s.runner().Own(ctx, func(ctx context.Context) error {
		n, err := s.runner().Exec(ctx, "uncount", consumer, messageID)
		if err == nil && n == 0 {
			_, err = s.runner().Exec(ctx, "uncount_last", consumer, messageID)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: decrement failure count: %w", err)
	}
	return nil
}

// Forget resets the failure count of a message and deletes its last error.
func (s *Store) Forget(ctx context.Context, consumer, messageID string) error {
	err := s.runner().Own(ctx, func(ctx context.Context) error {
		_, err := s.runner().Exec(ctx, "forget", consumer, messageID)
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: reset failure count: %w", err)
	}
	return nil
}

// countPostponed counts the failure of a message that is about to be postponed, and returns the number
// of its failed deliveries. With [delivery.Details.Uncounted], it only reads that number.
func (s *Store) countPostponed(ctx context.Context, p inbox.Postponed, opts callOptions, text textFunc) (attempts int, err error) {
	if !opts.Uncounted {
		return s.fail(ctx, failureOf(p), opts, text)
	}
	if attempts, err = s.failureCount(ctx, p.Key); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p), opts) {
		if err := s.leaveBacklog(ctx, p.Key.Consumer, p.Key.MessageID); err != nil {
			return 0, err
		}
	}
	return attempts, s.requireUnerased(ctx, p.Key.Consumer, p.Key.MessageID, opts)
}

// findFailureCount implements Find for middleware.Attempt; see [delivery.FindOptions].
func findFailureCount(ctx context.Context, store acceptor, l Lookup) ([]inbox.Finding, error) {
	key := inbox.Key{Consumer: l.Consumer, MessageID: l.MessageID}
	n, err := store.lifecycle().failureCount(ctx, key)
	if held := heldBy(ctx, key); err == nil && held != nil && !sameRows(held.store, store) {
		// Postpone counts in the store that delivers the message, and Fail in the handler's store.
		var other int
		other, err = held.store.lifecycle().failureCount(ctx, key)
		n = max(n, other)
	}
	if err != nil {
		return nil, fmt.Errorf("inboxstore: read failure count: %w", err)
	}
	return []inbox.Finding{{State: inbox.StateFailing, Consumer: l.Consumer, MessageID: l.MessageID, Attempts: n}}, nil
}

// failureCount returns the number of failed deliveries of a message. It reads in the transaction of
// ctx if there is one, because a handler may hold the pool's only connection.
func (s *Store) failureCount(ctx context.Context, key inbox.Key) (n int, err error) {
	read := func(ctx context.Context) error {
		if s.has("failure_count") {
			_, err := s.runner().Row(ctx, "failure_count", []any{key.Consumer, key.MessageID}, &n)
			return err
		}
		if !s.has("find_message") {
			return fmt.Errorf("dialect %s has no statement failure_count; add it to dead.sql: %w", s.work.Dialect().Name, errors.ErrUnsupported)
		}
		rows, err := s.facts(ctx, key.MessageID)
		for _, row := range rows {
			if row.table == "failed" && row.queue == key.Consumer {
				n = row.Attempts
			}
		}
		return err
	}
	if _, none := s.work.Conn(ctx); none != nil {
		err = s.runner().Read(ctx, read)
	} else {
		err = read(ctx)
	}
	return n, err
}

// recordAttempt adds a counted failure to the message's history, in the transaction that counted
// it. It skips a delivery that has lost its lease or whose message is processed, so that the error
// of an erased message cannot come back.
func (s *Store) recordAttempt(ctx context.Context, key inbox.Key, cause string, number int, opts callOptions, text textFunc) error {
	if opts.Provisional {
		return nil
	}
	key.Tenant = cmp.Or(key.Tenant, opts.Tenant)
	return s.addAttempt(ctx, key, text(inbox.Clean(cause, MaxErrorLength)), number, func(ctx context.Context, tx optional.Tx) (bool, error) {
		if held := heldBy(ctx, key); held != nil && sameRows(held.store, s) {
			return tx.Row(ctx, "lock_leased", []any{held.lease.Seq, held.lease.Receipt}, new(int64))
		}
		state, err := s.inboxState(ctx, key.Consumer, key.MessageID)
		return state != stateProcessed, err
	})
}

// recordDeath counts a message that the transaction of ctx has marked as dead, and adds its last
// error to its history.
func (s *Store) recordDeath(ctx context.Context, r *record, text textFunc) error {
	_ = uow.AfterCommit(ctx, func() { activity.Count(s.work, r.key.Consumer, activity.Dead, 1) }) // the transaction is the store's own
	return s.addAttempt(ctx, r.key, text(r.lastError.String), r.attempts, nil)
}

// addAttempt writes a history entry, unless the delivery in ctx has already written it. A delivery
// can report one failure several times, for example to Fail and then to Bury.
func (s *Store) addAttempt(ctx context.Context, key inbox.Key, cause string, number int, wanted func(context.Context, optional.Tx) (bool, error)) error {
	f := activity.Failure{Consumer: key.Consumer, MessageID: key.MessageID, Tenant: key.Tenant, Error: cause, Number: number}
	d := delivery.In(ctx)
	if d != nil && d.Recorded.Load() == f {
		return nil
	}
	added, err := s.optional.history.RecordFailure(ctx, f, wanted)
	if added && d != nil {
		_ = uow.AfterCommit(ctx, func() { d.Recorded.Store(f) })
	}
	return err
}

// failOptions returns the options of Fail's transaction. At Serializable, PostgreSQL would abort
// concurrent failures of different messages because each reads and writes the history. Fail needs
// only row locks.
func (s *Store) failOptions() []uow.Option {
	if s.UnitOfWork().Dialect().Name != dialect.Postgres.Name {
		return nil
	}
	return []uow.Option{uow.At(sql.LevelReadCommitted)}
}
