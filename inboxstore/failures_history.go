package inboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Attempts returns the errors of a message's last 10 failed deliveries, newest first. They are kept
// after the message is replayed, processed or discarded, until [Store.Purge] deletes them.
//
// Attempts returns an error that matches [errors.ErrUnsupported] if migration 3 is not applied, or
// if the database role cannot read its tables.
func (s *Store) Attempts(ctx context.Context, consumer, messageID string) ([]inbox.Attempt, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	attempts, err := s.optional.history.Attempts(ctx, "consumer", consumer, messageID)
	if err != nil {
		return nil, fmt.Errorf("inboxstore: read attempts: %w", err)
	}
	return attempts, nil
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

// purgeHistory deletes expired activity counts and attempt errors. It waits for the last call of a
// series of purges, which is the call that has deleted fewer than limit rows.
func (s *Store) purgeHistory(ctx context.Context, keep Retention, limit int, deleted int64) error {
	if deleted >= int64(limit) {
		return nil
	}
	if err := s.optional.history.Purge(ctx, keep.Dead, limit); err != nil {
		return fmt.Errorf("inboxstore: purge history: %w", err)
	}
	return nil
}

// recordActivityUntil records this process's activity counts until *stop is called.
func (s *Store) recordActivityUntil(stop *func()) { activity.Accompany(s.UnitOfWork(), stop) }
