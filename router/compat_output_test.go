package router_test

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// withOuterMiddlewares lets a bench start although its middlewares miss the messages that its handlers return.
func withOuterMiddlewares(c *router.Config) {
	c.AcceptWarnings = append(c.AcceptWarnings, "middleware_misses_output")
}

// withDirectPublisher is withOuterMiddlewares for a handler that has a separate publisher for its middlewares' messages.
func withDirectPublisher(c *router.Config) {
	withOuterMiddlewares(c)
	c.AcceptWarnings = append(c.AcceptWarnings, "handler_publisher_unused")
}

// The handler's publisher receives the messages that a middleware adds, and none that it derives from
// the committed messages.
func TestA10_MessagesThatAMiddlewareAdds(t *testing.T) {
	added := func(id string) *message.Message { return message.NewMessage(id, []byte("added")) }
	for name, change := range map[string]func(message.Messages) message.Messages{
		"same ID": func(out message.Messages) message.Messages { return append(out, added("returned")) },
		"first": func(out message.Messages) message.Messages {
			return append(message.Messages{added("returned")}, out...)
		},
		"replaced":   func(message.Messages) message.Messages { return message.Messages{added("audit")} },
		"overwrites": func(message.Messages) message.Messages { return message.Messages{added("returned")} },
		"renamed": func(out message.Messages) message.Messages {
			for i, msg := range out {
				out[i] = message.NewMessage("envelope", msg.Payload)
			}
			return append(out, added("audit"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, withDirectPublisher)
				direct := &fake.Publisher{}
				runs := 0
				subscriber := router.Configure(b.subscriber(), withoutInbox)
				h := b.AddHandler("h", "in", subscriber, "out", direct,
					func(*message.Message) ([]*message.Message, error) {
						runs++
						return message.Messages{message.NewMessage("returned", []byte("committed"))}, nil
					})
				h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						produced, err := next(msg)
						return change(produced), err
					}
				})

				outgoing := b.outgoing(t, message.NewMessage("1", nil))

				require.Equal(t, []string{"returned"}, slices.Collect(maps.Keys(outgoing)))
				require.Len(t, direct.Messages(), 1)
				require.Equal(t, "added", string(direct.Messages()[0].Payload))
				require.Equal(t, 1, runs)
			})
		})
	}
}

func returnsMessage(*message.Message) ([]*message.Message, error) {
	return message.Messages{message.NewMessage("returned", []byte("committed"))}, nil
}

// The outbox could not store the added message, and the deduplicator would drop a retry.
func TestA10_AddedMessageSurvivesADeduplicator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, withDirectPublisher)
		direct := &fake.Publisher{}
		var seen atomic.Bool
		h := b.AddHandler("h", "in", b.subscriber(), "out", direct, returnsMessage)
		h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if seen.Swap(true) {
					return nil, nil
				}
				_, err := next(msg)
				return message.Messages{message.NewMessage("large", make([]byte, outboxstore.DefaultMaxPayload+1))}, err
			}
		})

		require.Len(t, b.outgoing(t, message.NewMessage("1", nil)), 1)
		require.Len(t, direct.Messages(), 1)
	})
}

// signOutput stands for an application's middleware that needs the handler's output. The log names it.
func signOutput(next message.HandlerFunc) message.HandlerFunc { return next }

func TestA10_MiddlewaresThatMissOutputAreRejectedAtStartup(t *testing.T) {
	add := func(b *bench) *message.Handler {
		b.AddMiddleware(middleware.Interrupted, wm.Recoverer, wm.Timeout(longTimeout), wm.Retry{}.Middleware)
		return b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)
	}

	const named = `middlewares="?router_test.signOutput \(compat_output_test.go:\d+\)([^,]|$)`
	for name, setup := range map[string]func(*bench){
		"router": func(b *bench) {
			add(b)
			b.AddMiddleware(signOutput)
		},
		"handler": func(b *bench) { add(b).AddMiddleware(signOutput) },
		"plugin": func(b *bench) {
			add(b)
			b.AddPlugin(func(r *message.Router) error {
				r.AddMiddleware(signOutput)
				return nil
			})
		},
		"batch": func(b *bench) {
			cfg := router.BatchConfig{PublishTopic: "out"}
			b.AddBatchHandler("h", "in", b.subscriber(), cfg, ignoreBatch).AddMiddleware(signOutput)
		},
		"embedded": func(b *bench) {
			h := b.Router.Router.AddHandler("h", "in", b.subscriber(), "out", b.cfg.Publisher, returnsMessage)
			h.AddMiddleware(signOutput)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			setup(b)

			require.ErrorContains(t, b.failedStartup(t), "middleware_misses_output")

			require.Regexp(t, named, b.log.String())
		})
	}

	t.Run("late handler", func(t *testing.T) {
		b := newBench(t)
		add(b)
		b.AddConsumerHandler("no output", "a", b.subscriber(), doNothing).AddMiddleware(signOutput)

		testutil.Run(t, b)
		require.NotContains(t, b.log.String(), "middleware_misses_output")

		b.AddHandler("late", "b", b.subscriber(), "out", nil, returnsMessage).AddMiddleware(signOutput)
		require.ErrorContains(t, b.RunHandlers(t.Context()), "middleware_misses_output")
		require.Regexp(t, named, b.log.String())
	})
}

func TestA10_MiddlewaresThatMissNothingAreNotReported(t *testing.T) {
	for name, setup := range map[string]func(*bench){
		"no publish topic": func(b *bench) {
			b.AddMiddleware(signOutput)
			b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)
			b.AddBatchHandler("batch", "in", b.subscriber(), router.BatchConfig{}, ignoreBatch)
		},
		"no outbox": func(b *bench) {
			b.AddMiddleware(signOutput)
			local := gochannel.NewGoChannel(gochannel.Config{}, nil)
			b.AddHandler("h", "in", local, "out", local, returnsMessage)
		},
		"around the function": func(b *bench) {
			b.AddHandler("h", "in", b.subscriber(), "out", nil, signOutput(returnsMessage))
		},
		"Watermill's": func(b *bench) {
			poison, err := wm.PoisonQueue(b.broker, "poison")
			require.NoError(t, err)

			b.AddMiddleware(poison, wm.CorrelationID, wm.InstantAck, wm.Duplicator, wm.RandomFail(0), wm.Timeout(longTimeout))
			b.AddMiddleware(wm.NewIgnoreErrors(nil).Middleware, new(wm.DelayOnError).Middleware)
			b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)
		},
		"the library's": func(b *bench) {
			cfg := middleware.InboxConfig{}
			b.AddMiddleware(middleware.Attempts(b.inbox, middleware.AttemptsConfig{}), middleware.Retry(middleware.RetryConfig{}, cfg))
			b.AddMiddleware(middleware.Interrupted, middleware.Seen(b.inbox, cfg, nil), middleware.Outbox(b.outbox))
			b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			setup(b)

			b.requireStartup(t)

			require.NotContains(t, b.log.String(), "middleware_misses_output")
		})
	}
}
