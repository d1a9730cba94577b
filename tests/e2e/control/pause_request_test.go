//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

var (
	errTooManyRequests = errors.New("the provider answered 429")
	errPauseHalfAnHour = middleware.PauseFor(30*time.Minute, errTooManyRequests)
)

// limitedProvider returns a handler that records every call, and returns errs from its first calls.
func limitedProvider(runs *pauseRuns, errs ...error) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		_ = runs.handle(msg)
		if call := len(runs.list()); call <= len(errs) {
			return errs[call-1]
		}
		return nil
	}
}

// billingHarness runs handle as the handler "billing" of the topic "orders".
func billingHarness(t *testing.T, cfg router.Config, settings router.SubscriberConfig, handle message.NoPublishHandlerFunc) *routertest.Harness {
	h := routertest.New(t, cfg)
	h.Router.AddConsumerHandler("billing", "orders", router.Configure(h.Subscriber, settings), handle)
	return h
}

func deliverOrder(h *routertest.Harness, id string) error {
	return h.Deliver("orders", message.NewMessage(id, nil))
}

func TestF1_PauseForStopsCallsUntilItsEnd(t *testing.T) {
	for name, settings := range map[string]router.SubscriberConfig{
		"transactional": {},
		"leased":        {Mode: router.Leased},
		"shared":        {Batch: 4},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				provider := limitedProvider(&runs, fmt.Errorf("charge: %w", errPauseHalfAnHour))
				h := billingHarness(t, router.Config{Inbox: s.inbox, Service: "shop"}, settings, func(msg *message.Message) error {
					if msg.UUID == "waiting" {
						attempt, err := middleware.Attempt(msg.Context())
						assert.NoError(t, err)
						assert.Equal(t, 1, attempt)
					}
					return provider(msg)
				})

				require.ErrorIs(t, deliverOrder(h, "rejected"), errTooManyRequests)
				require.Equal(t, "shop/billing", onlyPause(t, s.inbox).Name)

				require.NoError(t, deliverOrder(h, "waiting"))
				require.NoError(t, h.Advance(25*time.Minute))
				require.Equal(t, []string{"rejected"}, runs.list())

				require.NoError(t, h.Advance(5*time.Minute))
				require.ElementsMatch(t, []string{"rejected", "rejected", "waiting"}, runs.list())
			})
		})
	}
}

func TestF1_ResumeReleasesTheMessageOfPauseFor(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		h := billingHarness(t, router.Config{Inbox: s.inbox}, router.SubscriberConfig{}, limitedProvider(&runs, errPauseHalfAnHour))
		require.Error(t, deliverOrder(h, "a"))

		pauseEnd(t, s)
		require.NoError(t, h.Advance(10*time.Second))

		require.Equal(t, []string{"a", "a"}, runs.list())
	})
}

func TestF1_PauseForLeavesALongerPause(t *testing.T) {
	for name, length := range map[string]time.Duration{"timed": 3 * time.Hour, "without an end": 0} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				leased := router.SubscriberConfig{Mode: router.Leased}
				h := billingHarness(t, router.Config{Inbox: s.inbox}, leased, func(msg *message.Message) error {
					_ = runs.handle(msg)
					assert.True(t, pauseFor(t, s.inbox, length, "incident"))
					return errPauseHalfAnHour
				})

				require.Error(t, deliverOrder(h, "a"))
				require.NoError(t, h.Advance(2*time.Hour))

				require.Len(t, runs.list(), 1)
				require.Equal(t, "incident", onlyPause(t, s.inbox).Reason)
			})
		})
	}
}

// unpausableInbox fails to store pauses, with an error that would not count as an attempt.
type unpausableInbox struct{ *inboxstore.Store }

func (unpausableInbox) Pause(context.Context, inbox.Pause) (bool, error) {
	return false, inbox.ErrStore
}

func TestF1_FailedPauseDelaysOnlyItsMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		cfg := router.Config{Inbox: unpausableInbox{s.inbox.(*inboxstore.Store)}}
		h := billingHarness(t, cfg, router.SubscriberConfig{}, limitedProvider(&runs, errPauseHalfAnHour))

		err := deliverOrder(h, "rejected")
		require.ErrorIs(t, err, errTooManyRequests)
		require.ErrorContains(t, err, "the consumer was not paused")

		require.NoError(t, deliverOrder(h, "other"))
		require.NoError(t, h.Advance(25*time.Minute))
		require.Equal(t, []string{"rejected", "other"}, runs.list())

		require.NoError(t, h.Advance(15*time.Minute))
		require.Equal(t, []string{"rejected", "other", "rejected"}, runs.list())
	})
}

func TestF1_PauseForCountsAttemptsLikeRetryIn(t *testing.T) {
	for name, test := range map[string]struct {
		retry              router.Retry
		wantRuns, wantDead int
	}{
		"MaxAttempts":  {retry: router.Retry{MaxAttempts: 2}, wantRuns: 2, wantDead: 1},
		"grace period": {retry: router.Retry{Pauses: []time.Duration{10 * time.Minute}}, wantRuns: 4},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				provider := limitedProvider(&runs, errPauseHalfAnHour, errPauseHalfAnHour, errPauseHalfAnHour)
				h := billingHarness(t, router.Config{Inbox: s.inbox, Retry: test.retry}, router.SubscriberConfig{}, provider)

				require.Error(t, deliverOrder(h, "a"))
				_ = h.Advance(2 * time.Hour) // reports the rejections

				require.Len(t, runs.list(), test.wantRuns)
				require.Len(t, h.Dead(), test.wantDead)
			})
		})
	}
}

// The handlers' transactions can take every connection, so the pause must not need one while they are open.
func TestF1_PauseForStoresABrokersMessagesOnAFullPool(t *testing.T) {
	type addFunc func(*router.Router, message.Subscriber, message.NoPublishHandlerFunc)
	handlerWith := func(settings router.SubscriberConfig) addFunc {
		return func(r *router.Router, broker message.Subscriber, handle message.NoPublishHandlerFunc) {
			r.AddConsumerHandler("billing", "orders", router.Configure(broker, settings), handle)
		}
	}
	batchHandler := func(r *router.Router, broker message.Subscriber, handle message.NoPublishHandlerFunc) {
		r.AddBatchHandler("billing", "orders", broker, router.BatchConfig{MaxMessages: 4}, func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
			for _, msg := range batch {
				if err := handle(msg); err != nil {
					return nil, err
				}
			}
			return nil, nil
		})
	}

	for name, add := range map[string]addFunc{
		"transactional": handlerWith(router.SubscriberConfig{}),
		"shared":        handlerWith(router.SubscriberConfig{Batch: 4}),
		"batch":         batchHandler,
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				connections := s.db.Stats().MaxOpenConnections
				t.Cleanup(func() { s.db.SetMaxOpenConns(connections) })
				s.db.SetMaxOpenConns(min(connections, 2))

				var runs pauseRuns
				var recovered atomic.Bool
				provider := func(msg *message.Message) error {
					if !recovered.Load() {
						return errPauseHalfAnHour
					}
					return runs.handle(msg)
				}

				ids := pauseIDs(8)
				broker := newPauseBroker(len(ids))
				broker.Send(ids...)
				cfg := router.Config{Inbox: s.inbox, Accepted: inboxstore.SubscriberConfig{Poll: 100 * time.Millisecond}}
				startPauseRouterWith(t, cfg, func(r *router.Router) { add(r, broker, provider) })

				testutil.EventuallyEqual(t, "the acks", len(ids), broker.Acks)
				require.False(t, onlyPause(t, s.inbox).Until.IsZero())

				recovered.Store(true)
				pauseElapse(t, s, time.Hour)
				pauseEnd(t, s)
				require.ElementsMatch(t, ids, runs.await(t, len(ids)))
			})
		})
	}
}

func TestF1_PauseForPassesMiddlewares(t *testing.T) {
	for name, test := range map[string]struct {
		handlerErr    error
		middlewareErr error
	}{
		"a middleware makes the request":  {handlerErr: errTooManyRequests, middlewareErr: errPauseHalfAnHour},
		"a middleware replaces the error": {handlerErr: errPauseHalfAnHour, middlewareErr: errTooManyRequests},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				broker := newPauseBroker(1)
				startPauseRouter(t, s, func(r *router.Router) {
					r.AddMiddleware(pauseOnError(func(*message.Message, error) error { return test.middlewareErr }))
					r.AddConsumerHandler("billing", "orders", broker, limitedProvider(&runs, test.handlerErr))
				})

				requireHalfAnHourOfPause(t, broker, &runs)
			})
		})
	}
}

func TestF1_PauseForPausesAChain(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		startPauseChain(t, s, broker, "orders", middleware.RetryPolicy{}, limitedProvider(&runs, errPauseHalfAnHour))

		requireHalfAnHourOfPause(t, broker, &runs)
	})
}

// requireHalfAnHourOfPause sends two messages, of which the first must pause the consumer. It needs a simulated clock.
func requireHalfAnHourOfPause(t *testing.T, broker *pauseBroker, runs *pauseRuns) {
	broker.Send("a", "b")

	time.Sleep(29 * time.Minute)
	require.Equal(t, []string{"a"}, runs.list())

	time.Sleep(2 * time.Minute)
	require.Equal(t, []string{"a", "a", "b"}, runs.list())
}

func TestF1_RetryInPausesNothing(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(2)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", broker, limitedProvider(&runs, middleware.RetryIn(time.Hour, errTooManyRequests)))
		})

		broker.Send("a")
		time.Sleep(time.Minute)
		broker.Send("b")
		time.Sleep(time.Minute)

		require.Equal(t, []string{"a", "b"}, runs.list())
		require.Empty(t, pausedNames(t, s.inbox))
	})
}
