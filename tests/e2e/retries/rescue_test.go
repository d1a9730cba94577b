package retries_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// limitedBroker has a delivery limit, and asks the router to rescue messages.
type limitedBroker struct {
	*broker
	subscribed chan *traits.Rescue
}

func newLimitedBroker(t *testing.T) limitedBroker {
	return limitedBroker{newBroker(t), make(chan *traits.Rescue, 1)}
}

func (b limitedBroker) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	out, err := b.broker.Subscribe(ctx, topic)
	b.subscribed <- traits.OfferRescue(ctx)
	return out, err
}

func (limitedBroker) GiveBack(m *message.Message) { m.Nack() }

func (b limitedBroker) rescue(m *message.Message) {
	b.t.Helper()
	m.SetContext(delivery.WithBrokerInfo(b.ctx, delivery.BrokerInfo{NearDeliveryLimit: true}))
	b.out <- m
	require.True(b.t, b.acked(m))
}

// Any handler could crash the process, so none runs before the rescue is done.
func TestA23_NoHandlerRunsDuringTheRescue(t *testing.T) {
	onAllStores(t, func(t *testing.T, a *app) {
		runs := a.countRuns()
		r := a.newRouter()
		limited := newLimitedBroker(t)
		other := newBroker(t)
		r.AddConsumerHandler("billing", "orders", router.Configure(limited, a.sub), a.handler)
		r.AddConsumerHandler("mail", "orders", other, a.handler)
		a.run(r)
		rescue := <-limited.subscribed

		mail := other.push(msg("mail"))
		require.True(t, rescue.CanStore(t.Context()))

		for _, id := range []string{"a", "b", "a"} {
			limited.rescue(msg(id))
		}

		if a.hasFakeClock {
			advance(10 * time.Second)
		}

		require.Zero(t, runs.Load())
		require.Zero(t, a.attempts("a"))

		rescue.EndScan()
		require.True(t, other.acked(mail))
		require.ElementsMatch(t, []string{"a", "b", "mail"}, a.finish())
	})
}

func TestA23_RescueIsImpossibleWithoutAnInbox(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		r := a.newRouter()
		b := newLimitedBroker(t)
		r.AddConsumerHandler("billing", "orders", router.Configure(b, router.SubscriberConfig{EnableInbox: router.Off}), a.handler)
		a.run(r)
		require.False(t, (<-b.subscribed).CanStore(t.Context()))
	})
}

// Watermill subscribes in random order. If the limited broker is first, its rescue must complete.
func TestA23_FailedStartupFinishesTheRescue(t *testing.T) {
	for rescued := false; !rescued && !t.Failed(); {
		onFakeClock(t, func(t *testing.T, a *app) {
			r := a.newRouter()
			b := newLimitedBroker(t)
			done := make(chan error, 1)
			r.AddConsumerHandler("billing", "orders", router.Configure(b, a.sub), a.handler)
			failing := fake.SubscriberFunc(func(context.Context, string) (<-chan *message.Message, error) { return nil, errDown })
			r.AddConsumerHandler("mail", "orders", failing, a.handler)
			go func() { done <- r.Run(t.Context()) }()
			advance(time.Second)

			rescued = len(b.subscribed) > 0
			if rescued {
				b.rescue(msg("a"))
				(<-b.subscribed).EndScan()
			}

			require.ErrorIs(t, <-done, errDown)
			require.Empty(t, a.effects.all())
		})
	}
}

func TestA23_B12_RescueKeepsMessagesThatShareAnID(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		r := a.newRouter()
		b := newLimitedBroker(t)
		r.AddMiddleware(qualifyID)
		r.AddConsumerHandler("billing", "orders", router.Configure(b, a.sub), a.handler)
		a.run(r)

		var concurrent sync.WaitGroup
		for _, region := range []string{"north", "south", "east", "north", "south", "east"} {
			concurrent.Go(func() { b.rescue(withPayload("1", region)) })
		}

		concurrent.Wait()
		(<-b.subscribed).EndScan()
		a.drain()
		require.Empty(t, a.effects.all(), "the middleware changes every ID")

		a.replayWithMessageID(qualifiedID)
		require.ElementsMatch(t, []string{"north", "south", "east"}, a.finish())
	})
}

// lateBroker finishes subscribing only after the first handler has acked a message.
func lateBroker(t *testing.T, first chan *message.Message) message.Subscriber {
	b := newBroker(t)
	return fake.AfterSubscribe(b, func(context.Context) {
		select {
		case m := <-first:
			<-m.Acked()
		default:
			first <- b.push(msg("a"))
		}
	})
}

// The first handler waits for the checks of the second, whose Subscribe waits for the first handler's ack.
func TestStartupContinuesAfter30SecondsIfSubscribeWaitsForAnAck(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		r := a.newRouter()
		first := make(chan *message.Message, 1)
		began := time.Now()
		r.AddConsumerHandler("billing", "orders", lateBroker(t, first), a.handler)
		r.AddConsumerHandler("mail", "orders", lateBroker(t, first), a.handler)
		a.run(r)
		require.Equal(t, 30*time.Second, time.Since(began)) // by the fake clock
		require.Equal(t, []string{"a"}, a.finish())
	})
}
