package retries_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestB6_MessageOfAnotherStoreBecomesDeadThere(t *testing.T) {
	source := inboxstore.New(testdb.New(t).Work)
	handlers := inboxstore.New(testdb.New(t).Work)

	envelope := outboxstore.Envelope{Message: message.NewMessage("a", nil)}
	_, err := source.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(source, inboxstore.SubscriberConfig{})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()
	messages, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)
	msg := testutil.Receive(t, "the message", messages)

	dead := inbox.Dead{Consumer: "billing", MessageID: "a", Topic: "billing", Error: "declined", Attempts: 1}
	require.NoError(t, inboxtest.Protocol(handlers).Bury(msg.Context(), dead))
	msg.Ack()

	for store, want := range map[*inboxstore.Store]int{source: 1, handlers: 0} {
		rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, rows, want)
	}
}
