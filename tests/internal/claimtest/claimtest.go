// Package claimtest tests the claim options of the built-in stores. It is separate from storetest
// because custom dialects need not support these options.
package claimtest

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Queue is an outbox or the queue of an inbox consumer.
type Queue = queuetest.Queue

// Inbox returns the queue of a consumer.
func Inbox(work *uow.UnitOfWork, consumer string) Queue {
	return queuetest.Inbox(work, consumer)
}

// row describes a message. Sizes are in bytes.
type row struct {
	id, topic, key    string
	payload, metadata int
	age               time.Duration
}

func add(t *testing.T, q Queue, rows ...row) {
	t.Helper()
	due := time.Now().Add(-time.Minute)
	for _, r := range rows {
		msg := message.NewMessage(r.id, make([]byte, r.payload))
		msg.Metadata.Set("m", strings.Repeat("é", r.metadata/2))
		_, err := q.AppendOwn(t.Context(), outboxstore.Envelope{Topic: cmp.Or(r.topic, "orders"), Message: msg, OrderingKey: r.key, DueAt: due.Add(-r.age)})
		require.NoError(t, err)
	}
}

// expect claims up to 1,000 bytes and requires the given message ids, in order.
func expect(ctx context.Context, t *testing.T, q Queue, limit int, want ...string) []outboxstore.Lease {
	t.Helper()

	claimed, err := q.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: limit, Lease: time.Hour, MaxBytes: 1000})
	require.NoError(t, err)

	var ids []string
	var leases []outboxstore.Lease
	for _, c := range claimed {
		ids = append(ids, c.Envelope.Message.UUID)
		leases = append(leases, c.Lease)
	}

	require.Equal(t, want, ids)
	return leases
}

// expire ends the leases and makes the next claim look for expired ones.
func expire(t *testing.T, q Queue, leases []outboxstore.Lease) {
	t.Helper()
	_, err := queuetest.Of(q).Renew(t.Context(), leases, time.Millisecond)
	require.NoError(t, err)
	<-time.After(10 * time.Millisecond)
	queuetest.Of(q).WakeUp()
}
