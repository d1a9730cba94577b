package subscriber_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A store on another unit of work cannot recognize the claimed message. It must not report a
// duplicate, or the handler would never run.
func TestB4_MessageOfAStoreOnAnotherUnitOfWork(t *testing.T) {
	const options = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"
	db, err := sqlx.Open("sqlite", t.TempDir()+"/test.db"+options)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.SQLite))
	store := inboxstore.New(uow.New(uow.SQLX(db), dialect.SQLite))
	other := inboxstore.New(uow.New(uow.SQLX(db), dialect.SQLite))

	_, err = store.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "billing", Message: message.NewMessage("a", nil),
	})
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()

	messages, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)
	msg := testutil.Receive(t, "the accepted message", messages)
	defer msg.Nack()

	key, delivered := delivery.KeyFrom(msg.Context(), "billing", "a")
	require.True(t, delivered)

	require.ErrorContains(t, other.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := other.TryBegin(ctx, key)
		return err
	}), "on another unit of work")

	require.ErrorContains(t, other.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := inboxtest.Protocol(other).TryBeginBatch(ctx, []inbox.Key{key})
		return err
	}), "on another unit of work")
}
