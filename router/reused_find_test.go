package router_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestFindListsAReusedRowUnderACustomMessageID(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{MessageID: func(*message.Message) string { return "order-1" }})
	s.send(reusedMessage{payload: "a"})
	s.send(reusedMessage{payload: "b"})
	row := s.requireDead(1)[0]

	found, err := s.store.Find(t.Context(), inbox.Lookup{MessageID: "order-1"})
	require.NoError(t, err)
	require.Len(t, found, 2)
	require.Equal(t, inbox.StateHandled, found[0].State)
	require.Equal(t, row.Seq, found[1].Seq)
	require.Contains(t, found[1].String(), "a replay may repeat")

	erased, err := s.store.Erase(t.Context(), inbox.Erasure{MessageID: "id"})
	require.NoError(t, err)
	require.Zero(t, erased, "the UUID is not the message's ID")

	_, err = s.store.Erase(t.Context(), inbox.Erasure{MessageID: "order-1"})
	require.NoError(t, err)
	s.requireDead(0)
}
