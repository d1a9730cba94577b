//go:build extended

package control_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

type pauseOrder struct{ ID string }

func TestF1_HandlersOfEveryKindObeyAPause(t *testing.T) {
	type setup struct {
		*router.Router
		subscriber message.Subscriber
		handle     message.NoPublishHandlerFunc
	}

	for name, add := range map[string]func(*testing.T, setup){
		"leased": func(_ *testing.T, s setup) {
			s.AddConsumerHandler("billing", "orders", router.Configure(s.subscriber, router.SubscriberConfig{Mode: router.Leased, EnableInbox: router.On}), s.handle)
		},
		"cqrs": func(t *testing.T, s setup) {
			processor, err := cqrs.NewCommandProcessorWithConfig(s.Router.Router, cqrs.CommandProcessorConfig{
				GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "orders", nil },
				SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
					return s.subscriber, nil
				},
				Marshaler: cqrs.JSONMarshaler{},
			})
			require.NoError(t, err)
			require.NoError(t, processor.AddHandlers(cqrs.NewCommandHandler("billing", func(ctx context.Context, _ *pauseOrder) error {
				return s.handle(cqrs.OriginalMessageFromCtx(ctx))
			})))
		},
		"embedded": func(_ *testing.T, s setup) {
			s.Router.Router.AddNoPublisherHandler("billing", "orders", s.subscriber, s.handle)
		},
	} {
		for when, enable := range map[string]router.Switch{"stored": router.On, "stored, late": router.On, "held": router.Auto} {
			if name == "leased" && when == "held" {
				continue // leased mode needs the inbox
			}

			t.Run(name+", "+when, func(t *testing.T) {
				onFakeClock(t, func(t *testing.T, s stores) {
					var runs pauseRuns
					channel := gochannel.NewGoChannel(gochannel.Config{}, watermill.NopLogger{})
					subscriber := router.Configure(channel, router.SubscriberConfig{EnableInbox: enable})
					pauseBilling(t, s)

					r := startPauseRouter(t, s, func(r *router.Router) {
						r.AddConsumerHandler("shipping", "parcels", newPauseBroker(1), runs.handle)
						if when != "stored, late" {
							add(t, setup{r, subscriber, runs.handle})
						}
					})

					if when == "stored, late" {
						add(t, setup{r.Router, subscriber, runs.handle})
						require.NoError(t, r.RunHandlers(t.Context()))
					}

					ids := pauseIDs(3)
					for _, id := range ids {
						msg, err := cqrs.JSONMarshaler{NewUUID: func() string { return id }}.Marshal(pauseOrder{id})
						require.NoError(t, err)
						require.NoError(t, channel.Publish("orders", msg))
					}

					time.Sleep(25 * time.Second)
					require.Empty(t, runs.list())
					require.Equal(t, when != "held", pauseStored(t, s).Waiting == 3)

					pauseEnd(t, s)
					time.Sleep(5 * time.Second)
					require.ElementsMatch(t, ids, runs.list())
					require.Zero(t, pauseStored(t, s))
				})
			})
		}
	}
}

func TestF1_MessagesStoredDuringAPauseCanBeCanceledAndErased(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		store := s.inbox.(*inboxstore.Store)
		pauseBilling(t, s)
		startPauseRouter(t, s, func(r *router.Router) { r.AddConsumerHandler("billing", "orders", broker, runs.handle) })
		broker.Send("canceled", "a", "erased", "b")
		testutil.EventuallyEqual(t, "the acks", 4, broker.Acks)
		_, err := store.Cancel(t.Context(), "billing", "canceled")
		require.NoError(t, err)

		_, err = store.Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
		require.NoError(t, err)
		broker.Send("canceled", "erased")
		testutil.EventuallyEqual(t, "the redeliveries' acks", 6, broker.Acks)
		require.EqualValues(t, 2, pauseStored(t, s).Waiting)

		pauseEnd(t, s)
		broker.Send("canceled", "erased", "c")
		require.Equal(t, []string{"a", "b", "c"}, runs.await(t, 3))
	})
}

func TestF1_RenamedConsumerSkipsItsDuplicatesAfterAPause(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		add := func(r *router.Router) { r.AddConsumerHandler("billing", "orders", broker, runs.handle) }
		old := startPauseRouter(t, s, add)
		broker.Send("a")
		runs.await(t, 1)
		old.stop()
		time.Sleep(10 * time.Millisecond) // only rows from before the rename count
		require.NoError(t, inboxtest.RecordSwitch(t.Context(), s.work, "shop/billing"))

		_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "shop/billing"})
		require.NoError(t, err)

		startPauseRouterWith(t, router.Config{Inbox: s.inbox, Service: "shop"}, add)
		broker.Send("a", "b")
		testutil.EventuallyEqual(t, "the acks", 3, broker.Acks)
		require.Equal(t, []string{"a"}, runs.list())

		_, err = s.inbox.Resume(t.Context(), "shop/billing")
		require.NoError(t, err)
		require.Equal(t, []string{"a", "b"}, runs.await(t, 2))
	})
}

// pauseStarved is a store whose pauses can be read only in a handler's transaction, as with an
// exhausted pool, or a pool that needs a tenant in the context.
type pauseStarved struct {
	*inboxstore.Store
	wait bool
}

func (p pauseStarved) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if _, err := p.UnitOfWork().Conn(ctx); !errors.Is(err, uow.ErrNoTransaction) {
		return p.Store.Pauses(ctx)
	}
	if p.wait {
		<-ctx.Done()
	}
	return nil, errors.New("no connection")
}

func TestF1_HandlersContinueIfThePollFails(t *testing.T) {
	for _, wait := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T, s stores) {
			_, err := s.inbox.Pause(t.Context(), unrelatedPause)
			require.NoError(t, err)

			s.inbox = pauseStarved{s.inbox.(*inboxstore.Store), wait}
			var runs pauseRuns
			broker := newPauseBroker(1)
			r := startPauseRouter(t, s, func(r *router.Router) {
				r.AddConsumerHandler("billing", "orders", router.Configure(broker, router.SubscriberConfig{EnableAccepted: router.Off}), func(msg *message.Message) error {
					time.Sleep(250 * time.Millisecond)
					return runs.handle(msg)
				})
			})

			broker.Send(pauseIDs(40)...)
			time.Sleep(11*time.Second + time.Millisecond) // 10 s of work, and at most 250 ms of waiting per 3 s
			require.Len(t, runs.list(), 40)
			require.Empty(t, r.logs.Captured()[watermill.ErrorLogLevel])
		})
	}
}
