package outboxstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func withOptions(due time.Time) *message.Message {
	msg := message.NewMessage("1", nil)
	outboxstore.SetDueAt(msg, due)
	outboxstore.SetOrderingKey(msg, "order-1")
	outboxstore.SetIdempotencyKey(msg, "acme", "timeout-1")
	return msg
}

func TestOptionsSurviveSetContext(t *testing.T) {
	work := testdb.New(t).Work
	due := time.Now().Add(time.Hour)
	outbox := outboxstore.New(work)
	msg := withOptions(due)

	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		msg.SetContext(ctx)
		return outbox.Publisher().Publish("timeouts", msg)
	}))

	row, err := outbox.Read(t.Context(), 1)
	require.NoError(t, err)

	e := row.Envelope
	require.Equal(t, "order-1", e.OrderingKey)
	require.Equal(t, "acme", e.Tenant)
	require.Equal(t, "timeout-1", e.IdempotencyKey)
	require.WithinDuration(t, due, e.DueAt, time.Microsecond)
	require.Empty(t, e.Message.Metadata)
	require.Empty(t, msg.Metadata)
}

func TestOptionsBelongToOneMessage(t *testing.T) {
	msg := withOptions(time.Now())

	for _, other := range []*message.Message{msg.Copy(), message.NewMessageWithContext(msg.Context(), msg.UUID, nil)} {
		require.Equal(t, outboxstore.Envelope{Message: other}, outboxstore.FromMessage("", other))
	}

	outboxstore.SetDetails(msg, outboxstore.Envelope{})
	require.Equal(t, outboxstore.Envelope{Message: msg}, outboxstore.FromMessage("", msg))
}

// relayPublisher adds each message to another outbox.
type relayPublisher struct {
	message.Publisher
	work *uow.UnitOfWork
}

func (r relayPublisher) Publish(topic string, messages ...*message.Message) error {
	return r.work.Do(context.Background(), func(ctx context.Context) error {
		messages[0].SetContext(ctx)
		return r.Publisher.Publish(topic, messages...)
	})
}

func TestForwardedMessageDoesNotKeepOptionsInANewContext(t *testing.T) {
	first := newStore(t)
	second := newStore(t)
	require.NoError(t, first.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		return first.Stage(ctx, "timeouts", withOptions(time.Now().Add(-time.Hour)))
	}))

	toSecond := relayPublisher{Publisher: second.Publisher(), work: second.UnitOfWork()}
	forwarder, err := outboxstore.NewForwarder(first, toSecond, outboxstore.ForwarderConfig{})
	require.NoError(t, err)

	_, err = forwarder.RunOnce(t.Context())
	require.NoError(t, err)

	row, err := second.Read(t.Context(), 1)
	require.NoError(t, err)
	require.Empty(t, row.Envelope.OrderingKey+row.Envelope.IdempotencyKey)
}
