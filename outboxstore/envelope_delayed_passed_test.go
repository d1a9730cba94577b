package outboxstore_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// reminderAfter returns a message with the metadata of one that was just delivered after the given delay.
func reminderAfter(ctx context.Context, earlier time.Duration) *message.Message {
	msg := message.NewMessageWithContext(ctx, "reminder", nil)
	delay.Message(msg, delay.For(earlier))
	time.Sleep(earlier)
	return msg
}

func TestC5_PassedDelayDoesNotHideANewOne(t *testing.T) {
	const day = 24 * time.Hour

	writers := map[string]func(context.Context, *outboxstore.Store, time.Duration) error{
		"Publish": func(ctx context.Context, outbox *outboxstore.Store, earlier time.Duration) error {
			msg := reminderAfter(ctx, earlier)
			msg.SetContext(delayedBy(ctx, day))
			return outbox.Publisher().Publish("t", msg)
		},
		"Stage": func(ctx context.Context, outbox *outboxstore.Store, earlier time.Duration) error {
			msg := reminderAfter(context.Background(), earlier)
			return outbox.Stage(delayedBy(ctx, day), "t", msg)
		},
		"Append": func(ctx context.Context, outbox *outboxstore.Store, earlier time.Duration) error {
			msg := reminderAfter(context.Background(), earlier)
			_, err := outbox.Append(delayedBy(ctx, day), outboxstore.FromMessage("t", msg))
			return err
		},
	}

	for name, write := range writers {
		for _, earlier := range []time.Duration{0, 200 * time.Millisecond, time.Hour} {
			t.Run(name+" after "+earlier.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					outbox := newStore(t)

					require.NoError(t, outbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
						return write(ctx, outbox, earlier)
					}))

					require.InDelta(t, day, delays(t, outbox)[0], float64(time.Second))
				})
			})
		}
	}
}

func TestC5_PassedDelayDoesNotHideTheDelayOfAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inboxstore.New(testdb.New(t).Work)
		msg := reminderAfter(t.Context(), time.Hour)
		envelope := inboxstore.Envelope{Consumer: "reminders", Envelope: outboxstore.FromMessage("t", msg)}

		_, err := store.AcceptOwn(delayedBy(t.Context(), 24*time.Hour), envelope)
		require.NoError(t, err)

		found, err := store.Find(t.Context(), inbox.Lookup{Consumer: "reminders", MessageID: msg.UUID})
		require.NoError(t, err)
		require.Len(t, found, 1)
		require.Equal(t, 24*time.Hour, time.Until(found[0].At))
	})
}
