package outboxstore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestAutoCommit(t *testing.T) {
	work := testdb.New(t).Work
	errRollback := errors.New("roll back")
	outbox := outboxstore.New(work)
	publisher := outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
	publish := func(ctx context.Context, id string) error {
		return publisher.Publish("t", message.NewMessageWithContext(ctx, id, nil))
	}

	// The subtests share the outbox, whose content is checked at the end.
	t.Run("commits a call outside a transaction, apart from its conflicts", func(t *testing.T) {
		require.NoError(t, publish(t.Context(), "outside"))

		conflicting := message.NewMessage("outside", []byte("other"))
		err := publisher.Publish("t", message.NewMessage("beside a conflict", nil), conflicting)
		require.ErrorIs(t, err, outboxstore.ErrConflict)
	})

	t.Run("joins a transaction", func(t *testing.T) {
		var ended context.Context
		err := work.Do(t.Context(), func(ctx context.Context) error {
			ended = ctx
			require.NoError(t, publish(ctx, "rolled back"))
			require.ErrorIs(t, publish(context.Background(), "lost context"), uow.ErrNoTransaction)

			inside := message.NewMessageWithContext(ctx, "mixed", nil)
			outside := message.NewMessage("mixed too", nil)
			require.ErrorIs(t, publisher.Publish("t", inside, outside), uow.ErrNoTransaction)
			return errRollback
		})

		require.ErrorIs(t, err, errRollback)
		require.ErrorIs(t, publish(ended, "ended"), uow.ErrEnded)
	})

	t.Run("commits separately if it is detached", func(t *testing.T) {
		// SQLite has one writer, so the enclosing transaction must be read-only.
		err := work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, publish(uow.Detach(ctx), "detached"))
			return errRollback
		}, uow.ReadOnly())

		require.ErrorIs(t, err, errRollback)
	})

	t.Run("rejects the transaction of another unit of work", func(t *testing.T) {
		err := testdb.New(t).Work.Do(t.Context(), func(ctx context.Context) error {
			require.ErrorIs(t, publish(ctx, "another unit of work"), uow.ErrNoTransaction)
			return nil
		})

		require.ErrorIs(t, err, uow.ErrNoTransaction, "the ignored error fails that transaction")
	})

	t.Run("commits in a hook after the transaction", func(t *testing.T) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			return backend.Of(work).AfterEnd(ctx, func(bool) {
				require.NoError(t, publish(context.Background(), "after the commit"))
			})
		}))
	})

	t.Run("buffers a collected message", func(t *testing.T) {
		collecting, _ := storeapi.OutboxOf(outbox).Collect(t.Context())
		require.NoError(t, publish(collecting, "buffered"))
	})

	rows, err := outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)

	var stored []string
	for _, row := range rows {
		stored = append(stored, row.Envelope.Message.UUID)
	}
	require.Equal(t, []string{"outside", "beside a conflict", "detached", "after the commit"}, stored)
}
