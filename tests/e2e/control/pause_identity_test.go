//go:build extended

package control_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// eventOf returns the part of the UUID before the slash. "x" and "x/2" are therefore copies of one event.
func eventOf(msg *message.Message) string {
	id, _, _ := strings.Cut(msg.UUID, "/")
	return id
}

// startByEvent starts a consumer whose MessageID function is eventOf. It has a middleware, which could change that ID.
func startByEvent(t *testing.T, s stores, handle message.NoPublishHandlerFunc) *pauseBroker {
	t.Helper()

	broker := newPauseBroker(1)
	cfg := router.SubscriberConfig{
		MessageID:      eventOf,
		Retry:          router.Retry{Tries: 1, Pauses: []time.Duration{time.Minute}},
		AcceptWarnings: []string{"message_id_reused"}, // the copies of an event have different payloads
	}

	startPauseRouter(t, s, func(r *router.Router) {
		r.AddMiddleware(wmmiddleware.CorrelationID)
		r.AddConsumerHandler("billing", "orders", router.Configure(broker, cfg), handle)
	})

	return broker
}

func (b *pauseBroker) sendAndAwaitAcks(t *testing.T, ids ...string) {
	t.Helper()
	want := b.Acks() + len(ids)
	b.Send(ids...)
	testutil.EventuallyEqual(t, "the acks", want, b.Acks)
}

func TestF1_PausedDuplicateOfAProcessedMessageIsNotStored(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := startByEvent(t, s, runs.handle)
		broker.sendAndAwaitAcks(t, "x")
		pauseBilling(t, s)

		broker.sendAndAwaitAcks(t, "x/2", "x", "y")
		require.EqualValues(t, 1, pauseStored(t, s).Waiting)
		require.Equal(t, []string{"x"}, runs.list())

		pauseEnd(t, s)
		require.Equal(t, []string{"x", "y"}, runs.await(t, 2))
	})
}

func TestF1_PausedDuplicateOfAWithdrawnMessageIsNotStored(t *testing.T) {
	for name, withdraw := range map[string]func(context.Context, stores) error{
		"canceled": func(ctx context.Context, s stores) error {
			_, err := s.inbox.(*inboxstore.Store).Cancel(ctx, "billing", "x")
			return err
		},
		"erased": func(ctx context.Context, s stores) error {
			_, err := s.inbox.(*inboxstore.Store).Erase(ctx, inbox.Erasure{MessageID: "x"})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				var runs pauseRuns
				pauseBilling(t, s)
				broker := startByEvent(t, s, runs.handle)
				broker.sendAndAwaitAcks(t, "x")
				require.NoError(t, withdraw(t.Context(), s))
				broker.sendAndAwaitAcks(t, "x", "x/2", "y")
				require.EqualValues(t, 1, pauseStored(t, s).Waiting)

				pauseEnd(t, s)
				time.Sleep(time.Minute)
				require.Equal(t, []string{"y"}, runs.list())
			})
		})
	}
}

func TestF1_PausedCopiesOfARetryingMessageRunOnce(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		var failed atomic.Bool
		broker := startByEvent(t, s, func(msg *message.Message) error {
			if !failed.Swap(true) {
				return errors.New("planned")
			}
			return runs.handle(msg)
		})

		broker.sendAndAwaitAcks(t, "x")
		pauseBilling(t, s)
		broker.sendAndAwaitAcks(t, "x/2", "x/3")
		pauseEnd(t, s)

		time.Sleep(5 * time.Minute)
		require.Len(t, runs.list(), 1)
		require.Zero(t, pauseStored(t, s))
	})
}

// Before the middleware runs, all messages have the key of the processed message.
func TestF1_IdempotencyKeyOfAStoredMessageFollowsTheMiddlewares(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		cfg := router.SubscriberConfig{IdempotencyKey: func(msg *message.Message) (tenant, key string) {
			return "", "key" + msg.Metadata.Get("key")
		}}
		startPauseRouter(t, s, func(r *router.Router) {
			r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					_, key, _ := strings.Cut(msg.UUID, "/")
					msg.Metadata.Set("key", key)
					return next(msg)
				}
			})
			r.AddConsumerHandler("billing", "orders", router.Configure(broker, cfg), runs.handle)
		})

		broker.sendAndAwaitAcks(t, "a")
		pauseBilling(t, s)
		broker.sendAndAwaitAcks(t, "b/1", "c/1", "d", "e/2")
		pauseEnd(t, s)
		require.Equal(t, []string{"a", "b/1", "e/2"}, runs.await(t, 3))
	})
}
