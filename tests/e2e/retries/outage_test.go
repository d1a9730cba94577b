//go:build extended

package retries_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unreachable fails a handler's transaction during an outage. Failures can still be recorded, so a wrong verdict shows.
type unreachable struct {
	router.Inbox
	outage atomic.Bool
}

func (u *unreachable) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if u.outage.Load() {
		return inbox.InFlight, errors.New("connection refused")
	}
	return u.Inbox.TryBegin(ctx, key)
}

// beginOutage makes every failure that counts fatal, and starts an outage.
func (a *app) beginOutage() (end func()) {
	u := &unreachable{Inbox: a.cfg.Inbox}
	u.outage.Store(true)
	a.cfg.Inbox = u
	a.disableRetries()
	a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
		return uow.AfterCommit(ctx, a.effects.reserve("refund "+dead.MessageID))
	}

	return func() { u.outage.Store(false) }
}

// redeliver delivers a message in the background until it is acked, and counts its nacks.
func (b *broker) redeliver(m *message.Message, nacks *atomic.Int64) {
	go func() {
		for b.ctx.Err() == nil {
			delivered := b.push(m)
			select {
			case <-delivered.Acked():
				return
			case <-delivered.Nacked():
				nacks.Add(1)
			}
		}
	}()
}

func stockRetry() message.HandlerMiddleware {
	return wm.Retry{MaxRetries: 3, InitialInterval: 10 * time.Millisecond, MaxInterval: time.Second, Multiplier: 2}.Middleware
}

// eagerBreaker opens for a minute at the first failure.
func eagerBreaker() message.HandlerMiddleware {
	return wm.NewCircuitBreaker(gobreaker.Settings{ReadyToTrip: func(gobreaker.Counts) bool { return true }}).Middleware
}

func replacing(with error) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			if _, err := next(m); err != nil {
				return nil, with
			}
			return nil, nil
		}
	}
}

func TestA19_OutageSpendsNoAttemptWhateverTheMiddlewaresReturn(t *testing.T) {
	timeout := wm.Timeout(2 * time.Second)
	type list = []message.HandlerMiddleware

	for name, middlewares := range map[string]func() list{
		"Timeout, Retry":          func() list { return list{timeout, stockRetry()} },
		"breaker, Timeout":        func() list { return list{eagerBreaker(), timeout} },
		"Timeout, breaker":        func() list { return list{timeout, eagerBreaker()} },
		"Timeout, Retry, breaker": func() list { return list{timeout, stockRetry(), eagerBreaker()} },
		"breaker, Retry, Timeout": func() list { return list{eagerBreaker(), stockRetry(), timeout} },
		"permanent error":         func() list { return list{replacing(middleware.Permanent(errDown)), timeout} },
		"dropped error":           func() list { return list{replacing(nil), timeout} },
	} {
		for _, setup := range []string{"dead hook", "dead-letter topic", "counted before the start", "accepted", "chain"} {
			t.Run(name+"/"+setup, func(t *testing.T) {
				onFakeClock(t, func(t *testing.T, a *app) {
					end := a.beginOutage()
					topic := &recorder{}
					a.cfg.Retry.CountBeforeStart = setup == "counted before the start"

					if setup == "dead-letter topic" {
						a.cfg.DeadLetter = router.DeadLetter{Publisher: topic, Topic: "dead"}
						a.cfg.AcceptWarnings = []string{"dead_hook_skipped"}
					}

					var nacks atomic.Int64
					switch setup {
					case "chain":
						chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.cfg.Inbox, Application: middlewares(), DeadLetterTopic: "dead", DeadLetterPublisher: topic})
						require.NoError(t, err)
						a.startPlain("orders", "orders", chain...).redeliver(msg("m1"), &nacks)
					case "accepted":
						a.start(middlewares()...)
						a.accept(msg("m1"))
					default:
						a.start(middlewares()...).redeliver(msg("m1"), &nacks)
					}

					// A breaker's rejections could start to count 10 minutes after the failure that has opened it.
					length := time.Minute
					if strings.Contains(name, "breaker") {
						length = 10 * time.Minute
					}

					advance(length)
					end() // a breaker is still open
					advance(5 * time.Minute)

					assert.Equal(t, []string{"m1"}, a.finish())
					assert.Empty(t, topic.all())
					assert.Less(t, nacks.Load(), int64(400), "an open breaker must not cause a busy loop")
				})
			})
		}
	}
}

func TestA19_BreakerThatAnotherHandlersOutageHasOpened(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		end := a.beginOutage()
		r := a.newRouter()
		orders := newBroker(t)
		returns := newBroker(t)
		r.AddMiddleware(eagerBreaker(), wm.Timeout(2*time.Second))
		r.AddConsumerHandler("billing", "orders", orders, a.handler)
		r.AddConsumerHandler("stock", "returns", returns, a.handler)
		a.run(r)
		orders.redeliver(msg("m1"), new(atomic.Int64))
		advance(10 * time.Second)
		end()
		returns.redeliver(msg("m2"), new(atomic.Int64))

		advance(2 * time.Minute)
		assert.ElementsMatch(t, []string{"m1", "m2"}, a.finish())
	})
}

// After its first successful trial, a half-open breaker still rejects concurrent messages.
func TestA19_HalfOpenBreakerSpendsNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		end := a.beginOutage()
		commit := a.handler
		a.handler = func(m *message.Message) error {
			time.Sleep(time.Duration(len(m.UUID)) * 100 * time.Millisecond)
			return commit(m)
		}

		b := a.start(wm.NewCircuitBreaker(gobreaker.Settings{MaxRequests: 3}).Middleware, wm.Timeout(2*time.Second))
		var want []string
		for n := range 10 {
			want = append(want, strings.Repeat("m", n+1))
			b.redeliver(msg(want[n]), new(atomic.Int64))
			advance(100 * time.Millisecond)
		}

		advance(10 * time.Second)
		end()
		advance(5 * time.Minute)
		assert.ElementsMatch(t, want, a.finish())
	})
}

func TestB6_RejectionCountsAfterAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		rejection error
		wait      time.Duration
	}{
		"validation error": {rejection: errDown},
		"remote timeout":   {rejection: fmt.Errorf("authenticate: %w", context.DeadlineExceeded)},
		"open breaker":     {rejection: gobreaker.ErrOpenState, wait: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.sub.IdempotencyKey = nil // a rejected message whose key is empty runs no hook
				end := a.beginOutage()

				b := a.start(wm.Timeout(2*time.Second), before(func(m *message.Message) error {
					if m.UUID == "bad" {
						return test.rejection
					}
					return nil
				}))

				require.False(t, b.acked(b.push(msg("m1"))))
				end()
				b.redeliver(msg("bad"), new(atomic.Int64))
				advance(test.wait + 2*time.Second)
				assert.Equal(t, []string{"refund bad"}, a.finish())
			})
		})
	}
}

func TestA19_RequeuedPoisonMessageSurvivesADroppedError(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		end := a.beginOutage()
		a.start(replacing(nil), wm.Timeout(2*time.Second)).redeliver(msg("m1", wm.ReasonForPoisonedKey, "declined"), new(atomic.Int64))
		advance(time.Minute)
		end()
		advance(time.Minute)
		assert.Equal(t, []string{"m1"}, a.finish())
	})
}

func TestB6_HandlerThatExceedsATimeoutAroundRetryFails(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.beginOutage()()
		a.handler = func(m *message.Message) error { <-m.Context().Done(); return m.Context().Err() }
		a.start(wm.Timeout(2*time.Second), stockRetry()).send(msg("m1"))
		assert.Equal(t, []string{"refund m1"}, a.finish())
	})
}

func TestB6_TimeoutBeforeTheLastRetryDoesNotHideAFailure(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.beginOutage()()
		a.down.Store(true)
		slow := before(func(*message.Message) error { time.Sleep(900 * time.Millisecond); return nil })
		a.start(wm.Timeout(2*time.Second), stockRetry(), slow).send(msg("m1"))
		assert.Equal(t, []string{"refund m1"}, a.finish())
	})
}

func TestA20_FilteredPoisonQueueIgnoresAShutdown(t *testing.T) {
	for name, failure := range map[string]error{"canceled": context.Canceled, "wrapped": fmt.Errorf("call: %w", context.Canceled), "other error": errDown} {
		for _, retry := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/Retry=", retry), func(t *testing.T) {
				onFakeClock(t, func(t *testing.T, a *app) {
					topic := &recorder{}
					poison, err := wm.PoisonQueueWithFilter(topic, "poison", middleware.ShouldDeadLetter)
					require.NoError(t, err)

					a.handler = func(m *message.Message) error {
						if m.UUID == "slow" {
							<-m.Context().Done()
						}
						return failure
					}

					middlewares := []message.HandlerMiddleware{poison}
					if retry {
						middlewares = append(middlewares, stockRetry())
					}

					b := a.start(middlewares...)
					b.send(msg("failing"))
					slow := b.push(msg("slow"))
					advance(time.Second)

					a.stop()
					assert.False(t, b.acked(slow))
					assert.Equal(t, []string{"failing"}, topic.all())
				})
			})
		}
	}
}
