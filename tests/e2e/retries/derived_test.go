package retries_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// expand passes on the messages that parts returns, and stops at the first failure.
func expand(parts func(*message.Message) []*message.Message) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			for _, part := range parts(m) {
				if _, err := next(part); err != nil {
					return nil, err
				}
			}
			return nil, nil
		}
	}
}

func TestB12_KeylessMessageStaysKeyless(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		b := a.start(expand(func(m *message.Message) []*message.Message {
			return []*message.Message{m, message.NewMessageWithContext(m.Context(), m.UUID+"-audit", []byte("audit"))}
		}))
		a.fail(b, keyed("a"))
		a.retry()
		require.Equal(t, []string{"a", "audit"}, a.finish())
	})
}

func TestB12_ExplicitKeysApplyOnARetry(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.handler = func(m *message.Message) error {
			defer a.down.Store(len(a.effects.all()) == 0)
			return a.commit(m, m.UUID)
		}

		b := a.start(expand(func(m *message.Message) []*message.Message {
			parts := split(m)
			for _, p := range parts {
				p.SetContext(inbox.WithKeyOf(p.Context(), p.UUID, inbox.Key{Consumer: "billing", MessageID: m.UUID + "/" + p.UUID}))
			}
			return parts
		}))

		b.send(withPayload("bundle", "a b"))
		a.retry()
		require.Equal(t, []string{"a", "b"}, a.finish())
	})
}

func TestB12_ChainKeepsIDsThatReadADecoratorsContext(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		type zoneKey struct{}
		a.decorators = append(a.decorators, message.MessageTransformSubscriberDecorator(func(m *message.Message) {
			m.SetContext(context.WithValue(m.Context(), zoneKey{}, "north/"))
		}))

		failed := false
		a.handler = func(m *message.Message) error {
			if m.UUID == "c" && !failed {
				failed = true
				return errDown
			}
			return a.commit(m, m.UUID)
		}

		cfg := middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: aside}
		cfg.MessageID = func(m *message.Message) string {
			zone, _ := m.Context().Value(zoneKey{}).(string)
			return zone + m.UUID
		}

		cfg.Application = append(cfg.Application, expand(split))
		chain, err := middleware.Chain(cfg)
		require.NoError(t, err)
		a.startPlain("orders", "orders", chain...).send(withPayload("bundle", "a b c"))

		a.retry()
		require.Equal(t, []string{"a", "b", "c"}, a.finish())
	})
}

func TestB12_BlockedMessageKeepsItsUnchangedID(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.sub.MessageID = func(m *message.Message) string { return offset(m) + "/" + m.UUID }
		b := a.start(expand(split))
		b.send(withPayload("bundle", "x y", "transport", "1"))
		blocked := msg("b", "order", "o1", "transport", "3")
		a.fail(b, msg("a", "order", "o1", "transport", "2"), blocked)
		a.retry()
		a.drain()

		b.send(blocked)
		require.Equal(t, []string{"x", "y", "a", "b"}, a.finish())
	})
}

func TestB12_RejectedDuplicateIsNotStored(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		b := a.start(before(a.failIfDown), expand(split))
		b.send(withPayload("bundle", "x y"), msg("a"))
		a.fail(b, msg("a"))
		require.Empty(t, a.dead())
	})
}

func TestB12_RedeliveryReleasesTheOrderingKey(t *testing.T) {
	for _, path := range []string{"rejected", "failed"} {
		t.Run(path, func(t *testing.T) {
			inMemory(t, func(t *testing.T, a *app) {
				middlewares := []message.HandlerMiddleware{expand(split)}
				if path == "rejected" {
					middlewares = append(middlewares, before(a.failIfDown))
				}

				b := a.start(middlewares...)
				b.send(withPayload("bundle", "x y"))
				a.fail(b, ordered("a"))
				b.send(ordered("a"), ordered("b"))

				advance(10 * time.Second)
				require.Equal(t, []string{"x", "y", "a", "b"}, a.effects.all())
			})
		})
	}
}

func TestB12_RedeliveryRetiresOnlyItsOwnRow(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		b := a.start(before(func(m *message.Message) error { m.UUID = string(m.Payload) + m.UUID; return a.failIfDown(m) }))
		a.fail(b, withPayload("1", "north"))
		b.send(msg("first"))
		south := withPayload("1", "south", "order", "o1")
		a.fail(b, south)
		b.send(south)
		a.retry()
		require.ElementsMatch(t, []string{"first", "north", "south"}, a.finish())
	})
}
