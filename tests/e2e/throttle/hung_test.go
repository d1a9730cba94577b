//go:build extended

package throttle

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

func TestA20_InterruptedMessageDoesNotTakeTheSlotFirst(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, s *site) {
		one := throttle.Config{Total: throttle.Rule{Running: 1}}
		s.accept(envelopes("", "a", "a", 20), envelopes("", "b", "b", 2), envelopes("", "", "c", 1))
		r, err := router.New(router.Config{Inbox: s.inbox, CloseTimeout: 100 * time.Millisecond}, s.log)
		require.NoError(t, err)

		r.AddConsumerHandler(consumer, consumer, router.Configure(s.subscriber(s.inbox, one), router.SubscriberConfig{Mode: router.Leased}),
			func(msg *message.Message) error {
				err := s.record(msg)
				<-t.Context().Done() // ignores the message's context
				return err
			})

		ctx, stop := context.WithCancel(t.Context())
		defer stop()

		// The result of Run is not checked, because the shutdown times out.
		_, err = testutil.Start(ctx, r)
		require.NoError(t, err)

		s.awaitStarts(1)
		stop()
		s.awaitRows(0, "shop_stored WHERE state = 'leased'")

		s.replica(router.Config{}, router.Leased, one, s.record)
		require.Equal(t, []string{"a0", "b0", "b1", "c0", "a0", "a1"}, s.awaitStarts(6)[:6])
	})
}

func TestA15_TakeoverCancelsThrottledHandler(t *testing.T) {
	onEachDatabase(t, func(_ *testing.T, s *site) {
		s.accept(envelopes("", "", "a", 1))
		settings := router.Config{Accepted: inboxstore.SubscriberConfig{Lease: time.Second}}
		s.replica(settings, router.Leased, throttle.Config{Total: throttle.Rule{Running: 1}}, func(msg *message.Message) error {
			if err := s.record(msg); len(s.started()) > 1 {
				return err
			}
			<-msg.Context().Done()
			return s.record(message.NewMessage(context.Cause(msg.Context()).Error(), nil))
		})

		s.awaitStarts(1)
		s.exec("UPDATE shop_stored SET lease_token = 'other'")
		require.Contains(s.t, s.awaitStarts(2)[1], "lease on the message was lost")
	})
}
