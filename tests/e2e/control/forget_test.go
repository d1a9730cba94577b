package control_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func forgetProcessed(ctx context.Context, s stores, consumer string, progress func(int64)) (int64, error) {
	return s.inbox.(interface {
		ForgetProcessed(context.Context, string, func(int64)) (int64, error)
	}).ForgetProcessed(ctx, consumer, progress)
}

func (f inboxFixture) forget(want int64) {
	f.t.Helper()
	n, err := forgetProcessed(f.t.Context(), f.stores, f.consumer, nil)
	require.NoError(f.t, err)
	require.Equal(f.t, want, n)
}

func (f inboxFixture) forgetFails(want int64, target error, text string) {
	f.t.Helper()
	n, err := forgetProcessed(f.t.Context(), f.stores, f.consumer, nil)
	require.ErrorContains(f.t, err, text)
	if target != nil {
		require.ErrorIs(f.t, err, target)
	}
	require.Equal(f.t, want, n)
}

// pauseEarlier pauses the consumer, and makes the pause old enough to have reached all routers.
func (f inboxFixture) pauseEarlier() {
	f.t.Helper()
	_, err := f.inbox.Pause(f.t.Context(), inbox.Pause{Name: f.consumer})
	require.NoError(f.t, err)
	f.agePauses(time.Minute)
}

func (f inboxFixture) agePauses(age time.Duration) {
	by := fmt.Sprint(age.Microseconds())
	if f.work.Dialect().Name == "postgres" {
		by += " * interval '1 microsecond'"
	}
	f.exec("UPDATE inbox_schema_pauses SET paused_at = paused_at - " + by)
}

// heartbeat reports the consumer as live in another process.
func (f inboxFixture) heartbeat() {
	h := activity.Heartbeat{ID: f.consumer, Host: "replica-1", Consumers: []string{f.consumer}}
	require.NoError(f.t, activity.NewHeartbeatTable(f.work).Write(f.t.Context(), h, false))
}

func TestF9_ForgetChangesOnlyProcessedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()

		messages, stop := f.subscribe()
		for _, id := range []string{"accepted", "erased-later"} {
			f.accept(id, "", 0)
			f.process(messages, id)
		}

		f.bury("edited")
		_, err := f.store.EditDead(ctx, f.finding("edited", inbox.StateDead).Seq, inbox.Edit{Payload: []byte("{}"), By: "alice"})
		require.NoError(t, err)
		f.process(messages, "edited")
		stop()
		f.postpone("redundant", "")
		f.redeliver("redundant")
		f.accept("pending", "", time.Hour)
		f.accept("canceled", "", time.Hour)
		f.postpone("canceled-retry", "")
		f.postpone("retrying", "")
		f.fail("failing")
		f.bury("dead")
		f.bury("erased")

		for _, id := range []string{"canceled", "canceled-retry"} {
			f.cancel(ctx, id, true, inbox.StateCanceled)
		}

		for _, id := range []string{"erased", "erased-later", "edited"} {
			_, err := f.store.Erase(ctx, inbox.Erasure{MessageID: id})
			require.NoError(t, err)
		}

		states := func() (all []inbox.Finding) {
			for _, id := range []string{"pending", "retrying", "failing", "dead", "canceled", "canceled-retry", "erased", "erased-later", "edited"} {
				for _, found := range f.find(id) {
					found.Now = time.Time{}
					all = append(all, found)
				}
			}
			return all
		}

		before := states()

		f.forget(2)
		require.Equal(t, before, states())
		require.Empty(t, f.find("accepted"))
		require.Empty(t, f.find("redundant"))
		require.Equal(t, inboxstore.Accepted, f.accept("accepted", "", time.Hour).Outcome)

		time.Sleep(2 * time.Millisecond) // SQLite's clock has millisecond resolution
		_, err = f.store.Purge(ctx, inboxstore.Retention{Stored: time.Microsecond}, 100)
		require.NoError(t, err)
		f.forget(0) // stripped rows outlast the payloads

		for _, id := range []string{"pending", "canceled", "canceled-retry", "erased", "erased-later", "edited"} {
			require.Equal(t, inbox.Duplicate, f.redeliver(id), id)
		}

		sameKey := f.key("canceled")
		sameKey.MessageID = "other"
		outcome, err := f.deliver(ctx, sameKey, nil)
		require.NoError(t, err)
		require.Equal(t, inbox.Duplicate, outcome)
	})
}

func TestF9_ForgetRejectsInvalidArguments(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.redeliver("a")

		require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			_, err := forgetProcessed(ctx, s, f.consumer, nil)
			return err
		}), "carries a transaction")

		for name, text := range map[string]string{"": "is empty", "(dead hook)/billing": "dead hooks"} {
			_, err := forgetProcessed(t.Context(), s, name, nil)
			require.ErrorContains(t, err, text)
		}

		f.forget(1)
	})
}

func TestF9_ForgetWaitsForANewPause(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.redeliver("a")
		pauseBilling(t, s)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		n, err := forgetProcessed(ctx, s, f.consumer, nil)
		require.Error(t, err)
		require.Zero(t, n)

		f.agePauses(4700 * time.Millisecond)
		f.forget(1)
	})
}

func TestF9_ForgetWaitsForARunningHandler(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		started := make(chan struct{})
		release := make(chan struct{})
		handled := make(chan error, 1)
		go func() {
			_, err := f.deliver(t.Context(), f.key("slow"), func(context.Context) error { close(started); <-release; return nil })
			handled <- err
		}()

		<-started
		time.AfterFunc(200*time.Millisecond, func() { close(release) })
		f.forget(1)
		require.NoError(t, <-handled)
	})
}

func TestF9_ForgetFailsWhileAMessageIsLeased(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		var lease delivery.Lease
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) (err error) {
			_, lease, err = inboxtest.Protocol(f.store).TakeLease(ctx, f.key("leased"), time.Hour)
			return err
		}))

		f.forgetFails(0, inbox.ErrInFlight, "has not finished")
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			return inboxtest.Protocol(f.store).CompleteLease(ctx, f.key("leased"), lease)
		}))
		f.forget(1)

		f.accept("claimed", "", 0)
		messages, _ := f.subscribe()
		msg := f.receive(messages, "claimed")
		f.forgetFails(0, inbox.ErrInFlight, "has not finished")

		outcome, err := f.handle(msg, nil)
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)

		f.forget(1)
	})
}

func TestF9_ForgetStopsIfTheConsumerStarts(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()

		const chunk = 1000
		var keys []inbox.Key
		for _, id := range pauseIDs(3*chunk + 1) {
			keys = append(keys, inbox.Key{Consumer: f.consumer, MessageID: id})
		}

		require.NoError(t, f.work.Do(ctx, func(ctx context.Context) (err error) {
			for from := 0; from < len(keys) && err == nil; from += inboxstore.MaxBatch {
				_, err = inboxtest.Protocol(s.inbox.(*inboxstore.Store)).TryBeginBatch(ctx, keys[from:min(len(keys), from+inboxstore.MaxBatch)])
			}
			return err
		}))

		interrupt := func(want int64, text string, during func()) {
			t.Helper()

			var reported int64
			n, err := forgetProcessed(ctx, s, f.consumer, func(n int64) {
				if reported == 0 {
					during()
				}
				reported = n
			})
			require.ErrorIs(t, err, inboxstore.ErrConsumerRunning)
			require.ErrorContains(t, err, text)
			require.Equal(t, []int64{want, want}, []int64{n, reported})
		}

		interrupt(chunk, "replica-1", f.heartbeat)
		f.forgetFails(0, inboxstore.ErrConsumerRunning, "replica-1")
		f.pauseEarlier()
		interrupt(chunk, "resumed", func() { pauseEnd(t, s) })
		f.pauseEarlier()
		interrupt(chunk+1, "has processed a message", func() { f.redeliver("0") }) // an earlier release ignores the pause

		f.forget(1)
		require.Zero(t, f.count("inbox_messages"))
	})
}

func TestF9_ForgetReportsTheRecordsOfAFormerName(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		former := newInboxFixture(t, s)
		ctx := t.Context()
		current := former
		store := s.inbox.(*inboxstore.Store)
		current.consumer = "shop/billing"
		former.redeliver("old")
		former.accept("canceled", "", time.Hour)
		former.cancel(ctx, "canceled", true, inbox.StateCanceled)
		time.Sleep(2 * time.Millisecond) // SQLite's clock has millisecond resolution
		_, err := inboxtest.Switch(ctx, store, current.consumer, former.consumer)
		require.NoError(t, err)

		current.redeliver("new")
		seen := func(id string) bool {
			seen, err := inboxtest.Protocol(store).SeenFormerly(ctx, current.key(id), former.consumer, nil)
			require.NoError(t, err)
			return seen
		}

		current.heartbeat()
		former.forgetFails(0, inboxstore.ErrConsumerRunning, `"shop/billing" may have had this name`)
		current.pauseEarlier()
		current.forgetFails(1, nil, `if "billing" is its former name`)
		require.True(t, seen("old"))

		former.forget(1)
		require.False(t, seen("old"))
		require.True(t, seen("canceled"))

		former.redeliver("later") // belongs to another service
		current.forget(0)
		require.Equal(t, inbox.Duplicate, former.redeliver("later"))
	})
}

func TestF7_F9_ForgetFailsWithoutATable(t *testing.T) {
	onFreshDatabases(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.redeliver("a")

		for _, table := range []string{"inbox_schema_routers", "inbox_schema_pauses"} {
			f.exec("DROP TABLE " + table)

			_, err := forgetProcessed(t.Context(), s, f.consumer, nil)
			require.ErrorContains(t, err, table)
			require.Equal(t, inbox.Duplicate, f.redeliver("a"))
		}
	})
}
