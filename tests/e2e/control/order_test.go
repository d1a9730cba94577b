//go:build extended

package control_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// orderApp is the consumer "billing". The ordering key of a message is the first letter of its ID.
type orderApp struct {
	pauseRuns // the successful runs
	t         *testing.T
	s         stores
	store     *inboxstore.Store
	broker    *pauseBroker
	failing   atomic.Value // the ID of the message that fails
}

func newOrderApp(t *testing.T, s stores) *orderApp {
	return &orderApp{t: t, s: s, store: s.inbox.(*inboxstore.Store), broker: newPauseBroker(1)}
}

func (a *orderApp) handle(msg *message.Message) error {
	if a.failing.Load() == msg.UUID {
		return errors.New("declined")
	}
	if strings.HasSuffix(msg.UUID, "0") {
		time.Sleep(50 * time.Millisecond) // lets a concurrent successor finish first
	}
	return a.pauseRuns.handle(msg)
}

// concurrentBroker declares concurrent deliveries, so that only ordering keys keep the order.
type concurrentBroker struct{ shortHold }

func (concurrentBroker) InOrder() bool { return false }

// shortHold limits how long a stored message delays its ack.
type shortHold struct{ *pauseBroker }

func (shortHold) AckDeadline() time.Duration { return 400 * time.Millisecond }

func (a *orderApp) start(mode string) (stop func()) {
	var subscriber message.Subscriber = shortHold{a.broker}
	cfg := router.SubscriberConfig{Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}
	switch mode {
	case "overtaking":
		cfg.Ordered = router.Off
	case "parallel keys":
		subscriber = concurrentBroker{shortHold{a.broker}}
		cfg.OrderingKey = func(msg *message.Message) string { return msg.UUID[:1] }
	}

	return startPauseRouter(a.t, a.s, func(r *router.Router) {
		r.AddConsumerHandler("billing", "orders", router.Configure(subscriber, cfg), a.handle)
	}).stop
}

// awaitStored sends messages and waits until the retry queue holds the given number of messages.
func (a *orderApp) awaitStored(n int64, ids ...string) {
	a.t.Helper()
	handled := len(a.list())
	a.broker.Send(ids...)
	testutil.Eventually(a.t, fmt.Sprintf("%d stored messages", n), func() bool {
		return pauseStored(a.t, a.s).Waiting == n || len(a.list()) > handled
	}, testutil.Showing(func() string { return fmt.Sprintf("stored: %+v", pauseStored(a.t, a.s)) }))
	require.Len(a.t, a.list(), handled, "a message has overtaken a stored message")
}

func (a *orderApp) reschedule(id string, in time.Duration) {
	a.t.Helper()
	result, err := a.store.Reschedule(a.t.Context(), "billing", id, time.Now().Add(in))
	require.NoError(a.t, err)
	require.True(a.t, result.InTime)
}

// heal lets the failed message succeed now.
func (a *orderApp) heal(id string) {
	a.failing.Store("")
	a.reschedule(id, 0)
}

func (a *orderApp) accept(id string, due time.Time) {
	_, err := a.store.AcceptOwn(a.t.Context(), inboxstore.Envelope{
		Consumer: "billing", Message: message.NewMessage(id, nil), OrderingKey: id[:1], DueAt: due,
	})
	require.NoError(a.t, err)
}

func TestF1_PauseKeepsTheOrderOfASerialSubscriber(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		ids := pauseIDs(16)
		stop := a.start("overtaking")
		a.broker.Send(ids[0])
		a.await(t, 1)
		pauseBilling(t, s)
		a.awaitStored(6, ids[1:7]...)
		stop()
		a.start("overtaking") // knows nothing of the backlog
		pauseEnd(t, s)
		a.broker.Send(ids[7:9]...)
		a.await(t, 9)
		testutil.EventuallyEqual(t, "the end of the backlog", 0, func() int64 { return pauseStored(t, s).Waiting })
		pauseBilling(t, s)
		a.awaitStored(3, ids[9:12]...)
		pauseEnd(t, s)

		a.broker.Send(ids[12:]...)
		require.Equal(t, ids, a.await(t, len(ids)))
	})
}

func TestF1_PausedBacklogOvertakesFailedAndRescheduledMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.failing.Store("failed")
		pauseBilling(t, s)
		a.start("overtaking")
		a.awaitStored(5, "a0", "failed", "b0", "later", "c")
		a.reschedule("later", time.Hour)
		pauseEnd(t, s)

		a.broker.Send("d")
		require.Equal(t, []string{"a0", "b0", "c", "d"}, a.await(t, 4))

		a.heal("failed")
		require.Equal(t, "failed", a.await(t, 5)[4])
	})
}

func TestF1_ChainKeepsTheOrderOfASerialSubscriber(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		ids := pauseIDs(12)
		chain, err := middleware.Chain(middleware.ChainConfig{Inbox: s.inbox, Policy: middleware.RetryPolicy{Aside: true}})
		require.NoError(t, err)

		stored, err := inboxstore.NewSubscriber(a.store, inboxstore.SubscriberConfig{Consumer: "billing"})
		require.NoError(t, err)
		r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
		require.NoError(t, err)

		r.AddMiddleware(chain...)
		r.AddNoPublisherHandler("billing", "orders", a.broker, a.handle)
		r.AddNoPublisherHandler("billing retries", "orders", stored, a.handle)
		pauseBilling(t, s)
		runUntilCanceled(t, r)
		a.awaitStored(6, ids[:6]...)
		pauseEnd(t, s)

		a.broker.Send(ids[6:]...)
		require.Equal(t, ids, a.await(t, len(ids)))
	})
}

func TestF1_PauseDoesNotUseUpTheGracePeriod(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs atomic.Int64
		a := newOrderApp(t, s)
		startPauseRouter(t, s, func(r *router.Router) {
			cfg := router.SubscriberConfig{Ordered: router.Off, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}
			r.AddConsumerHandler("billing", "orders", router.Configure(a.broker, cfg), func(*message.Message) error {
				runs.Add(1)
				return &backoff.RetryAfterError{Duration: 24 * time.Hour}
			})
		})

		// failAgain retries the message, and reports whether that made it dead.
		failAgain := func() (dead bool) {
			before := runs.Load()
			a.reschedule("a", 0)

			testutil.Eventually(t, "the result of the retry", func() bool {
				if runs.Load() == before {
					return false
				}
				result, err := a.store.Reschedule(t.Context(), "billing", "a", time.Now().Add(24*time.Hour))
				dead = result.State == inbox.StateDead
				return err == nil && (result.InTime || dead)
			})

			return dead
		}

		a.awaitStored(1, "a")
		orderElapse(t, s, 40*time.Minute)
		pauseBilling(t, s)
		orderElapse(t, s, 3*time.Hour)
		pauseEnd(t, s)

		failing, err := a.store.Failing(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.False(t, failing[0].FirstFailedAt.After(failing[0].LastFailedAt))
		require.False(t, failAgain(), "20 minutes of the grace period are left")

		orderElapse(t, s, 30*time.Minute)
		require.True(t, failAgain(), "the time before the pause still counts")
	})
}

// orderElapse makes failures and pauses older by d.
func orderElapse(t *testing.T, s stores, d time.Duration) {
	by := strconv.FormatInt(d.Microseconds(), 10)
	if s.work.Dialect().Name == dialect.Postgres.Name {
		by += " * interval '1 microsecond'"
	}

	for _, update := range []string{
		"UPDATE inbox_failures SET first_failed_at = first_failed_at - " + by + ", last_failed_at = last_failed_at - " + by,
		"UPDATE inbox_schema_pauses SET paused_at = paused_at - " + by,
	} {
		_, err := s.db.ExecContext(t.Context(), update)
		require.NoError(t, err)
	}
}

func TestB13_B15_SwitchingOrderingSettingsKeepsEachKeysOrder(t *testing.T) {
	for _, modes := range [][3]string{{"one at a time", "parallel keys", "one at a time"}, {"parallel keys", "one at a time", "parallel keys"}} {
		t.Run("from "+modes[0], func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				a := newOrderApp(t, s)
				a.failing.Store("a1")
				stop := a.start(modes[0])
				a.awaitStored(1, "a1")
				pauseBilling(t, s)
				a.awaitStored(3, "a2", "b0")
				stop()
				stop = a.start(modes[1])
				a.awaitStored(5, "b1", "a3")
				stop()
				a.start(modes[2])
				pauseEnd(t, s)
				a.awaitStored(6, "a4")
				a.heal("a1")
				a.broker.Send("b2")

				ofKey := func(key string) []string {
					return slices.DeleteFunc(a.await(t, 7), func(id string) bool { return id[:1] != key })
				}
				require.Equal(t, []string{"a1", "a2", "a3", "a4"}, ofKey("a"))
				require.Equal(t, []string{"b0", "b1", "b2"}, ofKey("b"))
			})
		})
	}
}

// awaitReplayBlocked waits until the subscriber has merged the keys of a replayed and a retrying message,
// and has released the replay.
func (a *orderApp) awaitReplayBlocked() {
	testutil.EventuallyNoError(a.t, "the merged keys", func() error {
		var rows, keys int
		const unclaimed = "SELECT count(*), count(DISTINCT ordering_key) FROM inbox_stored WHERE state = 'accepted'"
		require.NoError(a.t, a.s.db.QueryRowContext(a.t.Context(), unclaimed).Scan(&rows, &keys))
		if (rows == 2 && keys == 1) || len(a.list()) > 0 {
			return nil
		}
		return fmt.Errorf("%d unclaimed rows have %d keys", rows, keys)
	})
}

func TestB13_B15_ReplayAfterASwitchWaitsForItsKey(t *testing.T) {
	for _, modes := range [][2]string{{"one at a time", "parallel keys"}, {"parallel keys", "one at a time"}} {
		t.Run("from "+modes[0], func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				a := newOrderApp(t, s)
				a.failing.Store("a1")
				stop := a.start(modes[0])
				a.awaitStored(1, "a1")
				a.reschedule("a1", 0)
				testutil.EventuallyEqual(t, "the dead message", 1, func() int64 { return pauseStored(t, s).Dead })
				stop()
				a.failing.Store("a2")
				a.start(modes[1])
				a.awaitStored(1, "a2")
				_, err := a.store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
				require.NoError(t, err)

				a.awaitReplayBlocked()
				a.heal("a2")
				require.Equal(t, []string{"a2", "a1"}, a.await(t, 2))
			})
		})
	}
}

func TestB15_KeysRunInParallelAgainAfterASwitch(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.failing.Store("a1")
		stop := a.start("one at a time")
		a.awaitStored(1, "a1")
		stop()
		a.start("parallel keys")
		a.awaitStored(2, "a2")

		a.heal("a1")
		require.Equal(t, []string{"a1", "a2"}, a.await(t, 2))

		testutil.EventuallyEqual(t, "the empty retry queue", 0, func() int64 { return pauseStored(t, s).Waiting })
		a.failing.Store("a3")
		a.broker.Send("a3", "b1")
		require.Equal(t, "b1", a.await(t, 3)[2])
	})
}

func TestB5_ScheduledMessageDoesNotBlockABrokersMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.start("parallel keys")
		a.accept("a timeout", time.Now().Add(time.Hour))
		a.accept("a accepted", time.Time{})
		a.broker.Send("a1")
		a.await(t, 1)

		a.failing.Store("a2")
		a.awaitStored(2, "a2", "a3")
		a.heal("a2")
		a.await(t, 3)
		testutil.EventuallyEqual(t, "the empty retry queue", 0, func() int64 { return pauseStored(t, s).Waiting })

		pauseBilling(t, s)
		a.awaitStored(2, "a40", "a50")
		time.Sleep(5 * time.Millisecond) // SQLite's clock has a resolution of a millisecond
		a.reschedule("a timeout", 0)
		time.Sleep(5 * time.Millisecond)
		a.awaitStored(3, "a6")
		pauseEnd(t, s)
		require.Equal(t, []string{"a1", "a2", "a3", "a40", "a50", "a timeout", "a accepted", "a6"}, a.await(t, 8))
	})
}

func TestB11_FailedOrRescheduledMessagesKeepTheirPosition(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.failing.Store("a accepted")
		a.start("parallel keys")
		a.accept("a accepted", time.Time{})
		a.awaitStored(1)
		a.awaitStored(2, "a1")
		pauseBilling(t, s)
		a.awaitStored(4, "b1", "b2")
		a.reschedule("b1", time.Hour)
		a.heal("a accepted")

		pauseEnd(t, s)
		require.Equal(t, []string{"a accepted", "a1"}, a.await(t, 2))

		a.reschedule("b1", 0)
		require.Equal(t, []string{"b1", "b2"}, a.await(t, 4)[2:])
	})
}
