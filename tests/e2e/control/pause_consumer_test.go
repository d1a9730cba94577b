package control_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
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

func TestF1_PausedMessagesAreStoredAndKeepTheirOrder(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var billing, shipping pauseRuns
		orders := newPauseBroker(1)
		parcels := newPauseBroker(1)
		ids := pauseIDs(6)
		pauseBilling(t, s)
		orders.Send(ids[:4]...)

		r := startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", orders, billing.handle)
			r.AddConsumerHandler("shipping", "parcels", parcels, shipping.handle)
		})

		testutil.EventuallyEqual(t, "the acks", 4, orders.Acks)
		parcels.Send("parcel")
		shipping.await(t, 1)
		require.Empty(t, billing.list())

		require.NoError(t, r.Ready(t.Context()))

		pauseEnd(t, s)
		orders.Send(ids[4:]...)
		require.Equal(t, ids, billing.await(t, len(ids)))
		require.Zero(t, orders.Nacks())
		require.Zero(t, pauseStored(t, s).Dead)
	})
}

func TestF1_RedeliveryOfAProcessedMessageIsAcked(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		startPauseRouter(t, s, func(r *router.Router) { r.AddConsumerHandler("billing", "orders", broker, runs.handle) })
		broker.Send("a")
		runs.await(t, 1)
		pauseBilling(t, s)
		broker.Send("a")

		testutil.EventuallyEqual(t, "the acks", 2, broker.Acks)
		require.Zero(t, pauseStored(t, s))
	})
}

// The messages stay in the application's middleware until the pause is 5 s old.
func TestF1_DeliveryUnderWayDoesNotStartItsHandler(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"transactional":      {},
		"count before start": {Retry: router.Retry{CountBeforeStart: true}},
		"leased":             {Mode: router.Leased},
		"shared":             {Batch: 4},
		"batch handler":      {},
		"inbox off":          {EnableInbox: router.Off},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				var failures atomic.Int64
				broker := newPauseBroker(4)
				ids := pauseIDs(4)
				paused := make(chan struct{})

				record := func(msg *message.Message) error {
					assert.Equal(t, msg.UUID+"!", string(msg.Payload), "the middleware's change applies once")
					if name != "inbox off" && name != "batch handler" {
						pauseFirstAttempt(t, msg)
					}
					return runs.handle(msg)
				}

				r := startPauseRouter(t, s, func(r *router.Router) {
					r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
						return func(msg *message.Message) ([]*message.Message, error) {
							<-paused
							msg.Payload = append(msg.Payload, '!')

							produced, err := next(msg)
							if err == nil {
								assert.Contains(t, runs.list(), msg.UUID, "the middleware saw a false success")
							} else if assert.ErrorIs(t, err, inbox.ErrInterrupted) {
								failures.Add(1)
							}

							return produced, err
						}
					})

					if name != "batch handler" {
						r.AddConsumerHandler("billing", "orders", router.Configure(broker, cfg), record)
						return
					}

					r.AddBatchHandler("billing", "orders", broker, router.BatchConfig{MaxMessages: 4, Wait: time.Second},
						func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
							for _, msg := range batch {
								err = errors.Join(err, record(msg))
							}
							return nil, err
						})
				})

				broker.Send(ids...)
				time.Sleep(time.Second)
				pauseBilling(t, s)
				time.Sleep(5 * time.Second)
				close(paused)

				time.Sleep(time.Minute)
				require.Empty(t, runs.list())

				if name == "inbox off" {
					require.Zero(t, broker.Acks())
					require.Equal(t, 4*4, broker.Nacks(), "one nack per half ack deadline")
					require.Equal(t, 1, r.logged("paused_message_unacked"))
				} else {
					require.Equal(t, 4, broker.Acks())
					require.Zero(t, broker.Nacks())
				}

				pauseEnd(t, s)
				time.Sleep(5 * time.Second)
				require.ElementsMatch(t, ids, runs.list())
				require.EqualValues(t, len(ids), failures.Load())
				require.Zero(t, pauseStored(t, s))
				require.Empty(t, r.errorsExcept("inbox_off_for_broker", "paused_message_unacked"))
				require.Equal(t, []int{1, 1}, []int{r.logged("consumer_paused"), r.logged("consumer_pause_ended")})
			})
		})
	}
}

func pauseFirstAttempt(t *testing.T, msg *message.Message) {
	attempt, err := middleware.Attempt(msg.Context())
	assert.NoError(t, err)
	assert.Equal(t, 1, attempt, "the pause was counted as an attempt")
}

// The pause outdates the cache after the first check, so the handler's transaction reads the pauses.
// On SQLite, that transaction has the pool's only connection.
func TestF1_OutdatedPausesAreReadInTheTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing"})
					assert.NoError(t, err)
					return next(msg)
				}
			})
			r.AddConsumerHandler("billing", "orders", broker, runs.handle)
		})

		broker.Send("a", "b")
		testutil.EventuallyEqual(t, "the acks", 2, broker.Acks)
		require.NotContains(t, runs.list(), "b")
		require.EqualValues(t, 2-len(runs.list()), pauseStored(t, s).Waiting) // a is handled unless the machine stalls
	})
}

func TestF1_PauseStopsImmediateRetries(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(2)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddMiddleware(pauseOnError(func(_ *message.Message, err error) error {
				pauseBilling(t, s)
				return err
			}))
			r.AddConsumerHandler("billing", "orders", broker, func(msg *message.Message) error {
				_ = runs.handle(msg)
				if len(runs.list()) > 1 {
					pauseFirstAttempt(t, msg)
					return nil
				}
				return errors.New("the payment service is down")
			})
		})

		broker.Send("a")
		time.Sleep(time.Minute)
		require.Len(t, runs.list(), 1)

		pauseEnd(t, s)
		runs.await(t, 2)
		require.Zero(t, pauseStored(t, s).Dead)
	})
}

func TestF1_ClaimedMessagesAreReleasedInOrder(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		ids := pauseIDs(5)
		for _, id := range ids {
			_, err := s.inbox.(inboxstore.Acceptor).AcceptOwn(t.Context(), inboxstore.Envelope{
				Consumer: "billing", Message: message.NewMessage(id, nil), OrderingKey: "customer",
			})
			require.NoError(t, err)
		}

		var runs pauseRuns
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", newPauseBroker(2), func(msg *message.Message) (err error) {
				pauseFirstAttempt(t, msg)
				if msg.UUID == "1" {
					_, err = s.inbox.Pause(msg.Context(), inbox.Pause{Name: "billing"})
				}
				return errors.Join(err, runs.handle(msg))
			})
		})

		runs.await(t, 2)
		testutil.EventuallyEqual(t, "the release", inboxstore.Stored{Accepted: 3}, func() inboxstore.Stored {
			return pauseStored(t, s)
		})
		require.Equal(t, ids[:2], runs.list())

		pauseEnd(t, s)
		require.Equal(t, ids, runs.await(t, len(ids)))
	})
}

// unrelatedPause keeps a router's poll for pauses running. On a private database, it stops while nothing is paused.
var unrelatedPause = inbox.Pause{Name: "archive"}

// pauseRemote is a store whose pauses another process changes.
type pauseRemote struct {
	*inboxstore.Store
	paused, broken atomic.Bool
	queries        atomic.Int64
}

func (p *pauseRemote) Pauses(context.Context) (list []inbox.Pause, _ error) {
	p.queries.Add(1)
	if p.broken.Load() {
		return nil, errors.New("connection refused")
	}

	list = append(list, unrelatedPause)
	if p.paused.Load() {
		list = append(list, inbox.Pause{Name: "billing"})
	}
	return list, nil
}

func TestF1_PauseNeedsNoQueryPerMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		remote := &pauseRemote{Store: s.inbox.(*inboxstore.Store)}
		s.inbox = remote

		var runs pauseRuns
		broker := newPauseBroker(4)
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", broker, runs.handle)
			r.AddConsumerHandler("shipping", "parcels", newPauseBroker(1), runs.handle)
		})

		for _, id := range pauseIDs(110) {
			broker.Send(id)
			time.Sleep(100 * time.Millisecond)
		}

		require.Len(t, runs.list(), 110)
		require.EqualValues(t, 6, remote.queries.Load(), "one at startup, and one per 2 s")
	})
}

func TestF1_NoHandlerStartsWhilePausesCannotBeRead(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		remote := &pauseRemote{Store: s.inbox.(*inboxstore.Store)}
		s.inbox = remote
		var runs pauseRuns
		broker := newPauseBroker(2)
		startPauseRouter(t, s, func(r *router.Router) { r.AddConsumerHandler("billing", "orders", broker, runs.handle) })
		remote.broken.Store(true)
		remote.paused.Store(true)
		time.Sleep(5 * time.Second)
		broker.Send("a")
		time.Sleep(time.Minute)
		remote.broken.Store(false)

		time.Sleep(time.Minute)
		require.Empty(t, runs.list())
		require.Equal(t, 1, broker.Acks())

		remote.paused.Store(false)
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{"a"}, runs.list())
	})
}

func TestF1_ShutdownDoesNotWaitForAHeldMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		pauseBilling(t, s)
		r := startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", router.Configure(broker, router.SubscriberConfig{EnableInbox: router.Off}), runs.handle)
		})
		broker.Send("a")
		time.Sleep(time.Second)
		began := time.Now()

		r.stop()
		require.Less(t, time.Since(began), time.Second, "on the fake clock")
		require.Empty(t, runs.list())
		require.Zero(t, broker.Acks())
	})
}

// startPauseChain runs a handler of consumer "billing" on a plain Watermill router.
func startPauseChain(t *testing.T, s stores, subscriber message.Subscriber, topic string, policy middleware.RetryPolicy, handle message.NoPublishHandlerFunc) {
	chain, err := middleware.Chain(middleware.ChainConfig{Inbox: s.inbox, Policy: policy})
	require.NoError(t, err)
	r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	require.NoError(t, err)

	r.AddMiddleware(chain...)
	r.AddNoPublisherHandler("billing", topic, subscriber, handle)

	ctx, cancel := context.WithCancel(context.Background())
	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)
	t.Cleanup(func() {
		cancel()
		assert.NoError(t, running.Wait())
	})
}

func TestF1_ChainObeysAPause(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		remote := &pauseRemote{Store: s.inbox.(*inboxstore.Store)}
		s.inbox = remote
		var runs pauseRuns
		broker := newPauseBroker(1)
		startPauseChain(t, s, broker, "orders", middleware.RetryPolicy{MaxAttempts: 1}, runs.handle)
		broker.Send("a")
		runs.await(t, 1)
		remote.paused.Store(true)
		time.Sleep(5 * time.Second)
		broker.Send("b", "c")

		time.Sleep(time.Minute)
		require.Equal(t, []string{"a"}, runs.list())

		remote.paused.Store(false)
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{"a", "b", "c"}, runs.list())
	})
}

func TestF1_RoutertestDeliversAfterTheResume(t *testing.T) {
	for _, enable := range []router.Switch{router.On, router.Off} {
		var runs pauseRuns
		h := routertest.New(t)
		h.Router.AddConsumerHandler("billing", "orders", router.Configure(h.Subscriber, router.SubscriberConfig{EnableInbox: enable}), runs.handle)
		_, err := h.Inbox.Pause(t.Context(), inbox.Pause{Name: "billing"})
		require.NoError(t, err)
		require.NoError(t, h.Deliver("orders", message.NewMessage("a", nil), message.NewMessage("b", nil)))

		require.NoError(t, h.Advance(time.Hour))
		require.Empty(t, runs.list())

		_, err = h.Inbox.Resume(t.Context(), "billing")
		require.NoError(t, err)
		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"a", "b"}, runs.list())
	}
}
