//go:build extended

package retries_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// split returns one message for each word of the payload.
func split(m *message.Message) (parts []*message.Message) {
	for word := range strings.FieldsSeq(string(m.Payload)) {
		parts = append(parts, message.NewMessageWithContext(m.Context(), word, []byte(word)))
	}
	return parts
}

func TestB12_PartsFromADecoratorAreRetriedSeparately(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, fake.Split(split))
		a.fail(a.start(), withPayload("bundle", "a b c"))
		require.EqualValues(t, 3, a.stored().Waiting)
		a.retry()
		require.ElementsMatch(t, []string{"a", "b", "c"}, a.finish())
	})
}

func TestB12_ChainKeepsIDsThatReadADecoratorsContext(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, message.MessageTransformSubscriberDecorator(setRegion))

		cfg := middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: aside,
			MessageID: func(m *message.Message) string { return region(m) + "/" + m.UUID }}
		cfg.Application = append(cfg.Application, before(a.failIfDown))
		chain, err := middleware.Chain(cfg)
		require.NoError(t, err)
		b := a.startPlain("orders", "orders", chain...)

		a.fail(b, msg("a"))
		a.retry()
		require.Equal(t, []string{"a"}, a.effects.all())

		b.send(msg("a"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB12_RedeliveryReleasesTheOrderingKey(t *testing.T) {
	for _, path := range []string{"rejected", "failed"} {
		t.Run(path, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				b := a.start(before(func(m *message.Message) error {
					if path == "rejected" {
						return a.failIfDown(m)
					}
					return nil
				}))

				a.fail(b, ordered("a"))
				b.send(ordered("a"), ordered("b"))

				advance(10 * time.Second)
				require.Equal(t, []string{"a", "b"}, a.effects.all())
			})
		})
	}
}

func TestB12_RedeliveryRetiresOnlyItsOwnRow(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.sub.MessageID = qualifiedID
		b := a.start(before(a.failIfDown))
		south := withPayload("1", "south", "order", "o1")

		a.fail(b, withPayload("1", "north"), south)
		b.send(south)
		require.EqualValues(t, 1, a.stored().Waiting)

		a.retry()
		require.Equal(t, []string{"south", "north"}, a.finish())
	})
}

func TestB12_ReplayUsesACorrectedKeyFunction(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.fail(a.start(), keyed("a"), keyed("b"))
		a.stop()
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", m.UUID }
		a.start()
		a.replay()
		require.ElementsMatch(t, []string{"a", "b"}, a.finish())
	})
}

func TestA1_ExplicitConsumersEachHandleAnAcceptedMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.handler = func(m *message.Message) (all error) {
			for _, name := range []string{"audit", "mail"} {
				once := middleware.Inbox(a.store, middleware.InboxConfig{Consumer: func(*message.Message) string { return name }})
				handle := once(func(m *message.Message) ([]*message.Message, error) { return nil, a.commit(m, name) })
				_, err := middleware.UnitOfWork(a.store.UnitOfWork(), middleware.UnitOfWorkConfig{})(handle)(m)
				all = errors.Join(all, err)
			}
			return all
		}

		a.startPlain("orders", "orders")
		a.accept(msg("1"))
		require.Equal(t, []string{"audit", "mail"}, a.finish())
	})
}

func TestB11_RejectedRetryKeepsItsConfirmedKey(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		type prefixKey struct{}
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			prefix, _ := m.Context().Value(prefixKey{}).(string)
			return "", prefix + m.Metadata["key"]
		}

		b := a.start(before(func(m *message.Message) error {
			if !a.down.Load() { // only the first delivery passes
				return errDown
			}
			m.SetContext(context.WithValue(m.Context(), prefixKey{}, "north/"))
			return nil
		}))

		a.fail(b, keyed("1"))
		a.retry()
		require.Equal(t, "north/k1", a.dead()[0].Envelope.IdempotencyKey)
	})
}

func TestB12_StoredMessagesWithOneUUIDStayApart(t *testing.T) {
	for name, order := range map[string]string{"blocked": "o1", "rejected": ""} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.sub.MessageID = func(m *message.Message) string { return m.Metadata["tenant"] + "/" + m.UUID }
				b := a.start(before(a.failIfDown))
				north := msg("1", "order", order, "tenant", "north")
				south := msg("1", "order", order, "tenant", "south")

				a.fail(b, msg("head", "order", order), north, south)
				a.retry()
				a.drain()
				require.Len(t, a.effects.all(), 3)

				b.send(north, south)
				require.ElementsMatch(t, []string{"head", "1", "1"}, a.finish())
			})
		})
	}
}

func TestA2_B7_ReplayUsesAKeyThatWasMissing(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.fail(a.start(), msg("a", "payment", "1"))
		a.stop()
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", m.Metadata["payment"] }
		a.start().send(msg("b", "payment", "1"))
		a.replay()
		require.Equal(t, []string{"b"}, a.finish())
	})
}
