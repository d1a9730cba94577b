package registry

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestQueueIs(t *testing.T) {
	onInbox := Queue{Topic: "orders", Broker: InboxDatabase, Client: "first pool"}

	t.Run("the order of addresses does not matter", func(t *testing.T) {
		require.True(t, Queue{Name: "q", Broker: BrokerAt("a", "b")}.Is(Queue{Name: "q", Broker: BrokerAt("b", "a")}))
	})
	t.Run("a stored group has no client", func(t *testing.T) {
		require.True(t, onInbox.Is(Queue{Topic: "orders", Broker: InboxDatabase}))
	})
	t.Run("two inboxes of a process are two brokers", func(t *testing.T) {
		require.False(t, onInbox.Is(Queue{Topic: "orders", Broker: InboxDatabase, Client: "second pool"}))
	})
	t.Run("an unknown queue equals nothing", func(t *testing.T) {
		require.False(t, Queue{}.Is(Queue{}))
	})
}

func TestRecentUses(t *testing.T) {
	now := time.Now()
	used := func(name string, ago time.Duration) QueueUse {
		return QueueUse{Name: name, Broker: "b", SeenAt: now.Add(-ago)}
	}
	current := []QueueUse{used("blue", time.Minute), {Name: "only in this process", Client: 1}}

	t.Run("renews the current queue, and drops an expired one", func(t *testing.T) {
		earlier := []QueueUse{used("green", time.Minute), used("blue", time.Minute), used("red", 2*time.Hour)}
		require.Equal(t, []QueueUse{used("blue", 0), used("green", time.Minute)}, recentUses(current, earlier, now, time.Hour))
	})

	t.Run("keeps only the newest without a retention", func(t *testing.T) {
		var earlier []QueueUse
		for i := range 2 * maxQueueUses {
			earlier = append(earlier, used(strconv.Itoa(i), time.Hour))
		}

		got := recentUses(current, earlier, now, -1)

		require.Equal(t, append([]QueueUse{used("blue", 0)}, earlier[:maxQueueUses-1]...), got)
	})
}
