//go:build extended

package retries_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A message waits out a pause and goes to the dead-letter topic. It is requeued before its row is deleted.
func TestB11_RequeuedMessageOutlivesItsRow(t *testing.T) {
	for name, receiver := range map[string]func(*app, *broker) (*broker, func()){
		"ordering key": func(_ *app, b *broker) (*broker, func()) { return b, func() {} },
		"paused again": func(a *app, _ *broker) (*broker, func()) { return pausing(a) },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				topic := &heldTopic{release: make(chan struct{})}
				queue := &watchedQueue{Inbox: storeapi.InboxOf(a.store)}
				a.cfg.Inbox = inboxtest.WithProtocol(a.store, queue)
				a.cfg.DeadLetter = router.DeadLetter{Topic: "poison", Publisher: topic}
				b, resume := pausing(a)
				b.send(ordered("a"))
				a.down.Store(true)
				resume()
				testutil.EventuallyEqual(t, "the dead letter", 1, func() int { return len(topic.all()) }, beforeDeadline)
				a.down.Store(false)

				b, resume = receiver(a, b)
				calls := queue.calls.Load()
				requeued := b.push(ordered("a"))
				a.await("the lookup", func() bool { return queue.calls.Load() > calls })

				close(topic.release)
				require.True(t, b.acked(requeued))

				resume()
				require.Equal(t, []string{"a"}, a.finish())
			})
		})
	}
}

func TestB6_FailedCopyCorrectsTheMetadata(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.handler = func(m *message.Message) error { return a.commit(m, m.Metadata["region"]) }
		a.fail(a.start(), msg("a", "region", "unknown"), msg("a", "region", "eu"))
		require.Equal(t, 1, a.attempts("a"))
		a.retry()
		require.Equal(t, []string{"eu"}, a.finish())
	})
}

// The handler holds its failures, but an earlier deployment has stored the message.
func TestB6_HeldCopyLeavesTheStoredRetryAlone(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("a"), pause)
		a.cfg.Retry.Aside = router.Off
		a.sub.OrderingKey = nil
		a.fail(a.start(), msg("a"), msg("a"))
		require.Equal(t, 1, a.attempts("a"))
		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB6_CountBeforeStartIgnoresTheCopyOfAnAcceptedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		b := a.start()
		a.down.Store(true)
		a.accept(msg("a"))
		testutil.EventuallyEqual(t, "the failure", 1, func() int64 { return a.stored().Waiting }, beforeDeadline)
		b.send(msg("a"))
		require.Equal(t, 1, a.attempts("a"))
	})
}

// A copy's crash is not counted, so running its redelivery could crash the process indefinitely.
func TestB6_CountBeforeStartLeavesARedeliveryToTheStoredRetry(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		runs := a.countRuns()
		a.fail(a.start(), msg("a"), msg("a", traits.RedeliveredKey, "true"))
		require.EqualValues(t, 1, runs.Load())
		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB6_CountBeforeStartWithACopyOnAnotherReplica(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		started := make(chan struct{}, 2)
		proceed := make(chan struct{})
		a.handler = func(*message.Message) error { started <- struct{}{}; <-proceed; return errDown }
		first := a.start()
		second := a.start()
		original := first.push(msg("a"))
		<-started
		duplicate := second.push(msg("a"))
		testutil.EventuallyEqual(t, "the copy's count", 2, func() int { return a.attempts("a") }, beforeDeadline)

		close(proceed) // either failure can be written first
		assert.True(t, first.acked(original))

		second.acked(duplicate)
		require.Empty(t, a.dead())
		require.Equal(t, 1, a.attempts("a"))
	}, "postgres", "mariadb")
}

// A nacked message is stored without a failure count.
func TestB6_CountBeforeStartIgnoresTheCopyOfAnUncountedRetry(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		counts := make(chan int, 2)
		a.handler = func(m *message.Message) error { counts <- a.attempts("a"); m.Nack(); return nil }
		a.start().send(msg("a"), msg("a"))
		require.Equal(t, []int{1, 0}, []int{<-counts, <-counts})
	}, "postgres")
}

func TestB6_CountBeforeStartLetsARedeliveryPassAHungHandler(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		a.sub.Mode = router.Leased
		a.sub.Lease = time.Second
		var runs atomic.Int32
		release := make(chan struct{})
		defer close(release)

		a.handler = func(*message.Message) error {
			if runs.Add(1) == 1 {
				<-release
			}
			return nil
		}

		b := a.start()
		b.pushTimed(t, msg("a"), time.Second)
		advance(5 * time.Second)
		require.True(t, b.acked(b.pushTimed(t, msg("a"), time.Second)))
		require.EqualValues(t, 2, runs.Load())
	})
}

// The copies of a held message fail together, before any of them has a failure record.
func TestB6_SimultaneousEarlyFailuresCountOnce(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		details := delivery.Details{MinTotalBackoff: func(int) time.Duration { return time.Hour }}
		for _, id := range []string{"a", "b", "c"} {
			var copies sync.WaitGroup
			for range 4 {
				copies.Go(func() {
					attempts, err := storeapi.InboxOf(a.store).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: id}, details)
					assert.NoError(t, err)
					assert.Equal(t, 1, attempts)
				})
			}

			copies.Wait()
		}
	})
}

// A delivery deletes the row just before a failed copy updates it, as when a middleware filters the message.
func TestB11_FailedCopyIsStoredIfItsRowDisappears(t *testing.T) {
	t.Parallel()

	a := suite.SQL(t, databases.Fresh(t, "postgres"))
	b := a.start()
	a.fail(b, msg("a"))
	tx, err := a.db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback() }()

	_, err = tx.Exec("DELETE FROM inbox_stored")
	require.NoError(t, err)
	require.NoError(t, inboxtest.Protocol(a.store).Forget(t.Context(), "billing", "a"))
	a.down.Store(true)
	duplicate := b.push(msg("a"))

	a.await("the update", func() (waits bool) {
		require.NoError(t, a.db.QueryRow("SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'").Scan(&waits))
		return waits
	})

	require.NoError(t, tx.Commit())
	require.True(t, b.acked(duplicate))
	require.EqualValues(t, 1, a.stored().Waiting)
}

// Both copies fail later than the schedule's first delay, and the second copy stores the message.
func TestB6_CountBeforeStartWithASlowCopyThatFailsFirst(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.cfg.Retry.CountBeforeStart = true
		a.cfg.Retry.Pauses = []time.Duration{time.Second, pause}
		failAfter := func(d time.Duration) message.HandlerMiddleware {
			return before(func(*message.Message) error { time.Sleep(d); return errDown })
		}
		first := a.start(failAfter(10 * time.Second))
		second := a.start(failAfter(5 * time.Second))
		original := first.push(msg("a"))
		advance(time.Second)

		second.send(msg("a"))
		require.True(t, first.acked(original))
		require.Equal(t, 1, a.attempts("a"))
	})
}
