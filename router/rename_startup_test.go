package router_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// flakyNamingStore is a store that fails to record the first name.
type flakyNamingStore struct {
	storeapi.Inbox
	failed *atomic.Bool
}

func (s flakyNamingStore) NameConsumer(ctx context.Context, consumer, former string) (bool, error) {
	if !s.failed.Swap(true) {
		return false, errors.New("connection reset")
	}
	return s.Inbox.NameConsumer(ctx, consumer, former)
}

func TestA1_FailedStartupDoesNotRenameConsumers(t *testing.T) {
	t.Parallel()

	work := uow.New(uow.SQLX(openSQLite(t)), dialect.SQLite)
	var runs atomic.Int64
	handle := func(*message.Message) error {
		runs.Add(1)
		return nil
	}

	release := func(service string, store router.Inbox) *bench {
		return newBench(t, func(c *router.Config) {
			*c = router.Config{Inbox: store, Service: service, AcceptWarnings: []string{"service_has_unprefixed_rows"}}
		})
	}

	// Watermill starts the handlers in random order. The first gets a message, and the second fails.
	failing := release("shop", inboxstore.New(work))
	in := make(chan *message.Message)
	var subscriptions atomic.Int64
	for _, name := range []string{"billing", "shipping"} {
		subscriber := fake.SubscriberFunc(func(ctx context.Context, topic string) (<-chan *message.Message, error) {
			if subscriptions.Add(1) == 1 {
				return fake.Subscriber(in).Subscribe(ctx, topic)
			}

			msg := message.NewMessage("a", nil)
			in <- msg

			select {
			case <-msg.Acked():
			case <-time.After(50 * time.Millisecond): // a slow broker
			}

			return nil, errors.New("access refused")
		})
		failing.AddConsumerHandler(name, name, subscriber, handle)
	}

	require.ErrorContains(t, failing.Run(t.Context()), "access refused")
	require.Zero(t, runs.Load(), "the previous release would handle the message again")

	deliver := func(service string, store router.Inbox) {
		b := release(service, store)
		var messages []*message.Message
		for _, name := range []string{"billing", "shipping"} {
			in := make(chan *message.Message, 1)
			msg := message.NewMessage("a", nil)
			in <- msg
			messages = append(messages, msg)
			b.AddConsumerHandler(name, name, fake.Subscriber(in), handle)
		}

		stop := testutil.Run(t, b)
		for _, msg := range messages {
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		stop()
		time.Sleep(2 * time.Millisecond) // SQLite's clock has millisecond resolution
	}

	// The previous release handles both messages. The next one, whose first rename fails, skips them.
	deliver("", inboxstore.New(work))
	store := inboxstore.New(work)
	deliver("shop", inboxtest.WithProtocol(store, flakyNamingStore{Inbox: storeapi.InboxOf(store), failed: &atomic.Bool{}}))

	require.EqualValues(t, 2, runs.Load())
}
