//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestB5_F3_MessageRescheduledAfterItsClaimDoesNotBlockABrokersMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		started := make(chan struct{})
		proceed := make(chan struct{})

		var envelopes []inboxstore.Envelope
		for _, id := range []string{"running", "claimed"} {
			envelopes = append(envelopes, inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage(id, nil), OrderingKey: "a"})
		}

		_, err := a.store.AcceptOwn(t.Context(), envelopes...)
		require.NoError(t, err)

		startPauseRouter(t, s, func(r *router.Router) {
			cfg := router.SubscriberConfig{Mode: router.Leased, OrderingKey: func(*message.Message) string { return "a" }}
			r.AddConsumerHandler("billing", "orders", router.Configure(shortHold{a.broker}, cfg), func(msg *message.Message) error {
				if msg.UUID == "running" {
					close(started)
					select {
					case <-proceed:
					case <-t.Context().Done():
					}
				}
				return a.handle(msg)
			})
		})

		<-started
		a.reschedule("claimed", time.Hour)
		close(proceed)
		a.broker.Send("from the broker")
		require.Equal(t, []string{"running", "from the broker"}, a.await(t, 2))
	})
}

func TestF1_F3_DuplicateDoesNotStartARescheduledMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		a := newOrderApp(t, s)
		a.start("parallel keys")
		a.failing.Store("a1")
		a.awaitStored(2, "a1", "a2")
		a.reschedule("a2", time.Hour)
		a.heal("a1")
		a.await(t, 1)

		a.broker.Send("a2", "b1")
		require.Equal(t, []string{"a1", "b1"}, a.await(t, 2))

		a.reschedule("a2", 0)
		require.Equal(t, []string{"a1", "b1", "a2"}, a.await(t, 3))
	})
}
