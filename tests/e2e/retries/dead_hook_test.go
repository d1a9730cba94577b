//go:build extended

package retries_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func (a *app) failPermanently() {
	a.handler = func(*message.Message) error { return middleware.Permanent(errDown) }
}

func TestB14_HookPublishesThroughTheOutbox(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		outbox := outboxstore.New(a.store.UnitOfWork())
		var published recorder
		var calls atomic.Int32
		a.cfg.Outbox = outbox
		a.cfg.Publisher = &published
		a.sub.Mode = router.Leased
		a.cfg.Retry.Pauses = []time.Duration{time.Millisecond}
		a.cfg.OnDead = func(context.Context, inbox.Dead) error { return errors.New("the subscriber's hook replaces this one") }

		a.sub.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			attempt, err := middleware.Attempt(ctx)
			assert.NoError(t, err)

			assert.Equal(t, inbox.Dead{
				Consumer: "billing", MessageID: "a", IdempotencyKey: "k1", Topic: "orders", Payload: []byte("a"),
				Metadata: map[string]string{"key": "k1"}, Error: errDown.Error(), Attempts: int(calls.Add(1)),
			}, dead)

			assert.Equal(t, dead.Attempts, attempt)
			assert.Equal(t, "billing", message.HandlerNameFromCtx(ctx))

			dead.Payload[0] = 'x'
			dead.Metadata["key"] = "changed"

			err = outbox.Publisher().Publish("refunds", message.NewMessageWithContext(ctx, watermill.NewUUID(), []byte("refund")))
			if attempt == 1 {
				return errors.Join(err, errRefund)
			}

			return err
		}

		a.failPermanently()
		a.start().send(keyed("a"))
		a.await("the refund", func() bool { return len(published.all()) > 0 })
		a.finish()
		require.Equal(t, []string{"refund"}, published.all())
		require.Equal(t, "k1", a.dead()[0].Envelope.Message.Metadata["key"])
		require.True(t, a.log.Has("info", "handler_plan", "on_dead=true"), a.log)
		require.True(t, a.log.Has("error", "message_dead_permanent_error", "check its compensation"), a.log)
	})
}

func TestB14_HookCommitsOnce(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.failPermanently()
		first := a.start()
		second := a.start()
		racing := []*message.Message{first.push(keyed("a")), second.push(keyed("a"))}
		first.acked(racing[0])
		second.acked(racing[1])
		first.send(keyed("a"), keyed("same key"))
		a.accept(msg("accepted"))
		a.drain()

		// The records of the hook outlive Retention.Processed while their messages are dead.
		a.tick()
		_, err := a.store.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, 100)
		require.NoError(t, err)
		require.Equal(t, 2, a.replay())

		a.finish()
		require.Len(t, a.dead(), 2)
		require.Equal(t, []string{"a", "accepted"}, h.commits.all())

		states := func(l inbox.Lookup) (all []inbox.State) {
			found, err := a.store.Find(t.Context(), l)
			require.NoError(t, err)
			for _, f := range found {
				all = append(all, f.State)
			}
			return all
		}

		record := inbox.Lookup{Consumer: "(dead hook)/billing", MessageID: "a"}
		require.Equal(t, []inbox.State{inbox.StateDead}, states(inbox.Lookup{MessageID: "a"}))
		require.Equal(t, []inbox.State{inbox.StateDead}, states(inbox.Lookup{IdempotencyKey: "k1"}))
		require.Equal(t, []inbox.State{inbox.StateHandled}, states(record))

		a.tick()
		for range 2 { // the first purge deletes the dead messages
			_, err = a.store.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond, Dead: time.Microsecond}, 100)
			require.NoError(t, err)
		}

		require.Empty(t, states(record))
	})
}

func TestB14_HookCommitsOnceForLongAndFormerNames(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.failPermanently()
		a.start().send(msg("a"))
		a.stop()
		a.tick()
		a.addService("shop")
		a.start().send(msg("a"), msg("b"))

		for _, last := range []string{"1", "2"} {
			a.sub.Consumer = strings.Repeat("n", inbox.MaxID-1) + last
			a.start().send(msg(last), msg(last), msg("c"))
		}

		require.Equal(t, strings.Fields("a b 1 c 2 c"), h.commits.all())
	})
}

func TestB14_HookSkipsAKeyProcessedUnderTheFormerName(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.disableRetries()
		a.start().send(keyed("a"))
		a.stop()
		a.tick()
		a.addService("shop")
		a.fail(a.start(before(a.failIfDown)), keyed("duplicate"), msg("new", "key", "k2"))
		require.Equal(t, []string{"new"}, h.commits.all())
	})
}

func TestB14_HookSkipsAProcessedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.disableRetries()
		a.cfg.Retry.CountBeforeStart = true
		b := a.start()
		b.send(msg("a"))
		_, err := inboxtest.Protocol(a.store).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: "a"})
		require.NoError(t, err)

		b.send(msg("a")) // exceeds MaxAttempts, so the router tries to mark it as dead
		require.Empty(t, a.dead())
		require.Zero(t, h.calls.Load())
	})
}

func swallow(next message.HandlerFunc) message.HandlerFunc {
	return func(m *message.Message) ([]*message.Message, error) {
		_, _ = next(m)
		return nil, nil
	}
}

// On each path, the hook fails at first. The message must be retrying until the hook succeeds.
func TestB14_HookRunsOnEveryPath(t *testing.T) {
	for name, kill := range map[string]func(*app){
		"permanent error": func(a *app) { a.failPermanently(); a.start().send(msg("a")) },
		"attempts":        func(a *app) { a.start().send(msg("a")); a.retry() },
		"accepted":        func(a *app) { a.failPermanently(); a.start(); a.accept(msg("a")) },
		"invalid key":     func(a *app) { a.start().send(msg("a", "key", "\x00")) },
		"invalid ID":      func(a *app) { a.down.Store(false); a.start().send(withPayload("\x00", "a")) },
		"no ID":           func(a *app) { a.down.Store(false); a.start().send(withPayload("", "a")) },
		"unreadable": func(a *app) {
			a.down.Store(false)
			b := a.start()
			m := msg("a")
			m.SetContext(delivery.WithBrokerInfo(b.ctx, delivery.BrokerInfo{Unreadable: &delivery.Unreadable{Err: errors.New("unknown encoding")}}))
			b.out <- m
			require.True(a.t, b.acked(m))
		},
		"chain": func(a *app) {
			chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Policy: aside, OnDead: a.cfg.OnDead})
			require.NoError(a.t, err)
			a.failPermanently()
			a.startPlain("orders", "orders", chain...).send(msg("a"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				h := a.addHook()
				h.down.Store(true)
				a.down.Store(true)
				kill(a)

				a.await("the failure of the hook", func() bool { return a.hookFailures() == 1 && a.stored() == inboxstore.Stored{Waiting: 1} })
				require.Empty(t, h.commits.all())

				h.down.Store(false)
				a.retry()
				require.Empty(t, a.finish(), "the handler must not succeed")
				require.Len(t, a.dead(), 1)
				require.NotContains(t, a.dead()[0].LastError, errRefund.Error())
				require.Equal(t, []string{"a"}, h.commits.all())
				require.Zero(t, a.hookFailures())
			})
		})
	}
}

func TestB14_HookRunsOnlyIfTheOuterMiddlewareIsAPoisonQueue(t *testing.T) {
	poison, err := wm.PoisonQueue(&recorder{}, "poison")
	require.NoError(t, err)

	for name, c := range map[string]struct {
		outer message.HandlerMiddleware
		hooks []string
	}{
		"poison queue":  {outer: poison, hooks: []string{"a"}},
		"ignored error": {outer: swallow},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				h := &hook{}
				chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: noBackoff, OnDead: h.run})
				require.NoError(t, err)
				a.down.Store(true)
				a.startPlain("orders", "orders", append([]message.HandlerMiddleware{c.outer}, chain...)...)
				a.accept(msg("a"))

				a.finish()
				require.Len(t, a.dead(), 1)
				require.ElementsMatch(t, c.hooks, h.commits.all())
			})
		})
	}
}

// The attempts stage marks a permanent failure as dead, and the inbox subscriber a message that a poison queue has acked.
func TestB14_DeadMessageExplainsAnEarlierAttemptsSuccess(t *testing.T) {
	poison, err := wm.PoisonQueue(&recorder{}, "poison")
	require.NoError(t, err)

	for name, cause := range map[string]error{"permanent error": middleware.Permanent(errDown), "poison queue": errDown} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				require.NoError(t, storeapi.InboxOf(a.store).StoreSuccess(t.Context(), inbox.Key{Consumer: "billing", MessageID: "a"}))

				h := &hook{}
				chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: noBackoff, OnDead: h.run})
				require.NoError(t, err)
				a.handler = func(*message.Message) error { return cause }
				a.startPlain("orders", "orders", append([]message.HandlerMiddleware{poison}, chain...)...)

				a.accept(msg("a"))
				a.finish()

				require.Len(t, a.dead(), 1)
				require.Contains(t, a.dead()[0].LastError, "the dead hook did not run, because "+string(delivery.DoubtSucceeded))
				require.Zero(t, h.calls.Load())
			})
		})
	}
}

// noBackoff is the policy of a chain that has a dead hook, but retries without a delay.
var noBackoff = middleware.RetryPolicy{Pauses: []time.Duration{}}

func TestB14_StartupWarnsOfASkippedHook(t *testing.T) {
	for reason, configure := range map[string]func(*app){
		"":             func(a *app) { a.cfg.Inbox = struct{ router.Inbox }{a.store} },
		"has no inbox": func(a *app) { a.sub = router.SubscriberConfig{EnableInbox: router.Off} },
	} {
		onFakeClock(t, func(t *testing.T, a *app) {
			a.addHook()
			a.disableRetries()
			configure(a)
			a.start()

			require.Equal(t, reason != "", a.log.Has("error", "OnDead may not run for this handler", reason), reason)
		})
	}
}

func TestB14_MessageIsNotDeadBeforeTheHookCommits(t *testing.T) {
	for _, accepted := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T, a *app) {
			deadInHook := make(chan int, 1)
			a.cfg.OnDead = func(context.Context, inbox.Dead) error {
				deadInHook <- len(a.dead())
				return nil
			}
			a.failPermanently()

			if replica := a.start(); accepted {
				a.accept(msg("a"))
			} else {
				replica.send(msg("a"))
			}

			require.Zero(t, <-deadInHook)
			testutil.EventuallyEqual(t, "a dead message", 1, func() int { return len(a.dead()) }, beforeDeadline)
		})
	}
}
