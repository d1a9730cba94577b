//go:build extended

package jobs_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

// accept stores a payload that Send would not produce.
func (s *service) accept(consumer, id, payload string) {
	e := outboxstore.Envelope{Message: message.NewMessage(id, []byte(payload))}
	_, err := s.inbox.AcceptOwn(s.t.Context(), inboxstore.Envelope{Consumer: consumer, Envelope: e})
	require.NoError(s.t, err)
}

func TestB6_InvalidJSONIsDeadImmediately(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		s.accept(ship.Consumer(), "truncated", `{"ID":`)
		s.accept(ship.Consumer(), "empty", "")

		require.ErrorContains(t, h.Advance(0), "decode the payload as jobs_test.order")

		require.Len(t, h.Dead(), 2)
		require.Empty(t, s.shipped())
	})
}

func TestB6_B7_JobOfAnotherTypeIsRetriedAndCanBeReplayedAfterAFix(t *testing.T) {
	type numberedOrder struct{ ID int }

	suite.OnSQL(t, func(t *testing.T, s *service) {
		var deadSeq int64
		t.Run("former release", func(t *testing.T) {
			h := routertest.New(t, s.config)
			job := jobs.Add(h.Router, "ship", func(context.Context, numberedOrder) error { return nil }, jobs.Config{})
			s.accept(job.Consumer(), "1", `{"ID": "a"}`)

			require.ErrorContains(t, h.Advance(0), "cannot unmarshal string")
			require.Empty(t, h.Dead())

			require.Error(t, h.Advance(2*retryDelay))
			require.Len(t, h.Dead(), 1)
			deadSeq = h.Dead()[0].Seq
		})

		fixed := s.newRouter()
		jobs.Add(fixed, "ship", s.ship, jobs.Config{})
		_, err := s.inbox.ReplayDead(t.Context(), deadSeq)
		require.NoError(t, err)
		testutil.Run(t, fixed)

		testutil.EventuallyEqual(t, "the replayed job", []string{"a"}, s.shipped)
	})
}

func TestB6_HandlerDecodesABrokersMessages(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		h := s.newHarness()
		h.Router.AddConsumerHandler("ship", "orders", h.Subscriber, jobs.Handler(s.ship))

		require.NoError(t, h.Deliver("orders", message.NewMessage("1", []byte(`{"ID": "a", "Unknown": 1}`))))
		require.Error(t, h.Deliver("orders", message.NewMessage("2", []byte("not JSON"))))

		require.Equal(t, []string{"a"}, s.shipped())
		require.Len(t, h.Dead(), 1)
	})
}
