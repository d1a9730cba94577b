package outboxstore_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestC2_NewMessageSharesNothing(t *testing.T) {
	payload := []byte("abc")
	e, err := outboxstore.NewEnvelope(outboxstore.Envelope{Topic: "t", Message: message.NewMessage("", payload)})
	require.NoError(t, err)
	payload[0] = 'x'
	assert.Equal(t, "abc", string(e.Message.Payload))
	assert.Len(t, e.Message.UUID, 26)
	assert.WithinDuration(t, time.Now(), e.OccurredAt, time.Minute)

	same, err := outboxstore.NewMessage(e)
	require.NoError(t, err)
	assert.True(t, same.Message.Equals(e.Message))

	_, err = outboxstore.NewEnvelope(outboxstore.Envelope{})
	require.ErrorContains(t, err, "Topic is empty")
	require.ErrorContains(t, err, "Message is nil")
}

// Each setter preserves the fields that other setters have set. The older With functions behave the same.
func TestDetailsAddUp(t *testing.T) {
	at := time.Unix(1, 0).UTC()
	now := message.NewMessage("now", nil)
	before := message.NewMessage("before", nil)
	outboxstore.SetDetails(now, outboxstore.Envelope{Source: "shop"})
	outboxstore.SetOrderingKey(now, "customer 7")
	outboxstore.SetIdempotencyKey(now, "tenant", "order 1")
	outboxstore.SetDueAt(now, at)

	outboxstore.WithDetails(before, outboxstore.Envelope{Source: "shop"})
	outboxstore.WithOrderingKey(before, "customer 7")
	outboxstore.WithIdempotencyKey(before, "tenant", "order 1")
	outboxstore.WithDueAt(before, at)

	for _, msg := range []*message.Message{now, before} {
		require.Equal(t, outboxstore.Envelope{
			Topic: "t", Message: msg, Source: "shop", OrderingKey: "customer 7", Tenant: "tenant", IdempotencyKey: "order 1", DueAt: at,
		}, outboxstore.FromMessage("t", msg))
	}
}
