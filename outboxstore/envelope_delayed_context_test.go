package outboxstore_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// delays returns the delay of each message in the outbox, in insertion order.
func delays(t *testing.T, outbox *outboxstore.Store) (all []time.Duration) {
	rows, err := outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)

	for _, row := range rows {
		all = append(all, time.Until(row.Envelope.DueAt))
	}
	require.NotEmpty(t, all)
	return all
}

func delayedBy(ctx context.Context, d time.Duration) context.Context {
	return delay.WithContext(ctx, delay.For(d))
}

// delayedMessages returns messages with these delays in hours: 1, none, 2, 3, 4, an explicit 0, and none.
func delayedMessages(ctx context.Context) []*message.Message {
	inTwoHours := time.Now().Add(2 * time.Hour).In(time.FixedZone("", -5*3600))
	all := []*message.Message{
		message.NewMessageWithContext(delayedBy(ctx, time.Hour), "for", nil),
		message.NewMessageWithContext(ctx, "none", nil),
		message.NewMessageWithContext(delay.WithContext(ctx, delay.Until(inTwoHours)), "until", nil),
		message.NewMessageWithContext(delayedBy(ctx, time.Hour), "metadata", nil),
		message.NewMessageWithContext(delayedBy(ctx, time.Hour), "due", nil),
		message.NewMessageWithContext(delay.WithContext(delayedBy(ctx, time.Hour), delay.Delay{}), "zero", nil),
		message.NewMessageWithContext(ctx, "no due time", nil),
	}

	all[0].Metadata = nil
	delay.Message(all[3], delay.For(3*time.Hour))
	outboxstore.SetDueAt(all[4], time.Now().Add(4*time.Hour))
	all[6].Metadata[delay.DelayedForKey] = "1h"

	return all
}

func TestC5_DelayInAContext(t *testing.T) {
	const call = 9 * time.Hour // the delay of the context that is passed with the messages
	type store = *outboxstore.Store

	for name, c := range map[string]struct {
		fallback time.Duration // the delay of a message that has none
		options  []uow.Option
		add      func(ctx context.Context, outbox store) error
	}{
		"Publish": {
			add: func(ctx context.Context, outbox store) error {
				return outbox.Publisher().Publish("t", delayedMessages(ctx)...)
			},
		},
		"AutoCommit": {
			options: []uow.Option{uow.ReadOnly()}, // SQLite has one writer
			add: func(ctx context.Context, outbox store) error {
				publisher := outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
				return publisher.Publish("t", delayedMessages(uow.Detach(ctx))...)
			},
		},
		"Collect": {
			add: func(ctx context.Context, outbox store) error {
				collecting, collected := storeapi.OutboxOf(outbox).Collect(context.Background())
				if err := outbox.Publisher().Publish("t", delayedMessages(collecting)...); err != nil {
					return err
				}
				return collected.Insert(delayedBy(ctx, call))
			},
		},
		"Stage": {
			fallback: call,
			add: func(ctx context.Context, outbox store) error {
				return outbox.Stage(delayedBy(ctx, call), "t", delayedMessages(context.Background())...)
			},
		},
		"Append": {
			fallback: call,
			add: func(ctx context.Context, outbox store) error {
				var envelopes []outboxstore.Envelope
				for _, msg := range delayedMessages(context.Background()) {
					envelopes = append(envelopes, outboxstore.FromMessage("t", msg))
				}
				_, err := outbox.Append(delayedBy(ctx, call), envelopes...)
				require.Empty(t, envelopes[1].Message.Metadata, "the arguments are not modified")
				return err
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				outbox := newStore(t)

				require.NoError(t, outbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
					return c.add(ctx, outbox)
				}, c.options...))

				want := []time.Duration{time.Hour, c.fallback, 2 * time.Hour, 3 * time.Hour, 4 * time.Hour, 0, 0}
				require.Equal(t, want, delays(t, outbox))
			})
		})
	}
}

func TestC5_DelayThroughTheCQRSBuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outbox := newStore(t)
		topic := func(name string) func(string) string { return func(string) string { return name } }
		commands, err := cqrs.NewCommandBus(outbox.Publisher(), topic("commands"), cqrs.JSONMarshaler{})
		require.NoError(t, err)
		events, err := cqrs.NewEventBus(outbox.Publisher(), topic("events"), cqrs.JSONMarshaler{})
		require.NoError(t, err)

		require.NoError(t, outbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, commands.Send(delayedBy(ctx, 8*time.Second), struct{}{}))
			inAnHour := delay.Until(time.Now().Add(time.Hour))
			require.NoError(t, events.Publish(delay.WithContext(ctx, inAnHour), struct{}{}))
			return events.Publish(ctx, struct{}{})
		}))

		require.Equal(t, []time.Duration{8 * time.Second, time.Hour, 0}, delays(t, outbox))
	})
}
