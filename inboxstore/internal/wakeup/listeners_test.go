package wakeup_test

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func postpone(t *testing.T, store *inboxstore.Store, id string, wait time.Duration) {
	p := delivery.Postponed{
		Key:   inbox.Key{Consumer: "billing", MessageID: id},
		UUID:  id,
		Topic: "orders",
		Error: "failed",
	}
	_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), p, func(int) time.Duration { return wait })
	require.NoError(t, err)
}

// B6: every retry starts when it is due, without a poll. That includes a retry from before the subscription.
func TestB6_RetriesStartWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inboxstore.New(testdb.New(t).Work)
		start := time.Now()
		postpone(t, store, "early", 1234*time.Second)

		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Poll: time.Hour})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		messages, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)

		waits := map[string]time.Duration{
			"a": 700 * time.Second,
			"b": 1500 * time.Second,
			"c": 701 * time.Second,
			"d": time.Second,
		}
		for id, wait := range waits {
			postpone(t, store, id, wait)
		}

		waits["early"] = 1234 * time.Second
		for range waits {
			msg := <-messages
			require.WithinDuration(t, start.Add(waits[msg.UUID]), time.Now(), 50*time.Millisecond, msg.UUID)
			msg.Ack()
		}
	})
}

// B6: a waiting retry leaves no timer after the subscriptions have ended. A timer would retain the store's
// unit of work.
func TestB6_NoTimerOutlivesTheSubscriptions(t *testing.T) {
	db := testdb.New(t).DB

	retained := func() weak.Pointer[uow.UnitOfWork] {
		work := uow.New(uow.SQL(db), dialect.SQLite)
		store := inboxstore.New(work)
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{})
		require.NoError(t, err)
		_, err = subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)

		postpone(t, store, "before", 2*time.Hour)
		require.NoError(t, subscriber.Close())
		postpone(t, store, "after", time.Hour)
		return weak.Make(work)
	}()

	testutil.Eventually(t, "the garbage collection of the unit of work", func() bool {
		runtime.GC()
		return retained.Value() == nil
	}, testutil.Within(20*time.Second), testutil.Every(10*time.Millisecond))
}
