package inboxstore

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

func messageWithKeys(keys ...string) *message.Message {
	msg := message.NewMessage("m", nil)
	for _, key := range keys {
		msg.Metadata.Set(key, "value")
	}
	return msg
}

// An intake skips a message that has the content of the stored message, so a false match loses it.
func TestB18_IntakeComparesContent(t *testing.T) {
	const poisoned = middleware.PoisonedTopicKey
	plain := messageWithKeys()

	for _, key := range []string{delivery.CorrelationKey, "reason_poisoned", "_watermill_added", "amqp.added", "amount"} {
		require.False(t, hasSameContent(messageWithKeys(key), plain), key)
		require.Equal(t, key == delivery.CorrelationKey, hasSameContent(plain, messageWithKeys(key)), key)

		// A trip through the poison queue adds keys, but not those of the application.
		addedInTransit := key != "amount"
		require.Equal(t, addedInTransit, hasSameContent(messageWithKeys(key, poisoned), plain), key)
		require.Equal(t, addedInTransit, hasSameContent(plain, messageWithKeys(key, poisoned)), key)
	}

	require.False(t, hasSameContent(message.NewMessage("m", []byte{}), plain))
}

// A redelivery leaves a dead message dead. Any other message with its ID must run.
func TestB18_IntakeRecognizesOnlyAnUnchangedRedelivery(t *testing.T) {
	in := rowformat.Intake{Consumer: "billing", MessageID: "m"}
	q := intakeQueue{
		sqlQueue: &sqlQueue{dedup: &sqlDedup{}},
		opts:     delivery.IntakeOptions{Intake: in, AckIfStoredUnchanged: true},
	}
	plain := messageWithKeys()
	requeued := messageWithKeys(middleware.PoisonedTopicKey)

	for _, other := range []*rowformat.Intake{
		nil,
		{Consumer: "shipping", MessageID: "m"},
		{Consumer: "billing", MessageID: "other"},
		{Consumer: "billing", MessageID: "m", Tenant: "other"},
		{Consumer: "billing", MessageID: "m", IdempotencyKey: "other"},
		{Consumer: "billing", MessageID: "m", Digest: []byte("other")},
	} {
		stored := &record{message: plain, origin: rowformat.Origin{Intake: other}}
		require.False(t, q.isRedelivery(plain, stored), "%+v", other)
	}

	origin := rowformat.Origin{Intake: &in}
	require.True(t, q.isRedelivery(plain, &record{message: plain, origin: origin}))
	require.False(t, q.isRedelivery(requeued, &record{message: plain, origin: origin}))
	require.True(t, q.isRedelivery(requeued, &record{message: requeued, origin: origin}))

	q.opts.Intake.Consumer = "shop/billing"
	q.dedup.allFormerNames.Store("shop/billing", "billing")
	require.True(t, q.isRedelivery(plain, &record{message: plain, origin: origin}), "under the former name")
}
