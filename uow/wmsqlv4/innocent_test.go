package wmsqlv4_test

import (
	"context"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

// A16: if a handler commits and then overruns its deadline, its connection must not be closed. The pool may
// already have given it to another caller.
func TestA16_ConnectionOfAnEndedTransactionIsLeftAlone(t *testing.T) {
	s := newSite(t)
	s.publish(t, standardSchema, s.id(0))
	pool, err := pgxpool.New(t.Context(), s.dsn)
	require.NoError(t, err)
	t.Cleanup(pool.Close)

	background, err := pgxpool.New(t.Context(), s.dsn) // the router's polls must not take the inspected connection
	require.NoError(t, err)
	t.Cleanup(background.Close)

	conns := make(chan *pgx.Conn, 1)
	late := make(chan bool)
	first := true
	log, _ := s.consumeWith(t, wmsql.BeginnerFromPgx(pool), pgxuow.Pool(background), wmsqlv4.Joiner, standardSchema, 3*time.Second, func(msg *message.Message) error {
		if !first {
			return nil
		}

		first = false
		tx, err := uow.Tx[pgx.Tx](msg.Context())
		if err != nil {
			return err
		}

		conn := tx.Conn()
		if err := tx.Commit(context.Background()); err != nil {
			return err
		}

		conns <- conn
		<-late
		return nil
	})

	conn := <-conns
	testutil.Eventually(t, "the report of the late handler", func() bool {
		return log.Has("error", "Handler goes on although its context has ended")
	}, testutil.Within(wait), testutil.Showing(log.String))
	require.False(t, conn.IsClosed())

	require.NoError(t, conn.Ping(t.Context()))
	close(late)
}
