package outboxstore_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// C5: a delay set with Watermill's delay package becomes the row's due time, so it needs no broker support. An
// elapsed delay is not applied again.
func TestC5_DelayOfWatermillsOwnPackage(t *testing.T) {
	work := testdb.New(t).Work
	outbox := outboxstore.New(work)
	publisher, err := delay.NewPublisher(outbox.Publisher(), delay.PublisherConfig{AllowNoDelay: true})
	require.NoError(t, err)

	// publish returns the row of a message that set has prepared.
	published := 0
	publish := func(set func(ctx context.Context, msg *message.Message)) outboxstore.Row {
		t.Helper()

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			msg := message.NewMessageWithContext(ctx, strconv.Itoa(published), nil)
			set(ctx, msg)
			return publisher.Publish("later", msg)
		}))
		published++

		rows, err := outbox.List(t.Context(), outboxstore.Filter{})
		require.NoError(t, err)
		require.Len(t, rows, published)
		return rows[published-1]
	}

	for name, set := range map[string]func(ctx context.Context, msg *message.Message){
		"message": func(_ context.Context, msg *message.Message) { delay.Message(msg, delay.For(90*time.Minute)) },
		"until": func(_ context.Context, msg *message.Message) {
			delay.Message(msg, delay.Until(time.Now().Add(90*time.Minute)))
		},
		"context": func(ctx context.Context, msg *message.Message) {
			msg.SetContext(delay.WithContext(ctx, delay.For(90*time.Minute)))
		},
	} {
		row := publish(set)
		assert.WithinDuration(t, time.Now().Add(90*time.Minute), row.Envelope.DueAt, time.Minute, name)
		assert.NotEmpty(t, row.Envelope.Message.Metadata[delay.DelayedUntilKey], "Watermill's DelayOnError needs it")
	}

	for name, until := range map[string]string{"past": "2001-01-01T00:00:00Z", "none": ""} {
		row := publish(func(_ context.Context, msg *message.Message) {
			msg.Metadata = message.Metadata{delay.DelayedUntilKey: until, delay.DelayedForKey: "1h"}
		})
		assert.WithinDuration(t, time.Now(), row.Envelope.DueAt, time.Minute, name)
	}

	row := publish(func(_ context.Context, msg *message.Message) {
		delay.Message(msg, delay.For(time.Hour))
		outboxstore.SetDueAt(msg, time.Now().Add(2*time.Hour))
	})

	assert.WithinDuration(t, time.Now().Add(2*time.Hour), row.Envelope.DueAt, time.Minute, "SetDueAt takes precedence")
}
