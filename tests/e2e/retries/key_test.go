package retries_test

import (
	"context"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestA2_B12_RetryKeepsTheTenantOfAMiddleware(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		type tenantKey struct{}
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			tenant, _ := m.Context().Value(tenantKey{}).(string)
			return tenant, "invoice-1"
		}

		b := a.start(before(func(m *message.Message) error {
			m.SetContext(context.WithValue(m.Context(), tenantKey{}, m.UUID))
			return nil
		}))

		a.fail(b, msg("north"), msg("south"))
		a.retry()
		require.ElementsMatch(t, []string{"north", "south"}, a.finish())
	})
}

func TestA2_B12_RetryKeepsTheKeyOfADecodedPayload(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", string(m.Payload) }
		b := a.start(before(func(m *message.Message) error { decode(m); return nil }))
		a.fail(b, withPayload("a", "#order"))
		b.send(withPayload("b", "#order"))
		a.retry()
		require.Equal(t, []string{"order"}, a.finish())
	})
}

func TestA2_B12_TransportKeySurvivesBlockingAndRetry(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			value, _ := m.Context().Value(transportKey{}).(string)
			return value, value
		}

		b := a.start()
		a.fail(b, msg("failed", "order", "o1", "transport", "1"), msg("blocked", "order", "o1", "transport", "2"))
		a.retry()
		a.drain()

		b.send(msg("repeat-1", "transport", "1"), msg("repeat-2", "transport", "2"))
		require.Equal(t, []string{"failed", "blocked"}, a.finish())
	})
}

func TestA11_B11_UnusableKeyLeavesOneDeadMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		long := msg("a", "key", strings.Repeat("k", inbox.MaxID+1))
		b := a.start()
		b.send(long, long)
		require.Len(t, a.dead(), 1)
		a.edit(inbox.Edit{Metadata: map[string]string{"key": "k1"}})
		a.drain()
		b.send(msg("a"), keyed("b"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB11_KeyFunctionCannotChangeTheStoredMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			m.Metadata.Set("parsed", "yes")
			clear(m.Payload)
			return "", "k1"
		}

		a.fail(a.start(), msg("a"))
		stored := a.dead()[0].Envelope.Message
		require.Empty(t, stored.Metadata)

		a.stop()
		a.sub.IdempotencyKey = nil
		a.start()
		a.replay()
		require.Equal(t, []string{"a"}, a.finish())
	})
}
