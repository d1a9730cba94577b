package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// sqlRetries owns the state transitions of unprocessed messages, and [memoryRetries] mirrors it.
// A transition updates the message's row in inbox_stored, or creates it:
//
//	Postpone  delivered -> retrying
//	Behind    delivered -> blocked behind an earlier message with the same ordering key
//	Bury      delivered -> dead
//	giveUp    retrying or blocked -> dead
//	replay    dead -> pending, last in its ordering key
//
// A message that Accept stored stays in its consumer's queue. Its inbox row (the deduplication
// record) reserves its ID and idempotency key until the message is dead. A message from a broker is
// stored in the retry queue and has no inbox row. It is deduplicated on delivery, exactly like a
// redelivery.
//
// The state columns hold these values. In the retry queue, the consumer column has the suffix
// " (waits for its next try)".
//
//	message                                   inbox_messages  inbox_stored
//	accepted: pending, scheduled or retrying  a               accepted
//	accepted: running                         a               leased
//	accepted: processed                       p               processed
//	broker: running in leased mode            l               no row
//	broker: in the retry queue                no row          accepted, or leased while it runs
//	broker: processed                         p               no row
//	dead                                      no row          dead
//
// A delivery from the inbox can change its row only while it holds the lease. If a delivery from the
// broker fails and replaces the message, that lease is revoked. An unchanged copy replaces no lease, count or due time.
//
// A retry becomes redundant when another delivery processes the message, or when a concurrent
// Accept takes its ID. A redundant retry is not listed, does not block its ordering key, and is
// deleted when it is due.
type sqlRetries struct {
	db          *sqlrun.Runner
	dedup       *sqlDedup
	queue       *sqlQueue
	facts       *sqlFacts
	failures    *sqlFailures
	rows        *storedRows
	transitions transitions

	hasQueue        bool // the dialect has retry.sql
	fenceBuryLedger string
}

func newSQLRetries(db *sqlrun.Runner, dedup *sqlDedup, queue *sqlQueue, facts *sqlFacts) *sqlRetries {
	s := &sqlRetries{
		db: db, dedup: dedup, queue: queue, facts: facts, failures: newSQLFailures(db, dedup, facts),
		rows:     &storedRows{db: db, dedup: dedup, intakes: queue.intakes, unpostpone: db.Choose("unpostpone")},
		hasQueue: db.Has("postpone"), fenceBuryLedger: db.Choose("fence_bury_ledger"),
	}

	if updatesInPlace(db) {
		s.transitions = &inPlace{db: db, dedup: dedup, failures: s.failures, rows: s.rows, bulk: db.Has("lock_records")}
	} else {
		s.transitions = &byCopy{db: db, rows: s.rows, takeRow: db.Choose("give_up"), describeDead: db.Choose("describe_dead")}
	}

	return s
}

// Postpone schedules a delayed retry of a failed message. In the same transaction, it counts the
// failure as [Store.Fail] does. It returns the number of failed deliveries and the delay until the
// retry.
//
// The backoff function returns the delay for a given number of failed deliveries. If it returns 0,
// the failure is counted but no retry is scheduled.
//
// After a retry is scheduled, the caller can ack the delivery: a [Subscriber] of the consumer
// delivers the message when it is due. An accepted message keeps its row and gets a new due time. A
// message from a broker is copied to the consumer's retry queue. If the broker redelivers it and
// that delivery succeeds, the retry is skipped as a duplicate.
//
// Postpone returns [inbox.ErrInFlight] if the delivery has lost its lease, and
// [errors.ErrUnsupported] if the dialect has no retry.sql.
func (s *Store) Postpone(ctx context.Context, p inbox.Postponed, backoff func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	if err := s.Validate(); err != nil {
		return 0, 0, err
	}
	return s.retries.postpone(ctx, p, backoff)
}

func (s *sqlRetries) postpone(ctx context.Context, p inbox.Postponed, backoff func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	if !s.hasQueue {
		return 0, 0, errors.ErrUnsupported
	}

	if err := p.Key.Validate(); err != nil {
		return 0, 0, err
	}

	held := heldBy(ctx, p.Key)
	if held != nil && !held.belongsTo(s.db.Work()) {
		return held.store.public.Postpone(ctx, p, backoff)
	}

	opts := optionsOf(ctx)
	r := newRecord(p, opts)

	err = write(ctx, s.db, func(ctx context.Context, text textFunc) (err error) {
		if attempts, err = s.failures.countPostponed(ctx, p, opts, text); err != nil {
			return err
		}

		if err := s.requireCountable(ctx, opts); err != nil {
			return err
		}

		r.fail(p.Error, attempts)
		wait = backoff(attempts)
		if wait <= 0 {
			if held == nil { // the count may belong to another message
				known, err := s.transitions.readKnown(ctx, r)
				if _, taken := r.compare(known); err != nil || taken != nil {
					return cmp.Or(err, taken)
				}
			}

			return s.failures.recordAttempt(ctx, p.Key, p.Error, attempts, opts, text)
		}

		if held != nil {
			err = s.transitions.reschedule(ctx, held, r, wait, text)
		} else {
			if state, err := s.dedup.inboxState(ctx, p.Key.Consumer, p.Key.MessageID); err != nil || handled(state) {
				return err // a message that is now processed or accepted needs no retry
			}
			err = insertRetry(ctx, s.transitions, r, wait, text)
		}
		if err != nil || opts.Uncounted {
			return err
		}

		return s.failures.addAttempt(ctx, p.Key, text(r.lastError.String), attempts, nil)
	})
	if err != nil {
		return 0, 0, wrap("schedule retry", s.refreshCopy(ctx, opts, err))
	}

	if wait > 0 {
		s.queue.listeners.scheduled(held, r, wait)
	}

	return attempts, wait, nil
}

func (s *sqlRetries) fail(ctx context.Context, f inbox.Failure) (attempts int, err error) {
	opts := optionsOf(ctx)
	err = write(ctx, s.db, func(ctx context.Context, text textFunc) (err error) {
		if attempts, err = s.failures.increment(ctx, f, opts, text); err != nil {
			return err
		}
		if err := s.requireCountable(ctx, opts); err != nil {
			return err
		}
		return s.failures.recordAttempt(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}, f.Error, attempts, opts, text)
	}, s.failures.options...)
	if err != nil {
		return 0, wrap("count failure", s.refreshCopy(ctx, opts, err))
	}

	return attempts, nil
}

// requireCountable implements [delivery.Details.Copy]; its error rolls back the count. It follows the count, which
// locks the failure record, so it finds the row of a copy that has failed at the same time.
func (s *sqlRetries) requireCountable(ctx context.Context, opts callOptions) error {
	if opts.Copy == nil || !updatesInPlace(s.db) {
		return nil
	}

	r := newRecord(*opts.Copy, opts)
	if opts.Provisional { // the inbox will skip the copy of an accepted message
		if _, state, err := s.rows.findRecord(ctx, r.key.Consumer, r.key.MessageID); err != nil || state == recordPending || state == recordLeased {
			return cmp.Or(err, delivery.ErrAlreadyStored)
		}
	}

	if _, state, err := s.rows.findRecord(ctx, r.queue, r.key.MessageID); err != nil || state == "" {
		return err
	}

	known, err := s.transitions.readKnown(ctx, r)
	return cmp.Or(err, r.requireCountable(known))
}

// refreshCopy returns countErr, the error of a count. After [delivery.ErrAlreadyStored], it first gives the row the
// metadata and key of the failed copy, because the producer may have corrected them. If a delivery has taken the
// row meanwhile, it returns [delivery.ErrRowLeased], so that the caller repeats the count.
func (s *sqlRetries) refreshCopy(ctx context.Context, opts callOptions, countErr error) error {
	if opts.Provisional || !errors.Is(countErr, delivery.ErrAlreadyStored) {
		return countErr
	}

	return cmp.Or(write(ctx, s.db, func(ctx context.Context, text textFunc) error {
		r := newRecord(*opts.Copy, opts)
		known, err := s.transitions.readKnown(ctx, r)
		switch {
		case err != nil, known == nil:
			return cmp.Or(err, delivery.ErrRowLeased)
		case known.state == recordDead, !r.isUnchanged(known):
			return nil
		}

		r.inheritKey(known)
		if err := s.rows.replace(ctx, r, r.content(text), r.origin.KeyConfirmed); err != nil {
			return err
		}

		// A delivery that claimed the row before that update does not know that the middlewares have seen the copy.
		if _, known.state, err = s.rows.findRecord(ctx, r.queue, r.key.MessageID); err != nil || known.state == "" {
			return cmp.Or(err, delivery.ErrRowLeased)
		}

		return r.requireKept(known)
	}), countErr)
}

// Bury marks a message as dead and resets its failure count, in a separate transaction. It replaces
// any dead message with the same consumer and ID.
//
// Bury changes nothing and returns [inbox.ErrInFlight] if the message is already processed or a
// concurrent delivery is handling it. A message that [Store.Accept] stored can be marked as dead
// only with the context of its delivery by a [Subscriber]; with any other context, Bury also
// returns ErrInFlight.
func (s *Store) Bury(ctx context.Context, d inbox.Dead) error {
	opts := optionsOf(ctx)
	failed := newDeadRecord(d, opts)
	if err := errors.Join(failed.key.Validate(), s.Validate()); err != nil {
		return err
	}
	return s.retries.bury(ctx, d, failed, opts)
}

func (s *sqlRetries) bury(ctx context.Context, d inbox.Dead, failed *record, opts callOptions) error {
	held := heldBy(ctx, failed.key)
	if held != nil && !held.belongsTo(s.db.Work()) {
		return errors.Join(held.store.public.Bury(ctx, d), s.failures.forget(ctx, d.Consumer, d.MessageID))
	}

	hook := newDeadHook(opts.DeadHook(ctx), d, failed, opts)
	var hookErr error

	err := writeShared(hook.limited(ctx), s.db, func(ctx context.Context, text textFunc, restore func() error) error {
		hook.ran = false
		if _, err := s.db.Exec(ctx, "forget", d.Consumer, d.MessageID); err != nil {
			return err
		}

		if err := s.deleteMoved(ctx, d.Consumer, failed.movedFrom); err != nil {
			return err
		}

		if err := hook.checkProvisional(ctx, s.dedup.requireFree); err != nil {
			return err
		}

		if err := s.storeDead(ctx, held, failed, text); err != nil {
			return err
		}

		if id := hook.key.MessageID; id != d.MessageID { // the row is a second copy of that message
			if err := s.dedup.requireUnhandled(ctx, &record{key: inbox.Key{Consumer: d.Consumer, MessageID: id}}); err != nil {
				return err
			}
		}

		if hook.fn != nil && failed.ids != delivery.IDsChanged {
			copies, err := s.hookedCopies(ctx, d.Consumer, hook.key.MessageID)
			hook.formerIDs = append(hook.formerIDs, copies...)
			if err != nil {
				return err
			}
		}

		if err := s.failures.recordDeath(ctx, failed, text); err != nil || hook.fn == nil { // before the hook, which might commit
			return err
		}

		if err := restore(); err != nil {
			return err
		}

		if hookErr = hook.run(ctx, s.dedup.beginDeadHook(d.Consumer)); hookErr != nil || !hook.ran {
			return hookErr
		}

		return s.dedup.requireDeadHookRow(ctx, hook.key)
	}, hook.options(ctx)...)
	if err != nil && (!hook.ran || !s.dedup.deadHookCommitted(ctx, hook.key)) {
		return fmt.Errorf("inboxstore: mark message as dead: %w", hook.blame(err))
	}

	s.queue.listeners.buried(held, failed)
	if hookErr != nil {
		return delivery.DeadHookError{Text: inbox.Clean(hookErr.Error(), MaxErrorLength), Committed: true}
	}

	return nil
}

func (s *sqlRetries) storeDead(ctx context.Context, held *claim, failed *record, text textFunc) error {
	switch {
	case held != nil && !held.retry:
		if err := s.rows.intakes.release(ctx, held.stored.Intake); err != nil { // first, because an intake locks in this order
			return err
		}

		args := []any{held.lease.Seq, held.lease.Receipt, text(failed.lastError.String), failed.attempts}
		if err := s.rows.fenced(ctx, "fence_bury", args...); err != nil {
			return err
		}

		if err := s.db.Run(ctx, s.fenceBuryLedger, args...); err != nil {
			return err
		}

		return s.rows.deleteRetry(ctx, held.key)

	case held == nil && !failed.origin.Broker:
		return s.rows.insertDead(ctx, failed, text)
	}

	return s.transitions.buryFromBroker(ctx, held, failed, text)
}

func (s *sqlRetries) readCopy(ctx context.Context, key inbox.Key) (c ident.Copy, err error) {
	err = s.db.Own(ctx, func(ctx context.Context) error {
		known, err := s.transitions.readKnown(ctx, &record{queue: rowformat.RetryQueue(key.Consumer), key: key})
		if known != nil {
			c = known.copy()
		}
		return err
	})
	return c, err
}

func (s *sqlRetries) moveCopy(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	failed := newDeadRecord(d, callOptions{Details: details})
	move := func(ctx context.Context, text textFunc) error {
		if err := s.deleteMoved(ctx, failed.key.Consumer, failed.movedFrom); err != nil {
			return err
		}
		if err := s.storeDead(ctx, nil, failed, text); err != nil {
			return err
		}
		return s.failures.recordDeath(ctx, failed, text)
	}

	return writeNested(ctx, s.db, move)
}

// deleteMoved implements [delivery.Details.MovedFrom].
func (s *sqlRetries) deleteMoved(ctx context.Context, consumer, id string) error {
	if id == "" {
		return nil
	}

	r := &record{queue: rowformat.RetryQueue(consumer), key: inbox.Key{Consumer: consumer, MessageID: id}}
	seq, state, err := s.transitions.findRetryingOrDead(ctx, r)
	if err != nil || seq == 0 {
		return cmp.Or(err, inbox.ErrInFlight)
	}
	if state == recordDead {
		r.queue = consumer
	}

	if n, err := s.db.Exec(ctx, "unpostpone", r.queue, id); err != nil || n == 0 {
		return cmp.Or(err, inbox.ErrInFlight)
	}

	return nil
}

// hookedCopies returns the IDs of a message's copies for which the dead hook has committed. An earlier
// release ran the hook for each copy.
func (s *sqlRetries) hookedCopies(ctx context.Context, consumer, id string) (hooked []string, err error) {
	copies, err := s.facts.copyIDs(ctx, consumer, id)
	for _, id := range copies {
		if state, err := s.dedup.inboxState(ctx, rowformat.DeadHookConsumer(consumer), id); err != nil {
			return nil, err
		} else if state != "" {
			hooked = append(hooked, id)
		}
	}

	return hooked, err
}

func (s *sqlRetries) failureCount(ctx context.Context, key inbox.Key) (int, error) {
	return s.failures.count(ctx, key)
}

func (s *sqlRetries) neverFailed(ctx context.Context, held *claim) (bool, error) {
	return s.transitions.neverFailed(ctx, held)
}
