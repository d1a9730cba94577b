package main

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// localBroker is an in-process subscriber. With a GoChannel, the router would turn the inbox and the outbox off.
type localBroker chan *message.Message

func (b localBroker) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	context.AfterFunc(ctx, func() { close(b) })
	return b, nil
}

func (localBroker) Close() error { return nil }

// send delivers a message and waits for its ack.
func (b localBroker) send(ctx context.Context, id string) error {
	msg := message.NewMessage(id, payload)
	select {
	case b <- msg:
	case <-ctx.Done():
	}

	select {
	case <-msg.Acked():
		return nil
	case <-msg.Nacked():
		return fmt.Errorf("message %s was nacked", id)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// libraryEvents is a router whose handler writes a row and returns an event.
func libraryEvents(t *T, round steadyRound) service {
	work := newWork(round.pool)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: round.arrivals}, watermill.NopLogger{})
	require.NoError(t, err)

	broker := make(localBroker)
	r.AddHandler(consumer, consumer, router.Configure(broker, router.SubscriberConfig{Ordered: router.Off}), "events", nil, func(msg *message.Message) ([]*message.Message, error) {
		event := message.NewMessage(msg.UUID, payload)
		if key := round.key(msg.UUID); key != "" {
			outboxstore.SetOrderingKey(event, key)
		}
		return message.Messages{event}, pgxEffect(msg.Context(), msg.UUID)
	})

	return service{
		run:      r.Run,
		send:     broker.send,
		finished: `SELECT count(*) FROM outbox_messages WHERE state = 'forwarded'`,
	}
}

// libraryAccepted is a durable inbox whose producer and subscriber share a store.
func libraryAccepted(_ *T, round steadyRound) service {
	store := inboxstore.New(newWork(round.pool))
	return service{
		run:      func(ctx context.Context) error { return singleInbox.consumeStore(ctx, store, round.arrivals.record) },
		send:     func(ctx context.Context, id string) error { return accept(ctx, store, consumer, id) },
		finished: `SELECT count(*) FROM inbox_stored WHERE state = 'processed'`,
	}
}
