//go:build extended

package outgoing_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// forwardToInbox appends the event "17" to the outbox, and runs a forwarder to publisher.
func (s *service) forwardToInbox(publisher message.Publisher) {
	s.do(func(ctx context.Context) {
		require.NoError(s.t, s.outbox.Publisher().Publish("orders", event(ctx, "17", "")))
	})

	forwarder, err := outboxstore.NewForwarder(s.outbox, publisher, outboxstore.ForwarderConfig{MaxRejections: 1, Logger: s.log})
	require.NoError(s.t, err)

	ctx, cancel := context.WithCancel(s.t.Context())
	stopped := make(chan error)
	go func() { stopped <- forwarder.Run(ctx) }()

	s.t.Cleanup(func() {
		cancel()
		require.NoError(s.t, <-stopped)
	})
}

// awaitOutboxState waits until the only row of the outbox has the state.
func (s *service) awaitOutboxState(state outboxstore.State) {
	testutil.EventuallyEqual(s.t, "the state of the outbox's row", state, func() outboxstore.State {
		rows, err := s.outbox.List(s.t.Context(), outboxstore.Filter{})
		require.NoError(s.t, err)
		require.Len(s.t, rows, 1)
		return rows[0].State
	})
}

// A forwarder repeats a message after a crash or a Republish.
func TestF3_InboxSkipsAForwardedDuplicateOfACanceledMessage(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		publisher := s.inboxPublisher(inboxstore.PublisherConfig{Own: true})
		require.NoError(t, publisher.Publish("orders", event(t.Context(), "17", "")))
		_, err := s.inbox.Cancel(t.Context(), "orders", "17")
		require.NoError(t, err)

		err = publisher.Publish("orders", event(t.Context(), "17", ""))
		require.ErrorIs(t, err, outboxstore.ErrConflict, "the application's call")

		s.forwardToInbox(publisher)

		s.awaitOutboxState(outboxstore.Forwarded)
	})
}

// Nothing else is published, so the forwarder would take an unclassified error for an outage.
func TestC1_InboxRejectsAForwardedConflict(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		publisher := s.inboxPublisher(inboxstore.PublisherConfig{Own: true})
		require.NoError(t, publisher.Publish("orders", message.NewMessage("17", []byte("another payload"))))

		s.forwardToInbox(publisher)

		s.awaitOutboxState(outboxstore.Dead)
	})
}
