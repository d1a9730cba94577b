package claimtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// ScheduledKeys tests that one claim finds a due message beside more scheduled ordering keys than a
// claim can scan. The queue must be empty.
func ScheduledKeys(t *testing.T, q Queue) {
	ctx := t.Context()
	fill := func(n int, prefix string, key func(id string) string, due time.Duration) {
		envelopes := make([]outboxstore.Envelope, n)
		for i := range envelopes {
			id := fmt.Sprint(prefix, i)
			envelopes[i] = outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil), OrderingKey: key(id), DueAt: time.Now().Add(due)}
		}
		_, err := q.AppendOwn(ctx, envelopes...)
		require.NoError(t, err)
	}
	fill(outboxstore.StatsLimit+1, "b", func(id string) string { return id }, time.Hour)

	add(t, q, row{id: "z1", key: "z", age: time.Hour}, row{id: "z2", key: "z", age: 2 * time.Hour})
	stats, err := q.Stats(ctx)
	require.NoError(t, err)
	require.Greater(t, stats.OldestAge, 2*time.Hour)
	leases := expect(ctx, t, q, 1, "z1")
	expect(ctx, t, q, 10)

	expire(t, q, leases)
	expect(ctx, t, q, 10, "z1", "z2")

	// Older messages that are blocked by a scheduled one do not hide a due message either.
	fill(1100, "blocked", func(string) string { return "b7" }, -time.Hour)
	add(t, q, row{id: "y", key: "y"})
	expect(ctx, t, q, 10, "y")
	add(t, q, row{id: "a", key: "a"})
	expect(ctx, t, q, 10, "a")
}
