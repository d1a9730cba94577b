package outboxstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestAutoCommit(t *testing.T) {
	work := uow.NewMemory()
	errRollback := errors.New("roll back")
	outbox := outboxstore.NewMemory(work)
	publisher := outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
	publish := func(ctx context.Context, id string) error {
		return publisher.Publish("t", message.NewMessageWithContext(ctx, id, nil))
	}

	require.NoError(t, publish(t.Context(), "outside"))
	require.ErrorIs(t, publisher.Publish("t", message.NewMessage("beside a conflict", nil), message.NewMessage("outside", []byte("other"))), outboxstore.ErrConflict)

	var ended context.Context
	require.ErrorIs(t, work.Do(t.Context(), func(ctx context.Context) error {
		ended = ctx
		require.NoError(t, publish(ctx, "rolled back"))
		require.NoError(t, publish(uow.Detach(ctx), "detached"))
		require.ErrorIs(t, publish(context.Background(), "lost context"), uow.ErrNoTransaction)
		require.ErrorIs(t, publisher.Publish("t", message.NewMessageWithContext(ctx, "mixed", nil), message.NewMessage("mixed too", nil)), uow.ErrNoTransaction)
		return errRollback
	}), errRollback)
	require.ErrorIs(t, publish(ended, "ended"), uow.ErrEnded)

	require.NoError(t, uow.NewMemory().Do(t.Context(), func(ctx context.Context) error {
		require.ErrorIs(t, publish(ctx, "another unit of work"), uow.ErrNoTransaction)
		return nil
	}))
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		return work.AfterEnd(ctx, func(bool) { require.NoError(t, publish(context.Background(), "after the commit")) })
	}))
	collecting, _ := outbox.Collect(t.Context())
	require.NoError(t, publish(collecting, "buffered"))

	var stored []string
	for _, row := range outbox.Take(func(outboxstore.Row) bool { return true }) {
		stored = append(stored, row.Envelope.Message.UUID)
	}
	require.Equal(t, []string{"outside", "detached", "after the commit"}, stored)
}
