//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func billingKey(id string) inbox.Key { return inbox.Key{Consumer: "billing", MessageID: id} }

// claimRetry stores a failed message and returns its retry, which is claimed but has not begun.
func (a *app) claimRetry(id string) *message.Message { return a.receive(a.retriesOf(id)) }

// retriesOf stores a failed message and subscribes to its retries.
func (a *app) retriesOf(id string) <-chan *message.Message {
	a.postpone(id, msg(id), time.Microsecond)
	subscriber := a.subscriber()
	retries, err := subscriber.Subscribe(a.t.Context(), id)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { assert.NoError(a.t, subscriber.Close()) })
	return retries
}

func (a *app) receive(retries <-chan *message.Message) *message.Message {
	a.t.Helper()

	retry := testutil.Receive(a.t, "a retry", retries, beforeDeadline)
	a.t.Cleanup(func() { retry.Nack() })
	return retry
}

// begin calls TryBegin and commits, whatever the outcome.
func (a *app) begin(ctx context.Context, id string) (outcome inbox.Outcome) {
	require.NoError(a.t, a.store.UnitOfWork().Do(ctx, func(ctx context.Context) (err error) {
		outcome, err = a.store.TryBegin(ctx, billingKey(id))
		return err
	}))
	return outcome
}

// redundantRetry returns a claimed retry of a message that a redelivery has handled since.
func (a *app) redundantRetry(id string) *message.Message {
	retry := a.claimRetry(id)
	require.Equal(a.t, inbox.Fresh, a.begin(a.t.Context(), id))
	return retry
}

func TestB7_ClaimedRetryDoesNotRunAfterPurge(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		retry := a.redundantRetry("a")
		a.purge()
		require.Equal(t, inbox.InFlight, a.begin(retry.Context(), "a"))

		require.NoError(t, a.store.UnitOfWork().Do(retry.Context(), func(ctx context.Context) error {
			outcome, _, err := inboxtest.Protocol(a.store).TakeLease(ctx, billingKey("a"), time.Minute)
			assert.Equal(t, inbox.InFlight, outcome)
			return err
		}))

		require.Equal(t, inbox.Fresh, a.begin(t.Context(), "a"), "the retry must leave no inbox row")
	})
}

func TestB4_OnlyTheLatestLeaseStartsARetry(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		retries := a.retriesOf("a")
		first := a.receive(retries)
		first.Nack()
		second := a.receive(retries)
		require.Equal(t, inbox.InFlight, a.begin(context.WithoutCancel(first.Context()), "a"))
		require.Equal(t, inbox.Fresh, a.begin(second.Context(), "a"))
	})
}

func TestB7_ClaimedRetriesDoNotRunInABatchAfterPurge(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		retries := []*message.Message{a.redundantRetry("a"), a.redundantRetry("b"), a.claimRetry("unhandled")}
		a.purge()

		cfg := middleware.BatchConfig{MaxMessages: len(retries), Wait: deadline}
		store := inboxtest.WithProtocol(a.store, noLockWait{storeapi.InboxOf(a.store)})
		handle := middleware.Batch(a.store.UnitOfWork(), store, cfg,
			func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
				for _, m := range batch {
					err = errors.Join(err, a.handler(m))
				}
				return nil, err
			})

		var running sync.WaitGroup
		for _, retry := range retries {
			running.Go(func() {
				if _, err := handle(retry); retry.UUID != "unhandled" {
					assert.ErrorIs(t, err, inbox.ErrInFlight)
				}
			})
		}

		running.Wait()
		require.Equal(t, []string{"unhandled"}, a.effects.all())
	})
}

// noLockWait makes a delivery in flight fail immediately.
type noLockWait struct{ storeapi.Inbox }

func (noLockWait) LockWait() time.Duration { return 0 }

func TestB7_PurgeAfterTheSnapshotOfARetry(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		retry := a.redundantRetry("a")
		require.NoError(t, a.store.UnitOfWork().Do(retry.Context(), func(ctx context.Context) error {
			_, err := a.store.TryBegin(ctx, billingKey("other")) // takes the snapshot
			require.NoError(t, err)
			a.purge()
			outcome, err := a.store.TryBegin(ctx, billingKey("a"))
			assert.Equal(t, inbox.InFlight, outcome)
			return err
		}, uow.At(sql.LevelRepeatableRead), uow.Retry(1))) // the first try ends in a serialization failure

		// A row lock also causes the check for a purge, which must ignore unrelated inbox rows.
		retry = a.claimRetry("b")
		a.processElsewhere("b")
		_, err := a.db.Exec("SELECT FROM inbox_stored FOR UPDATE")
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, a.begin(retry.Context(), "b"))
	}, "postgres")
}

// An early ack also deletes the row of a retry, but that message is not handled yet.
func TestB7_AcknowledgedRetryCanStillBegin(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		retry := a.claimRetry("a")
		retry.Ack()
		a.drain()
		require.Equal(t, inbox.Fresh, a.begin(context.WithoutCancel(retry.Context()), "a"))
	})
}

// The check for a purged row must not take a predicate lock on the table into which every delivery inserts.
// Postgres would abort the second of three overlapping transactions, once the third has committed.
func TestA7_B7_SerializableRetriesDoNotConflict(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		var overlap func(retries ...*message.Message) error
		overlap = func(retries ...*message.Message) error {
			if len(retries) == 0 {
				return nil
			}
			return a.store.UnitOfWork().Do(retries[0].Context(), func(ctx context.Context) error {
				outcome, err := a.store.TryBegin(ctx, billingKey(retries[0].UUID))
				assert.Equal(t, inbox.Fresh, outcome)
				return errors.Join(err, overlap(retries[1:]...))
			}, uow.At(sql.LevelSerializable), uow.Retry(0))
		}

		require.NoError(t, overlap(a.claimRetry("a"), a.claimRetry("b"), a.claimRetry("c")))
	}, "postgres")
}
