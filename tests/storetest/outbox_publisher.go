package storetest

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func publisherStagesIntoTheMessagesOwnUnitOfWork(t *testing.T, b *outboxBench) {
	publisher := b.Publisher(outboxstore.PublisherConfig{Describe: func(e *outboxstore.Envelope) { e.Source = "sales" }})

	require.NoError(t, b.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		var messages []*message.Message
		for _, id := range []string{"b", "a"} {
			m := message.NewMessageWithContext(ctx, id, []byte(id))
			outboxstore.SetOrderingKey(m, "key")
			outboxstore.SetIdempotencyKey(m, "tenant", "key of "+id)
			messages = append(messages, m)
		}
		return publisher.Publish("topic", messages...)
	}))
	require.NoError(t, publisher.Close())

	claimed := b.claimUpTo(t, 10)
	require.Equal(t, []string{"b", "a"}, ids(claimed))

	e := claimed[0].Envelope
	assert.Equal(t, "topic", e.Topic)
	assert.Equal(t, "key", e.OrderingKey)
	assert.Equal(t, "tenant", e.Tenant)
	assert.Equal(t, "key of b", e.IdempotencyKey)
	assert.Equal(t, "sales", e.Source)
}

func publisherRefusesAnotherPayloadUnderTheSameID(t *testing.T, b *outboxBench) {
	require.NoError(t, b.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, b.Stage(ctx, "t", message.NewMessage("a", []byte("one"))))
		require.NoError(t, b.Stage(ctx, "t", message.NewMessage("a", []byte("one"))), "a repeat is no error")
		require.NoError(t, b.Stage(ctx, "u", message.NewMessage("a", []byte("two"))), "nor is another topic")

		err := b.Stage(ctx, "t", message.NewMessage("a", []byte("two")))
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		return nil
	}))

	assert.Len(t, b.claimUpTo(t, 10), 2)
}

func publisherWritesNothingWhenOneMessageHasNoUnitOfWork(t *testing.T, b *outboxBench) {
	err := b.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		err := b.Publisher().Publish("t", message.NewMessageWithContext(ctx, "a", nil), message.NewMessage("b", nil))
		require.ErrorIs(t, err, uow.ErrNoTransaction)
		return nil
	})

	require.ErrorIs(t, err, uow.ErrNoTransaction, "the ignored error fails the transaction")
	assert.Empty(t, b.claimUpTo(t, 10))
}

func commitWakes(t *testing.T, b *outboxBench) {
	require.ErrorIs(t, b.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := b.Append(ctx, envelope("a"))
		require.NoError(t, err)
		return errUndo
	}), errUndo)
	assert.Empty(t, storeapi.OutboxOf(b).Wake(), "nothing was committed")

	b.add(t, envelope("a"))
	assert.Len(t, storeapi.OutboxOf(b).Wake(), 1)

	<-storeapi.OutboxOf(b).Wake()
	b.add(t, envelope("a"))
	assert.Empty(t, storeapi.OutboxOf(b).Wake(), "nothing is new")
}

func checkNamesTheRemedy(t *testing.T, b *outboxBench) {
	require.NoError(t, b.Check(t.Context()))

	// Other tests reuse the database, so each change is undone before its result is checked.
	b.doTable(t, "ALTER TABLE %s RENAME TO storetest_hidden")
	err := b.Check(t.Context())
	b.doTable(t, "ALTER TABLE storetest_hidden RENAME TO %s")
	assert.ErrorContains(t, err, "migrate up", "the version alone is no proof")

	b.doTable(t, "ALTER TABLE %s RENAME COLUMN source TO storetest_hidden")
	err = b.Check(t.Context())
	b.doTable(t, "ALTER TABLE %s RENAME COLUMN storetest_hidden TO source")
	assert.ErrorContains(t, err, "source")

	version := b.work.Dialect().Rewrite("inbox_schema")
	b.do(t, "UPDATE "+version+" SET version = version + 1")
	err = b.Check(t.Context())
	b.do(t, "UPDATE "+version+" SET version = version - 1")
	assert.ErrorContains(t, err, "upgrade")
}
