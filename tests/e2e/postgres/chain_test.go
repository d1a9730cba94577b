package postgres_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// chainedConsumer is the consumer name of newChain.
const chainedConsumer = "chained"

func newChain(t *testing.T, work *uow.UnitOfWork, cfg middleware.ChainConfig) []message.HandlerMiddleware {
	cfg.Inbox = inboxstore.New(work)
	cfg.Consumer = func(*message.Message) string { return chainedConsumer }
	cfg.Retry.Tries = 1
	cfg.Transaction.WaitInitial = 10 * time.Millisecond

	chain, err := middleware.Chain(cfg)
	require.NoError(t, err)
	return chain
}

func writeChainedEffect(msg *message.Message) ([]*message.Message, error) {
	return nil, fixture.Effect(msg, chainedConsumer)
}

func TestA28_RetryInsideTheTransactionCommitsNothingOnAnyDriver(t *testing.T) {
	t.Parallel()
	db, dsn := fixture.OpenPostgresDSN(t)

	requireRejected := func(t *testing.T, work *uow.UnitOfWork, write func(ctx context.Context, consumer, id string) error) {
		handler := wm.Retry{MaxRetries: 1}.Middleware(func(msg *message.Message) ([]*message.Message, error) {
			return nil, write(msg.Context(), chainedConsumer, msg.UUID)
		})
		chain := newChain(t, work, middleware.ChainConfig{Logger: testlog.New()})

		_, err := pipeline.Wrap(handler, chain)(message.NewMessageWithContext(t.Context(), t.Name(), nil))

		require.ErrorContains(t, err, "middleware_inside_transaction")
		require.Zero(t, fixture.Effects(t, db, chainedConsumer))
	}

	for _, driver := range []fixture.Driver{fixture.PgxNative, fixture.PgxStdlib, fixture.PQPrepared} {
		t.Run(driver.Name, func(t *testing.T) {
			pool := driver.Open(t, dsn, 2)
			requireRejected(t, pool.Work, pool.Effect)
		})
	}

	t.Run("ambient pgx", func(t *testing.T) {
		pool, err := pgxpool.New(t.Context(), dsn)
		require.NoError(t, err)
		defer pool.Close()
		work := uow.New(pgxuow.Pool(pool), dialect.Postgres)
		ambient := pgxuow.Ambient(work)

		requireRejected(t, work, func(ctx context.Context, consumer, id string) error {
			_, err := ambient.Exec(ctx, fixture.InsertOneEffect, consumer, id)
			return err
		})
	})
}

func TestA27_ChainHoldsDeliveriesOnAnUnsafeDatabase(t *testing.T) {
	t.Parallel()
	const event = "database_can_lose_messages"

	db, dsn := fixture.OpenPostgresDSN(t)
	undurable := fixture.PQPrepared.Open(t, fixture.WithParameter(t, dsn, "synchronous_commit", "off"), 2)
	log := testlog.New()
	cfg := middleware.ChainConfig{Logger: log}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rejecting := pipeline.Wrap(writeChainedEffect, newChain(t, undurable.Work, cfg))
	ended := inBackground(func() error {
		_, err := rejecting(fixture.Delivery(ctx, 0))
		return err
	})

	testutil.Eventually(t, "the rejection", func() bool { return log.Has("error", "rejects "+event, "synchronous_commit") })
	cancel()
	require.ErrorIs(t, testutil.Receive(t, "the end of the delivery", ended), inbox.ErrInterrupted)
	fixture.RequireRows(t, db, "inbox_messages", 0)
	fixture.RequireRows(t, db, "inbox_failures", 0)

	cfg.AcceptWarnings = []string{event}
	_, err := pipeline.Wrap(writeChainedEffect, newChain(t, undurable.Work, cfg))(fixture.Delivery(t.Context(), 0))
	require.NoError(t, err)
	fixture.RequireOnce(t, db, chainedConsumer, 1)
}

func TestA16_ChainChecksItsDatabaseWhileTheSubscriberHoldsTheOnlyConnection(t *testing.T) {
	t.Parallel()
	db := fixture.NewPostgres(t)
	db.SetMaxOpenConns(1)

	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	cfg := middleware.ChainConfig{Logger: testlog.New()}
	cfg.Transaction.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: tx}, true }
	handler := pipeline.Wrap(writeChainedEffect, newChain(t, uow.New(uow.SQL(db.DB), dialect.Postgres), cfg))

	ended := inBackground(func() error {
		_, err := handler(fixture.Delivery(t.Context(), 0))
		return errors.Join(err, tx.Commit())
	})

	require.NoError(t, testutil.Receive(t, "the end of the delivery", ended))
	fixture.RequireOnce(t, db, chainedConsumer, 1)
}
