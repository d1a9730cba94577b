package outboxstore_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

// newStore returns an outbox on a private database. With synctest, call it inside the bubble.
func newStore(t *testing.T) *outboxstore.Store {
	t.Helper()
	return outboxstore.New(testdb.New(t).Work)
}

// runForwarder runs a forwarder in the background until stop is called. The test fails if Run returns an error.
func runForwarder(t *testing.T, forwarder *outboxstore.Forwarder) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- forwarder.Run(ctx) }()

	return func() {
		t.Helper()
		cancel()
		require.NoError(t, <-result)
	}
}

// newEnvelope returns an envelope whose message has no payload.
func newEnvelope(topic, id string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: topic, Message: message.NewMessage(id, nil)}
}

// numberedIDs returns the message IDs "0" to n-1.
func numberedIDs(n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = strconv.Itoa(i)
	}
	return ids
}

// publishOrders publishes a message for each ID to the topic "orders", in one transaction.
func publishOrders(t *testing.T, outbox *outboxstore.Store, ids ...string) {
	t.Helper()

	require.NoError(t, outbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		for _, id := range ids {
			if err := outbox.Publisher().Publish("orders", message.NewMessageWithContext(ctx, id, nil)); err != nil {
				return err
			}
		}
		return nil
	}))
}
