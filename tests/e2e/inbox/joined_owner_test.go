package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

// A7, A16: a joined transaction cannot take a new snapshot. A serialization failure therefore aborts the whole
// transaction, and the handler is retried in a new one.
func TestA7_A16_SerializationFailureInAJoinedTransaction(t *testing.T) {
	s := newJoinedSite(t, time.Minute)
	s.db.MustExec(`CREATE TABLE stock (n int); INSERT INTO stock VALUES (0)`)
	s.publish(t, 3)

	s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, s.handler(func(ctx context.Context, tx *sql.Tx) error {
			s.db.MustExec(`UPDATE stock SET n = n + 1`) // after the snapshot of tx
			_, err := tx.ExecContext(ctx, `UPDATE stock SET n = n + 10`)
			require.ErrorContains(t, err, "could not serialize", "watermill-sql reads at Repeatable Read")
			return err
		}))
	})

	s.awaitOffset(t, 3)
	fixture.RequireOnce(t, s.db, "joined", 3)
	require.EqualValues(t, 2, s.runs.Load())
	require.True(t, s.log.Has("info", "joined transaction", "could not serialize", fixture.ID(1)), "%s", s.log)
}

// A16, C9: the transaction's owner commits a joined handler's output together with its effect. The owner does not
// notify the forwarder, which finds the message by polling.
func TestA16_C9_JoinedOutputIsForwardedByPolling(t *testing.T) {
	s := newJoinedSite(t, time.Minute)
	s.publish(t, 3)
	out := &fake.Publisher{}
	work := uow.New(uow.SQLX(s.db), dialect.Postgres)
	cfg := router.Config{UnitOfWork: work, Outbox: outboxstore.New(work), Publisher: out}
	cfg.Forwarder.Poll = 10 * time.Millisecond

	handle := s.handler(func(context.Context, *sql.Tx) error { return fixture.ErrPlanned })
	s.run(t, cfg, func(r *router.Router, joining message.Subscriber) {
		r.AddHandler("joined", "orders", joining, "done", out, func(msg *message.Message) ([]*message.Message, error) {
			err := handle(msg)
			require.ErrorIs(t, uow.AfterCommit(msg.Context(), func() {}), uow.ErrJoined)
			return message.Messages{message.NewMessage("done-"+msg.UUID, nil)}, err
		})
	})

	s.awaitOffset(t, 3)
	fixture.RequireOnce(t, s.db, "joined", 3)
	testutil.EventuallyNoError(t, "the published messages", func() error { return fixture.AtLeast(out.Count(), 3) })
	require.ElementsMatch(t, []string{"done-" + fixture.ID(0), "done-" + fixture.ID(1), "done-" + fixture.ID(2)}, out.IDs())
}

// A16: without a Joiner, the handler runs in a separate transaction, even if the delivery's context carries one.
func TestA16_WithoutJoinerNothingIsJoined(t *testing.T) {
	s := newJoinedSite(t, time.Minute)
	s.publish(t, 1)

	var own *sql.Tx
	s.run(t, router.Config{}, func(r *router.Router, _ message.Subscriber) {
		subscriber := router.Configure(s.subscriber(t), router.SubscriberConfig{EnableAccepted: router.Off})
		r.AddConsumerHandler("joined", "orders", subscriber, func(msg *message.Message) error {
			require.NoError(t, uow.AfterCommit(msg.Context(), func() {}))
			var err error
			own, err = uow.Tx[*sql.Tx](msg.Context())
			require.NoError(t, err)
			return fixture.Effect(msg, "joined")
		})
	})

	s.awaitOffset(t, 1)
	fixture.RequireOnce(t, s.db, "joined", 1)
	require.ErrorIs(t, own.Rollback(), sql.ErrTxDone)
}

// If a joined transaction does not have the requested type, the error from Tx names its actual type.
func TestA16_TxNamesTheTypeCarried(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	tx, err := db.Begin()
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	require.NoError(t, work.Join(t.Context(), tx, func(ctx context.Context) error {
		_, err := uow.Tx[*sqlx.Tx](ctx)
		require.ErrorIs(t, err, uow.ErrWrongType)
		require.ErrorContains(t, err, "requested *sqlx.Tx, but the context carries *sql.Tx")
		return nil
	}))
}

// A20, A16: when the router closes, watermill-sql commits the finished work of joined handlers
// together with the offset.
func TestA20_A16_JoinedHandlersCommitAtTheClose(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(*router.Router, context.CancelFunc){
		"Close":        func(r *router.Router, _ context.CancelFunc) { go r.Close() },
		"context ends": func(_ *router.Router, cancel context.CancelFunc) { cancel() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newJoinedSite(t, time.Minute)
			s.publish(t, 3) // the subscriber reads them in one batch
			work := uow.New(uow.SQLX(s.db), dialect.Postgres)
			r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}, s.log)
			require.NoError(t, err)

			ctx, cancel := context.WithCancel(t.Context())
			handle := s.handler(func(context.Context, *sql.Tx) error {
				end(r, cancel)
				assert.NoError(t, testutil.Poll("the start of the shutdown", func() error {
					if !s.log.Has("info", "Closing router") {
						return fmt.Errorf("the log has only:\n%s", s.log)
					}
					return nil
				}))
				return nil
			})

			joining := router.Configure(s.subscriber(t), router.SubscriberConfig{Joiner: wmsqluow.Joiner, EnableAccepted: router.Off})
			r.AddConsumerHandler("joined", "orders", joining, handle)
			require.NoError(t, r.Run(ctx))
			require.Equal(t, 2, fixture.Effects(t, s.db, "joined"))

			s.awaitOffset(t, 2)
		})
	}
}
