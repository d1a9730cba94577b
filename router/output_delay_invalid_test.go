package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// unreadableDelay returns a time so far in the future that its text cannot be parsed.
func unreadableDelay() delay.Delay { return delay.Until(time.Unix(time.Now().UnixMilli(), 0)) }

// acceptedBy returns the envelope with which the consumer's durable inbox accepts msg.
func acceptedBy(consumer string, msg *message.Message) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: consumer, Topic: "in", Message: msg}
}

// The due time of the message's inbox row must not hide its new delay.
func TestC5_AcceptedMessageWithAnUnreadableNewDelayIsNotPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.AddHandler("h", "in", b.subscriber(), "out", nil, func(msg *message.Message) ([]*message.Message, error) {
			delay.Message(msg, unreadableDelay())
			return message.Messages{msg}, nil
		})

		_, err := b.inbox.AcceptOwn(t.Context(), acceptedBy("h", message.NewMessage("1", nil)))
		require.NoError(t, err)
		require.Empty(t, b.outgoing(t))
		require.Contains(t, b.log.String(), delay.DelayedUntilKey)
	})
}

func TestC5_AcceptWritesNothingIfADelayIsUnreadable(t *testing.T) {
	plain := t.Context()
	delayed := delay.WithContext(t.Context(), unreadableDelay())
	for name, c := range map[string]struct{ call, message context.Context }{
		"call":    {call: delayed, message: plain},
		"message": {call: plain, message: delayed},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			valid := acceptedBy("a", message.NewMessage("1", nil))
			valid.DueAt = time.Now()

			require.NoError(t, b.cfg.UnitOfWork.Do(c.call, func(ctx context.Context) error {
				_, err := b.inbox.Accept(ctx, valid,
					acceptedBy("a", message.NewMessageWithContext(c.message, "2", nil)))
				require.ErrorIs(t, err, outboxstore.ErrInvalid)
				return nil
			}))

			found, err := b.inbox.Find(t.Context(), inboxstore.Lookup{MessageID: "1"})
			require.NoError(t, err)
			require.Empty(t, found)
		})
	}
}
