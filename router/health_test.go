package router_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var errBrokerDown = errors.New("dial amqp://user:secret@broker.test: connection refused")

// pingedBroker is a publisher and subscriber whose Ping calls the function that was last set.
type pingedBroker struct {
	*gochannel.GoChannel
	ping  atomic.Pointer[func() error]
	pings atomic.Int64
}

func newPingedBroker() *pingedBroker {
	b := &pingedBroker{GoChannel: gochannel.NewGoChannel(gochannel.Config{}, nil)}
	b.fail(nil)
	return b
}

func (b *pingedBroker) onPing(f func() error) { b.ping.Store(&f) }
func (b *pingedBroker) fail(err error)        { b.onPing(func() error { return err }) }

func (b *pingedBroker) Ping(context.Context) error {
	b.pings.Add(1)
	return (*b.ping.Load())()
}

// connectedSubscriber has the method of watermill-amqp's subscriber, but no Ping.
type connectedSubscriber struct {
	message.Subscriber
	connected func() bool
}

func (s connectedSubscriber) IsConnected() bool { return s.connected() }

// appendToOutbox enqueues n messages.
func appendToOutbox(t *testing.T, b *bench, n int) {
	for i := range n {
		_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{
			Topic:   "out",
			Message: message.NewMessage(fmt.Sprint("m", i), nil),
		})
		require.NoError(t, err)
	}
}

func TestA25_HealthFromStartupToShutdown(t *testing.T) {
	for _, how := range []string{"Close", "cancel"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				gate := make(chan struct{})
				finish := make(chan struct{})
				gated := fake.BeforeSubscribe(b.broker, func(context.Context) { <-gate })
				b.AddConsumerHandler("billing", "orders", gated, func(*message.Message) error {
					<-finish
					return nil
				})

				notReady := func(cause string) {
					t.Helper()
					synctest.Wait()
					require.NoError(t, b.Live())

					require.ErrorContains(t, b.Ready(t.Context()), cause)
				}

				notReady("has not started")

				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				result := make(chan error, 1)
				go func() { result <- b.Run(ctx) }()
				notReady("has not started")

				close(gate)
				testutil.AwaitRunning(t, b, result)
				require.NoError(t, b.Ready(t.Context()))

				b.publish(t, "orders", "1")
				synctest.Wait()

				if how == "Close" {
					go b.Close()
				} else {
					cancel()
				}

				notReady("shutting down")
				close(finish)
				require.NoError(t, <-result)

				require.ErrorContains(t, b.Live(), "has stopped")
				require.ErrorContains(t, b.Ready(t.Context()), "has stopped")
				require.Equal(t, 1, b.log.Count("info", "Router is not ready because of shutdown"))
				require.False(t, b.log.Has("info", "WARNING: the router is not ready"), b.log)
			})
		})
	}
}

func TestA25_EndedSubscriptionFailsLiveness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		ending := newPingedBroker()
		stopping := newPingedBroker()
		b.AddConsumerHandler("audit", "orders", b.subscriber(), doNothing)
		b.Router.Router.AddNoPublisherHandler("billing", "orders", ending, doNothing)
		shipping := b.AddConsumerHandler("shipping", "orders", stopping, doNothing)

		testutil.Run(t, b)

		shipping.Stop()
		testutil.Receive(t, "the handler to stop", shipping.Stopped())
		stopping.fail(errBrokerDown)
		require.NoError(t, b.Ready(t.Context()), "a stopped handler is neither a failure nor checked")

		require.NoError(t, ending.Close())
		synctest.Wait()
		require.EqualError(t, b.Live(), `router: a subscription has ended: handler "billing"`)
		require.Equal(t, b.Live(), b.Ready(t.Context()))

		// Only a new handler with the same name clears the failure.
		b.AddConsumerHandler("shipping", "orders", b.subscriber(), doNothing)
		require.NoError(t, b.RunHandlers(t.Context()))

		require.Error(t, b.Live(), "another handler does not clear the failure")
		b.AddConsumerHandler("billing", "orders", b.subscriber(), doNothing)
		require.NoError(t, b.RunHandlers(t.Context()))
		require.NoError(t, b.Ready(t.Context()))
	})
}

func TestA25_FailedWorkerFailsLiveness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *router.Config) {
			c.Publisher = fake.PublisherFunc(func(string, ...*message.Message) error { panic("broken publisher") })
		})
		go func() { assert.Panics(t, func() { _ = b.Run(t.Context()) }) }()
		testutil.AwaitRunning(t, b, nil)

		appendToOutbox(t, b, 1)
		time.Sleep(time.Minute)
		require.ErrorContains(t, b.Live(), "a background worker has failed: forwarder: broken publisher")
	})
}

func TestA25_BrokerOutageFailsReadinessOnly(t *testing.T) {
	type wrappedPublisher struct{ message.Publisher }
	type orderPlaced struct{}

	consume := func(wrap func(*pingedBroker) message.Subscriber) func(*testing.T, *pingedBroker) *bench {
		return func(t *testing.T, broker *pingedBroker) *bench {
			b := newBench(t)
			b.AddConsumerHandler("billing", "orders", wrap(broker), doNothing)
			return b
		}
	}

	withCQRS := func(t *testing.T, broker *pingedBroker) *bench {
		b := newBench(t)
		processor, err := cqrs.NewEventProcessorWithConfig(b.Router.Router, cqrs.EventProcessorConfig{
			GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) {
				return "orders", nil
			},
			SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
				return broker, nil
			},
			Marshaler: cqrs.JSONMarshaler{},
		})
		require.NoError(t, err)

		handler := cqrs.NewEventHandler("billing", func(context.Context, *orderPlaced) error { return nil })
		require.NoError(t, processor.AddHandlers(handler))
		return b
	}

	configure := func(change func(*router.Config, *pingedBroker)) func(*testing.T, *pingedBroker) *bench {
		return func(t *testing.T, broker *pingedBroker) *bench {
			return newBench(t, func(c *router.Config) { change(c, broker) })
		}
	}

	for name, test := range map[string]struct {
		setup func(*testing.T, *pingedBroker) *bench
		names string // the component in the error of Ready
	}{
		"subscriber": {
			setup: consume(func(b *pingedBroker) message.Subscriber { return b }),
			names: `handler "billing"`,
		},
		"wrapped subscriber": {
			setup: consume(func(b *pingedBroker) message.Subscriber {
				return router.Parallel(router.Configure(wrapped{b}, router.SubscriberConfig{}), 2)
			}),
			names: `handler "billing"`,
		},
		"IsConnected": {
			setup: consume(func(b *pingedBroker) message.Subscriber {
				connected := func() bool { return b.Ping(context.Background()) == nil }
				return connectedSubscriber{Subscriber: b.GoChannel, connected: connected}
			}),
			names: `handler "billing"`,
		},
		"cqrs": {setup: withCQRS, names: `handler "billing"`},
		"wrapped publisher": {
			setup: configure(func(c *router.Config, b *pingedBroker) { c.Publisher = wrappedPublisher{b} }),
			names: "Config.Publisher",
		},
		"route": {
			setup: configure(func(c *router.Config, b *pingedBroker) {
				c.Routes = []router.Route{routeTo(b, "audit")}
			}),
			names: `route "audit"`,
		},
		"dead-letter publisher": {
			setup: configure(func(c *router.Config, b *pingedBroker) {
				c.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: b}
			}),
			names: "DeadLetter.Publisher",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				broker := newPingedBroker()
				b := test.setup(t, broker)

				testutil.Run(t, b)
				require.NoError(t, b.Ready(t.Context()))

				broker.fail(errBrokerDown)
				for range 3 {
					require.ErrorContains(t, b.Ready(t.Context()), test.names)
				}

				require.NoError(t, b.Live())

				broker.fail(nil)
				for range 3 {
					require.NoError(t, b.Ready(t.Context()))
				}

				require.Equal(t, 1,
					b.log.Count("info", "WARNING: the router is not ready", "a broker is unavailable"), b.log)
				require.Equal(t, 2, b.log.Count("info", "Router is ready"), b.log)
			})
		})
	}
}

func TestA25_PingThatHangsOrPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := newPingedBroker()
		release := make(chan struct{})
		defer close(release)

		b := newBench(t, func(c *router.Config) { c.Publisher = broker })
		b.AddConsumerHandler("billing", "orders", broker, doNothing)
		b.AddConsumerHandler("shipping", "orders", broker, doNothing)

		testutil.Run(t, b)

		broker.onPing(func() error { panic("broken ping") })
		require.ErrorContains(t, b.Ready(t.Context()), "broken ping")
		require.EqualValues(t, 1, broker.pings.Swap(0), "a shared broker is pinged once")

		broker.onPing(func() error {
			<-release
			return nil
		})
		canceled, cancel := context.WithCancel(t.Context())
		cancel()

		require.ErrorIs(t, b.Ready(canceled), context.Canceled)

		var probes sync.WaitGroup
		for range 20 {
			probes.Go(func() {
				for range 25 {
					began := time.Now()
					assert.ErrorIs(t, b.Ready(t.Context()), context.DeadlineExceeded)
					assert.LessOrEqual(t, time.Since(began), 2*time.Second)
				}
			})
		}
		probes.Wait()

		require.EqualValues(t, 3, broker.pings.Load(), "in 50 s, the stuck call is replaced after 10 s and 30 s")

		broker.fail(nil)
		time.Sleep(time.Minute)
		require.NoError(t, b.Ready(t.Context()), "calls that never return do not prevent a recovery")
	})
}

func TestA25_ForwarderReportsAnOutage(t *testing.T) {
	for name, failure := range map[string]error{
		"classified":   outboxstore.Unavailable(errBrokerDown),
		"unclassified": errBrokerDown,
	} {
		for _, replica := range []string{"this replica", "another replica"} {
			t.Run(name+"/"+replica, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var recovered atomic.Bool
					b := newBench(t, func(c *router.Config) {
						// Without a Ping method, a publisher can report an outage only by failing.
						c.Publisher = fake.PublisherFunc(func(string, ...*message.Message) error {
							if recovered.Load() {
								return nil
							}
							time.Sleep(10 * time.Second) // a dial timeout
							return failure
						})
					})

					testutil.Run(t, b)
					require.NoError(t, b.Ready(t.Context()))

					appendToOutbox(t, b, 12)
					time.Sleep(2 * time.Minute)

					for range 300 {
						require.ErrorIs(t, b.Ready(t.Context()), errBrokerDown)
						time.Sleep(time.Second)
					}

					require.NoError(t, b.Live())

					if replica == "this replica" {
						recovered.Store(true)
					} else {
						other, err := outboxstore.NewForwarder(b.outbox, b.broker,
							outboxstore.ForwarderConfig{Poll: 50 * time.Millisecond})
						require.NoError(t, err)
						go func() { assert.NoError(t, other.Run(t.Context())) }()
					}

					time.Sleep(5 * time.Minute)
					require.NoError(t, b.Ready(t.Context()))
				})
			})
		}
	}
}

func TestA25_OneFailingMessageIsNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *router.Config) {
			c.Publisher = fake.Failing(errors.New("message too large"))
		})

		testutil.Run(t, b)
		appendToOutbox(t, b, 1)

		for range 60 {
			time.Sleep(10 * time.Second)
			require.NoError(t, b.Ready(t.Context()))
		}

		require.True(t, b.log.Has("error", "The broker takes no outbox messages"), "the forwarder suspected an outage")
	})
}

func TestA25_HealthHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		broker := newPingedBroker()
		b.AddConsumerHandler("billing", "orders", broker, doNothing)
		b.AddConsumerHandler("audit", "orders", b.subscriber(), doNothing)

		mux := http.NewServeMux()
		mux.Handle("/", b.HealthHandler())
		mux.Handle("/stripped/", http.StripPrefix("/stripped/", b.HealthHandler()))

		expect := func(method, path string, status int, body string) {
			t.Helper()
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(method, path, nil))

			assert.Equal(t, status, w.Code, path)
			assert.Equal(t, body, w.Body.String(), path)
			assert.Equal(t, "no-store", w.Header().Get("Cache-Control"), path)
		}

		expect("GET", "/healthz", http.StatusOK, "ok\n")
		expect("GET", "/readyz", http.StatusServiceUnavailable, "the router has not started\n")

		testutil.Run(t, b)
		for _, path := range []string{"/livez", "/readyz", "/internal/health/readyz?verbose", "/stripped/readyz"} {
			expect("GET", path, http.StatusOK, "ok\n")
			expect("HEAD", path, http.StatusOK, "")
		}

		expect("POST", "/readyz", http.StatusMethodNotAllowed, "method not allowed; use GET or HEAD\n")
		expect("GET", "/notreadyz", http.StatusNotFound, "not found; use /healthz, /livez or /readyz\n")

		broker.fail(errBrokerDown)
		expect("GET", "/readyz", http.StatusServiceUnavailable, "a broker is unavailable\n")
		expect("HEAD", "/readyz", http.StatusServiceUnavailable, "")
		expect("GET", "/livez", http.StatusOK, "ok\n")

		require.NoError(t, broker.Close())
		synctest.Wait()
		expect("GET", "/healthz", http.StatusServiceUnavailable, "a subscription has ended\n")

	})
}
