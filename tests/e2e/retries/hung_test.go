//go:build extended

package retries_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// hang waits for the end of the message's context, and records how long that took.
func (a *app) hang(m *message.Message) error {
	if err := a.failIfDown(m); err != nil {
		return err
	}
	began := time.Now()
	<-m.Context().Done()
	a.effects.add(time.Since(began).Round(time.Second).String())
	return m.Context().Err()
}

// failWithDeadline is like fail, for a subscriber that cancels the delivery at an ack deadline.
func (a *app) failWithDeadline(b *broker, m *message.Message, ackDeadline time.Duration) {
	ctx, cancel := context.WithTimeout(b.ctx, ackDeadline)
	defer cancel()
	a.down.Store(true)
	defer a.down.Store(false)
	m.SetContext(ctx)
	b.out <- m
	require.True(a.t, b.acked(m))
}

func TestB12_RetryEndsAfterAckDeadlineAndHandleTimeout(t *testing.T) {
	for name, sub := range map[string]router.SubscriberConfig{"single": {Batch: 1}, "shared": {Batch: 4}, "leased": {Mode: router.Leased}} {
		for ackDeadline, limit := range map[time.Duration]string{5 * time.Second: "10s", 40 * time.Second: "40s"} {
			t.Run(name+"/"+limit, func(t *testing.T) {
				onFakeClock(t, func(t *testing.T, a *app) {
					a.handler = a.hang
					a.sub = sub
					a.cfg.Accepted.HandleTimeout = 10 * time.Second
					a.cfg.Retry.Pauses = []time.Duration{pause, pause}
					a.failWithDeadline(a.start(), msg("a"), ackDeadline)
					a.stop()
					a.start() // this router sees no first delivery

					advance(4 * pause)
					require.Equal(t, []string{limit, limit}, a.effects.all())
					require.Equal(t, 3, a.dead()[0].Attempts)
					require.Equal(t, 2, a.log.Count("error", "handle_timeout_exceeded", "message_uuid=a"))

					a.replay()
					advance(time.Minute)
					require.Equal(t, []string{limit, limit, limit}, a.effects.all())
				})
			})
		}
	}
}

func TestB12_RetryLimitIsStored(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.handler = a.hang
		a.cfg.Accepted.HandleTimeout = time.Millisecond
		a.failWithDeadline(a.start(), msg("a"), 2*time.Second)
		a.retry()
		testutil.EventuallyEqual(t, "the dead message", 1, func() int { return len(a.dead()) }, beforeDeadline)
		require.Contains(t, a.dead()[0].LastError, "HandleTimeout")
	})
}

// Kafka and Redis have an ack deadline, but do not cancel a delivery.
func TestB12_RetryWithoutLimitIsOnlyLogged(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.handler = a.slowJob
		a.sub.Mode = router.Leased
		a.cfg.Accepted.HandleTimeout = 10 * time.Second
		a.sub.Transport.AckDeadline = 5 * time.Second
		a.fail(a.start(), msg("a"))
		advance(2 * pause)
		require.Equal(t, []string{"a"}, a.finish())
		require.Equal(t, 1, a.log.Count("error", "handle_timeout_exceeded", "message_uuid=a"))
	})
}

func TestE11_WaitingMessageIsNotLoggedAsHung(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.sub.Mode = router.Leased
		a.sub.Transport.InFlight = 1
		a.cfg.Accepted.HandleTimeout = 10 * time.Second

		a.handler = func(m *message.Message) error {
			if m.UUID == "slow" {
				return a.slowJob(m)
			}
			return nil
		}

		a.start().push(msg("slow"))
		advance(time.Second)
		a.accept(msg("waiting"))
		advance(pause)

		a.finish()
		require.False(t, a.log.Has("error", "handle_timeout_exceeded"))
	})
}

// startLeased starts a leased handler that runs until it is canceled or released, and returns its context.
func (a *app) startLeased(lease time.Duration, store func(), release <-chan struct{}) context.Context {
	var running atomic.Pointer[context.Context]
	a.sub.Mode = router.Leased
	a.sub.Lease = lease
	a.cfg.Accepted.Lease = lease

	a.handler = func(m *message.Message) error {
		ctx := m.Context()
		if running.CompareAndSwap(nil, &ctx) {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-release:
			}
		}

		a.effects.add(m.UUID)
		return nil
	}

	store()
	a.start()
	a.await("the handler", func() bool { return running.Load() != nil })
	return *running.Load()
}

func TestA15_TakeoverCancelsStoredHandler(t *testing.T) {
	for _, kind := range []string{"accepted", "retry"} {
		t.Run(kind, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.Accepted.MinRetry = time.Millisecond
				a.cfg.Accepted.MaxRetry = 10 * time.Millisecond
				ctx := a.startLeased(time.Second, func() { a.storeAs(kind, msg("a")) }, nil)

				for table, token := range map[string]string{"inbox_stored": "lease_token", "inbox_messages": "receipt"} {
					_, err := a.db.Exec("UPDATE " + table + " SET " + token + " = 'other' WHERE " + token + " IS NOT NULL")
					require.NoError(t, err)
				}

				a.await("the cancellation", func() bool { return ctx.Err() != nil })
				require.ErrorIs(t, context.Cause(ctx), inbox.ErrLeaseLost)
				require.Equal(t, []string{"a"}, a.finish(), "a counted failure would delay or end the message")
				require.False(t, a.log.Has("error", "HandleTimeout"))
			})
		})
	}
}

func TestA15_LockedRowIsNoTakeover(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		release := make(chan struct{})
		defer close(release)

		// The first lease must outlast a slow database, until the transaction below has locked the row.
		ctx := a.startLeased(4*time.Second, func() { a.accept(msg("a")) }, release)
		tx, err := a.db.BeginTx(t.Context(), nil)
		require.NoError(t, err)

		// The long lease rules out a real takeover.
		later := "lease_until + 3600000000"
		if a.db.Dialect.Name == "postgres" {
			later = "lease_until + interval '1 hour'"
		}

		_, err = tx.Exec("UPDATE inbox_stored SET lease_until = " + later)
		require.NoError(t, err)
		a.await("skipped renewals", func() bool { return a.log.Count("error", "renew") >= 2 })
		require.NoError(t, tx.Commit())
		a.await("a renewal", func() bool { return a.log.Has("info", "renew") })
		require.NoError(t, ctx.Err())
	}, "postgres", "mariadb")
}

// storeAs stores a due message in the queue of accepted messages or of retries.
func (a *app) storeAs(kind string, m *message.Message) {
	if kind == "accepted" {
		a.accept(m)
	} else {
		a.postpone("orders", m, time.Microsecond)
	}
	a.tick()
}

func TestA20_InterruptedMessageGoesBehindOtherKeys(t *testing.T) {
	for _, kind := range []string{"accepted", "retry"} {
		for _, mode := range []router.Mode{router.Transactional, router.Leased} {
			t.Run(fmt.Sprint(kind, "/", mode), func(t *testing.T) {
				onSQL(t, func(t *testing.T, a *app) {
					for _, id := range []string{"a1", "a2", "b1", "c1"} {
						a.storeAs(kind, msg(id, "order", strings.Trim(id, "12c")))
					}

					var hung atomic.Bool
					a.sub.Mode = mode
					a.cfg.Accepted.Workers = 1
					a.cfg.CloseTimeout = 2 * time.Second // also limits the release, for which a slow database needs time

					// The release skips a row that the handler's rollback has not unlocked yet. Its lease must then expire.
					a.cfg.Accepted.Lease = deadline / 2

					a.handler = func(m *message.Message) error {
						if !hung.Swap(true) {
							<-m.Context().Done()
							return m.Context().Err()
						}
						a.effects.add(m.UUID)
						return nil
					}

					a.start()
					a.await("the handler", hung.Load)
					a.stop()
					a.cfg.CloseTimeout = 0

					a.start()
					require.Equal(t, []string{"b1", "c1", "a1", "a2"}, a.finish())
				})
			})
		}
	}
}
