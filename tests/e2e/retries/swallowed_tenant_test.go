//go:build extended

package retries_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The message is stored before a middleware has set its tenant. Its retry then fails in the handler, and is sent to a dead-letter topic.
func TestF5_DeadLetteredRetryIsErasedByItsTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return m.Metadata["tenant"], "" }
		a.handler = func(*message.Message) error { return errDown }
		poison, err := wm.PoisonQueue(&recorder{}, "poison")
		require.NoError(t, err)

		setTenant := before(func(m *message.Message) error { m.Metadata["tenant"] = "north"; return nil })
		a.fail(a.start(before(a.failIfDown), poison, setTenant), msg("a"))
		a.retry()
		a.drain()
		require.Len(t, a.dead(), 1)

		erased, err := a.store.Erase(t.Context(), inbox.Erasure{Tenant: "north"})
		require.NoError(t, err)
		require.Equal(t, 1, erased.Canceled)
		require.Empty(t, a.dead())
	})
}
