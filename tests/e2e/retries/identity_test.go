package retries_test

import (
	"context"
	"errors"
	"strings"
	"testing"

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
	inMemory(t, func(t *testing.T, a *app) {
		a.decorators = append(a.decorators, fake.Split(split))
		a.fail(a.start(), withPayload("bundle", "a b c"))
		require.EqualValues(t, 3, a.stored().Waiting)
		a.retry()
		require.ElementsMatch(t, []string{"a", "b", "c"}, a.finish())
	})
}

func TestB12_HandledPartDoesNotHideAFailedPart(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.sub.MessageID = func(m *message.Message) string { return string(m.Payload) }

		b := a.start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) (_ []*message.Message, all error) {
				for _, part := range split(m) {
					part.UUID = m.UUID
					_, err := next(part)
					all = errors.Join(all, err)
					a.down.Store(false) // only the first part fails
				}
				return nil, all
			}
		})

		a.fail(b, withPayload("bundle", "a b"))
		a.retry()
		require.Equal(t, []string{"b", "a"}, a.finish())
	})
}

func TestB12_MessagesThatOnlyAMiddlewareTellsApartAreBothRetried(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		b := a.start(before(func(m *message.Message) error {
			m.UUID = string(m.Payload) + "/" + m.UUID
			return nil
		}))
		a.fail(b, withPayload("1", "north"), withPayload("1", "south"))
		a.retry()
		require.ElementsMatch(t, []string{"north", "south"}, a.finish())
	})
}

func TestB12_ReplayUsesACorrectedKeyFunction(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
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
	inMemory(t, func(t *testing.T, a *app) {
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
	inMemory(t, func(t *testing.T, a *app) {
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

func TestB12_MessagesStoredBeforeAMiddlewareChangesTheirIDsStayApart(t *testing.T) {
	for name, order := range map[string]string{"blocked": "o1", "rejected": ""} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, func(t *testing.T, a *app) {
				b := a.start(before(func(m *message.Message) error {
					m.UUID = m.Metadata["tenant"] + "/" + m.UUID
					return a.failIfDown(m)
				}))

				b.send(msg("first"))
				north := msg("1", "order", order, "tenant", "north")
				south := msg("1", "order", order, "tenant", "south")
				a.fail(b, msg("head", "order", order), north, south)
				a.retry()

				a.drain()
				require.Len(t, a.effects.all(), 4)

				b.send(north, south)
				require.ElementsMatch(t, []string{"first", "head", "1", "1"}, a.finish())
				require.Equal(t, 1, a.log.Count("error", "WARNING: a middleware changes the message id"))
			})
		})
	}
}

func TestA2_B7_ReplayUsesAKeyThatWasMissing(t *testing.T) {
	inMemory(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.fail(a.start(), msg("a", "payment", "1"))
		a.stop()
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", m.Metadata["payment"] }
		a.start().send(msg("b", "payment", "1"))
		a.replay()
		require.Equal(t, []string{"b"}, a.finish())
	})
}
