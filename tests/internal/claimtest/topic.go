package claimtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// topicQueue limits the claims of a queue to one topic.
type topicQueue struct {
	Queue
	topic string
}

func (q topicQueue) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	return q.Queue.Claim(ctx, queuetest.WithOptions(request, storage.ClaimOptions{Topic: q.topic}))
}

// Topic tests the topic filter on an empty inbox queue.
func Topic(t *testing.T, q Queue) {
	ctx := t.Context()
	a := topicQueue{Queue: q, topic: "a"}
	b := topicQueue{Queue: q, topic: "b"}

	// Rows of another topic count against neither limit, and their own claim still finds them.
	add(t, q, row{id: "b", topic: "b", payload: 5000, age: time.Hour}, row{id: "upper", topic: "A"}, row{id: "a", topic: "a"})
	leases := expect(ctx, t, a, 1, "a")
	expect(ctx, t, a, 10)
	expect(ctx, t, b, 10, "b")
	expect(ctx, t, q, 10, "upper")

	expire(t, q, leases)
	expect(ctx, t, b, 10)
	expect(ctx, t, a, 10, "a")

	// A row of another topic blocks its key, at the head and in the middle.
	add(t, q, row{id: "h1", key: "h", topic: "b"}, row{id: "h2", key: "h", topic: "a"},
		row{id: "m1", key: "m", topic: "a"}, row{id: "m2", key: "m", topic: "b"}, row{id: "m3", key: "m", topic: "a"})
	expect(ctx, t, a, 10, "m1")
	expect(ctx, t, b, 10, "h1")
	expect(ctx, t, q, 10)

	addForAnyTopic(t, q)
	expect(ctx, t, a, 10, "any")
}

// addForAnyTopic adds the message "any", which is addressed by consumer alone.
func addForAnyTopic(t *testing.T, q Queue) {
	t.Helper()

	add(t, q, row{id: "any"})

	work := q.(*queuetest.InboxQueue).UnitOfWork()
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err == nil {
			_, err = conn.Exec(ctx, work.Dialect().Rewrite("UPDATE inbox_stored SET topic = '' WHERE message_id = 'any'"))
		}
		return err
	}))
}
