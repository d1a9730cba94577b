package outboxstore_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// One call publishes the messages of two handlers, and only the second handler succeeds.
func TestC1_EachMessageOfACallKeepsItsDestination(t *testing.T) {
	work := testdb.New(t).Work
	outbox := outboxstore.New(work)
	failingCtx, _ := storeapi.OutboxOf(outbox).Collect(t.Context())
	succeedingCtx, collected := storeapi.OutboxOf(outbox).Collect(t.Context())
	discarded := message.NewMessageWithContext(failingCtx, "discarded", nil)
	committed := message.NewMessageWithContext(succeedingCtx, "committed", nil)

	require.NoError(t, outbox.Publisher().Publish("orders", discarded, committed))
	require.NoError(t, work.Do(t.Context(), collected.Insert))

	rows, err := outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	require.Equal(t, "committed", rows[0].Envelope.Message.UUID)
}
