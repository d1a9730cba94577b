package router_test

import (
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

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
				b := newBench(t)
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
		b := newBench(t)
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

func TestA10_MiddlewaresThatMissOutputAreNamedAtStartup(t *testing.T) {
	add := func(b *bench) *message.Handler {
		b.AddMiddleware(middleware.Recover, wm.Recoverer, wm.Timeout(longTimeout), wm.Retry{}.Middleware)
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
		"embedded": func(b *bench) {
			h := b.Router.Router.AddHandler("h", "in", b.subscriber(), "out", b.cfg.Publisher, returnsMessage)
			h.AddMiddleware(signOutput)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, strict())
			setup(b)

			b.requireStartup(t)

			require.Regexp(t, named, b.log.String())
		})
	}

	t.Run("late handler", func(t *testing.T) {
		b := newBench(t, strict())
		add(b)
		b.AddConsumerHandler("no output", "a", b.subscriber(), doNothing).AddMiddleware(signOutput)

		testutil.Run(t, b)
		require.NotContains(t, b.log.String(), "middleware_misses_output")

		b.AddHandler("late", "b", b.subscriber(), "out", nil, returnsMessage).AddMiddleware(signOutput)
		require.NoError(t, b.RunHandlers(t.Context()))
		require.Regexp(t, named, b.log.String())
	})
}
