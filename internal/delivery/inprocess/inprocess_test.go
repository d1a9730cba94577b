package inprocess_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/inprocess"
)

const transitTimeout = time.Minute

// A bench is a channel with the topic "orders". It must be used in a synctest bubble.
type bench struct {
	t        *testing.T
	channel  *gochannel.GoChannel
	wrappers []message.Subscriber
	ended    chan struct{}
}

func onBench(t *testing.T, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		test(&bench{t: t, channel: gochannel.NewGoChannel(gochannel.Config{}, nil), ended: make(chan struct{})})
	})
}

func (b *bench) register() *inprocess.Receiver {
	r := inprocess.Register(inprocess.Subscription{Topic: "orders", Layers: append(b.wrappers, b.channel), Ended: b.ended})
	b.t.Cleanup(r.Unregister)
	return r
}

func (b *bench) audience() inprocess.Audience {
	return inprocess.AudienceOf([]message.Publisher{b.channel}, "orders")
}

// await expects a message, and waits for its acks in the background.
func (b *bench) await(id string) <-chan inprocess.Outcome {
	acks := b.audience().Expect(id)
	outcome := make(chan inprocess.Outcome, 1)
	go func() {
		defer acks.Forget()
		outcome <- acks.Wait(b.t.Context(), transitTimeout)
	}()
	return outcome
}

func (b *bench) requireWaiting(outcome <-chan inprocess.Outcome) {
	b.t.Helper()
	time.Sleep(10 * transitTimeout)
	require.Empty(b.t, outcome)
}

func receive(r *inprocess.Receiver, id string) *message.Message {
	msg := message.NewMessage(id, nil)
	r.Received(msg)
	return msg
}

func TestEveryReceiverMustAck(t *testing.T) {
	onBench(t, func(b *bench) {
		billing := b.register()
		mail := b.register()
		outcome := b.await("17")

		receive(billing, "17").Ack()
		receive(mail, "18").Ack()
		b.requireWaiting(outcome)

		receive(mail, "17").Nack()
		b.requireWaiting(outcome)

		receive(mail, "17").Ack()
		require.Equal(b.t, inprocess.Acked, <-outcome)
	})
}

func TestEndOfASubscriptionKeepsOnlyItsAcks(t *testing.T) {
	onBench(t, func(b *bench) {
		r := b.register()
		acked := b.await("17")
		unacked := b.await("18")

		receive(r, "17").Ack()
		receive(r, "18")
		close(b.ended)

		require.Equal(b.t, inprocess.Acked, <-acked)
		require.Equal(b.t, inprocess.Unacked, <-unacked)
		require.True(b.t, b.audience().IsStopping())
	})
}

func TestWrapperHasDroppedAMessageOnlyIfTheHandlerIsIdle(t *testing.T) {
	onBench(t, func(b *bench) {
		b.wrappers = []message.Subscriber{struct{ message.Subscriber }{b.channel}}
		r := b.register()
		slow := b.await("17")
		missing := b.await("18")

		running := receive(r, "17")
		b.requireWaiting(slow)
		b.requireWaiting(missing)

		running.Ack()
		require.Equal(b.t, inprocess.Acked, <-slow)
		require.Equal(b.t, inprocess.Dropped, <-missing)
	})
}

func TestAudienceHasOneChannelAndTopic(t *testing.T) {
	onBench(t, func(b *bench) {
		r := b.register()
		other := gochannel.NewGoChannel(gochannel.Config{}, nil)

		require.False(b.t, b.audience().IsEmpty())
		require.True(b.t, inprocess.AudienceOf([]message.Publisher{b.channel}, "payments").IsEmpty())
		require.True(b.t, inprocess.AudienceOf([]message.Publisher{other}, "orders").IsEmpty())

		r.Unregister()
		require.True(b.t, b.audience().IsEmpty())
	})
}
