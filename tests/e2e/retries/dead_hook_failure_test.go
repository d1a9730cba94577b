//go:build extended

package retries_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB14_HookErrorsAreRetriedWithBackoff(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"in flight": func(context.Context) error { return inbox.ErrInFlight },
		"permanent": func(context.Context) error { return middleware.Permanent(errRefund) },
		"panic":     func(context.Context) error { panic(errRefund) },
		"typed nil": func(context.Context) error { return (*uow.OpError)(nil) },
		"timeout":   func(ctx context.Context) error { <-ctx.Done(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				h := &hook{}
				a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error { _ = h.run(ctx, dead); return fail(ctx) }
				a.cfg.Retry.Pauses = []time.Duration{time.Millisecond}
				a.cfg.Accepted.Poll = time.Minute
				b := a.start()
				a.down.Store(true)
				b.send(msg("a"))

				advance(time.Hour)
				require.InDelta(t, 25, h.calls.Load(), 10, "the backoff grows to 5 minutes")
				require.Empty(t, a.dead())
				require.True(t, a.log.Has("error", "Dead hook failed"))

				a.down.Store(false)
				b.send(msg("b"))
				advance(10 * time.Minute)
				require.ElementsMatch(t, []string{"a", "b"}, a.finish())
				require.Empty(t, h.commits.all())
			})
		})
	}
}

// PostgreSQL refuses to commit after a failed statement.
func TestB14_HookThatBreaksTheCommitIsRetried(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.cfg.OnDead = func(ctx context.Context, _ inbox.Dead) error {
			conn, err := a.store.UnitOfWork().Conn(ctx)
			if err == nil {
				_, _ = conn.Exec(ctx, "SELECT 1/0")
			}
			return err
		}

		a.failPermanently()
		a.start().send(msg("a"))
		require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored())
		require.Equal(t, 1, a.hookFailures())
	}, "postgres")
}

func TestB14_GiveUpSkipsTheHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		h.down.Store(true)
		a.start().send(withPayload("", "a"))
		require.Equal(t, 1, a.changeAll(a.store.GiveUpAll))
		require.Len(t, a.dead(), 1)
		require.EqualValues(t, 1, h.calls.Load())
		a.replay()
		require.Equal(t, []string{"a"}, a.finish(), "a replay runs the handler of a message without an ID")
	})
}

func TestB14_FailedHookWithoutARetryQueueHoldsTheMessage(t *testing.T) {
	for name, id := range map[string]string{"valid ID": "a", "no ID": ""} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				h := a.addHook()
				h.down.Store(true)
				a.disableRetries()
				a.cfg.EnableAccepted = router.Off
				a.failPermanently()
				b := a.start()

				began := time.Now()
				require.False(t, b.acked(b.push(withPayload(id, "a"))), "the broker has the only copy")
				require.LessOrEqual(t, int(h.calls.Load()), 2*int(time.Since(began).Seconds()))

				h.down.Store(false)
				advance(time.Minute)
				b.send(withPayload(id, "a"))
				require.Equal(t, []string{"a"}, h.commits.all())
				require.Zero(t, a.hookFailures())
			})
		})
	}
}

// discarding is a broker that dead-letters a nacked message.
type discarding struct{ *broker }

func (discarding) DeadLetters(int) bool { return true }

func TestB14_FailedHookDoesNotNackToADiscardingBroker(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		h := a.addHook()
		h.down.Store(true)
		a.cfg.Retry = router.Retry{Tries: 1}
		a.cfg.AcceptWarnings = []string{"dead_hook_skipped"}
		a.failPermanently()
		r := a.newRouter()
		b := newBroker(t)
		r.AddConsumerHandler("billing", "orders", discarding{b}, a.handler)

		a.run(r)
		require.True(t, a.log.Has("info", "OnDead may not run", "accepted=true", "the broker dead-letters"))

		b.send(msg("a"))
		h.down.Store(false)
		a.finish()
		require.Equal(t, []string{"a"}, h.commits.all())
	})
}
