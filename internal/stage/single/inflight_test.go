package single_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A4, A19: the message is still leased by a process that ran the handler in leased mode. The delivery waits
// outside the transaction, because immediate nacks would exhaust the broker's delivery limit.
func TestA4_A19_DeliveryOfALeasedMessageIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		store := inboxstore.New(work)
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(store).TakeLease(ctx, inbox.Key{Consumer: "consumer", MessageID: "m"}, time.Minute)
			return err
		}))

		closing := make(chan struct{})
		runs := 0
		handler := middleware.Inbox(store, stagetest.FixedConsumer)(stagetest.WithoutOutput(func(*message.Message) error {
			runs++
			return nil
		}))
		handler = middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{Closing: closing})(handler)

		start := time.Now()
		require.ErrorIs(t, stagetest.Call(t, handler, "m"), inbox.ErrInFlight)
		require.Equal(t, 5*time.Second, time.Since(start))

		close(closing)
		require.ErrorIs(t, stagetest.Call(t, handler, "m"), inbox.ErrInFlight)
		require.Equal(t, 5*time.Second, time.Since(start), "a router that closes holds nothing")
		require.Zero(t, runs)
	})
}

// A6: the delivery waits only as long as the configured lock timeout, because it blocks later messages.
func TestA6_DeliveryIsHeldForTheLockWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		const wait = 100 * time.Millisecond
		plain := inboxstore.New(work)
		store := inboxtest.WithProtocol(plain, lockWaitStore{Inbox: storeapi.InboxOf(plain), wait: wait})
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(store).TakeLease(ctx, inbox.Key{Consumer: "consumer", MessageID: "m"}, time.Minute)
			return err
		}))

		handler := middleware.Inbox(store, stagetest.FixedConsumer)(stagetest.Returning(nil))
		handler = middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(handler)
		start := time.Now()
		require.ErrorIs(t, stagetest.Call(t, handler, "m"), inbox.ErrInFlight)
		require.Equal(t, wait, time.Since(start))
	})
}

// lockWaitStore is a store with a custom lock timeout.
type lockWaitStore struct {
	storeapi.Inbox
	wait time.Duration
}

func (p lockWaitStore) LockWait() time.Duration { return p.wait }
