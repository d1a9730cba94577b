//go:build extended

package retries_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestB11_AcceptedAndBrokerMessagesShareOneQueue(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.start()
		a.failAccepted(ordered("1"))
		b.send(ordered("2"))
		a.accept(ordered("3"))
		b.send(ordered("4"), msg("other key", "order", "o2"))
		a.retry()
		require.Equal(t, []string{"other key", "1", "2", "3", "4"}, a.finish())
	})
}

func TestB7_B11_ReplayIsLastInItsOrderingKey(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.start()
		a.kill(b, ordered("1"), ordered("2"))
		a.fail(b, ordered("waiting"))
		require.Equal(t, "o1", a.dead()[0].Envelope.OrderingKey)
		require.Equal(t, 2, a.replay())
		a.retry()
		require.Equal(t, []string{"waiting", "1", "2"}, a.finish())
	})
}

func TestB7_B11_GiveUpKeepsTheOrderingKey(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.start()
		a.failAccepted(ordered("accepted"))
		b.send(ordered("blocked"))
		a.stop() // a running router could handle the blocked message as soon as the first is dead
		require.Equal(t, 2, a.changeAll(a.store.GiveUpAll))

		for _, row := range a.dead() {
			require.Equal(t, "o1", row.Envelope.OrderingKey)
		}

		require.Equal(t, 2, a.replay())
		a.startPlain("orders", "orders", a.chain()...)
		require.Equal(t, []string{"accepted", "blocked"}, a.finish())
	})
}

func TestB11_RedundantRetryDoesNotBlockItsKey(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		b := a.start()
		a.fail(b, ordered("1"), ordered("2"))
		a.accept(ordered("3"))
		b.send(msg("1")) // like an overlapping delivery, it does not see the retry and leaves it in place
		testutil.EventuallyEqual(t, "the blocked messages", 3, func() int {
			return len(a.effects.all())
		}, beforeDeadline)
		require.Equal(t, []string{"1", "2", "3"}, a.effects.all())
	})
}
