package outboxstore_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func delayedUntil(ctx context.Context, text string) *message.Message {
	msg := message.NewMessageWithContext(ctx, "1", nil)
	msg.Metadata.Set(delay.DelayedUntilKey, text)
	return msg
}

func TestC5_UnreadableDelayIsRejected(t *testing.T) {
	millisAsSeconds := delay.Until(time.Unix(time.Now().UnixMilli(), 0))

	for name, create := range map[string]func(context.Context) *message.Message{
		"word":         func(ctx context.Context) *message.Message { return delayedUntil(ctx, "tomorrow") },
		"no time zone": func(ctx context.Context) *message.Message { return delayedUntil(ctx, "2999-01-01T00:00:00") },
		"UTC year": func(ctx context.Context) *message.Message {
			return delayedUntil(ctx, "9999-12-31T23:00:00-02:00")
		},
		"context": func(ctx context.Context) *message.Message {
			return message.NewMessageWithContext(delay.WithContext(ctx, millisAsSeconds), "1", nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			work := testdb.New(t).Work
			outbox := outboxstore.New(work)

			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				_, appendErr := outbox.Append(ctx, outboxstore.Envelope{Topic: "later", Message: create(ctx)})
				stageErr := outbox.Stage(ctx, "later", create(ctx))
				publishErr := outbox.Publisher().Publish("later", create(ctx))

				for _, err := range []error{appendErr, stageErr, publishErr} {
					require.ErrorIs(t, err, outboxstore.ErrInvalid)
					require.ErrorContains(t, err, delay.DelayedUntilKey)
				}
				return nil
			}))

			rows, err := outbox.List(t.Context(), outboxstore.Filter{})
			require.NoError(t, err)
			require.Empty(t, rows)
		})
	}
}

func TestC5_VariantsOfADelayHaveOneDueTime(t *testing.T) {
	const text = "2999-01-01T10:00:00Z"
	due := time.Date(2999, 1, 1, 10, 0, 0, 0, time.UTC)

	for _, e := range []outboxstore.Envelope{
		{Message: delayedUntil(t.Context(), strings.ToLower(text))},
		{Message: delayedUntil(t.Context(), " "+text+"\n")},
		{Message: delayedUntil(t.Context(), "2999-01-01 12:00:00+02:00")},
		{Message: delayedUntil(t.Context(), "overridden"), DueAt: due},
	} {
		outbox := newStore(t)
		e.Topic = "later"

		results, err := outbox.AppendOwn(t.Context(), e)
		require.NoError(t, err)

		row, err := outbox.Read(t.Context(), results[0].Seq)
		require.NoError(t, err)
		require.Equal(t, due, row.Envelope.DueAt.UTC(), e.Message.Metadata)
	}
}
