package wmsqlv4_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

// A16: the v3 Joiner finds no transaction in a v4 delivery. The handler runs in a separate transaction, and the
// log names the subscriber and its version.
func TestA16_JoinerOfAnotherRelease(t *testing.T) {
	s := newSite(t)
	s.publish(t, standardSchema, s.id(0), s.id(1))
	w := ways["sqlx"]
	db, beginner, closeDB, err := w.open(s.dsn)
	require.NoError(t, err)
	t.Cleanup(closeDB)

	log, _ := s.consumeWith(t, db, beginner, wmsqluow.Joiner, standardSchema, time.Minute, func(msg *message.Message) error {
		if err := uow.AfterCommit(msg.Context(), func() {}); err != nil {
			return err // AfterCommit fails in a joined transaction
		}
		tx, err := w.tx(msg.Context())
		if err != nil {
			return err
		}
		return effect(msg, tx)
	})

	s.awaitOffset(t, 2, log)
	s.requireOnce(t, 2)
	require.Equal(t, 1, log.Count("error", "Joiner finds no transaction", "watermill-sql/v4/pkg/sql.Subscriber", "billing"), "%s", log)
}

// A16: if the subscriber and the unit of work use different drivers, deliveries fail with a descriptive error. The
// messages are handled once the configuration is fixed.
func TestA16_JoinerOfAnotherDriver(t *testing.T) {
	for _, test := range []struct{ subscriber, work string }{{"pgx", "sqlx"}, {"sqlx", "pgx"}} {
		t.Run(test.subscriber+" with "+test.work, func(t *testing.T) {
			s := newSite(t)
			s.publish(t, standardSchema, s.id(0), s.id(1))
			db, _, closeDB, err := ways[test.subscriber].open(s.dsn)
			require.NoError(t, err)
			t.Cleanup(closeDB)

			_, beginner, closeWork, err := ways[test.work].open(s.dsn)
			require.NoError(t, err)
			t.Cleanup(closeWork)

			log, stop := s.consumeWith(t, db, beginner, wmsqlv4.Joiner, standardSchema, time.Minute, func(*message.Message) error {
				t.Error("ran")
				return nil
			})

			testutil.Eventually(t, "the error about the drivers", func() bool {
				return log.Has("error", "use different database drivers", `consumer \"billing\"`, "sql.Subscriber", "uow.SQLX", "pgxuow.Pool")
			}, testutil.Within(wait), testutil.Showing(log.String))

			stop()
			w := ways[test.subscriber]
			log, _ = s.consume(t, w, standardSchema, time.Minute, func(msg *message.Message) error {
				tx, err := w.tx(msg.Context())
				if err != nil {
					return err
				}
				return effect(msg, tx)
			})

			s.awaitOffset(t, 2, log)
			s.requireOnce(t, 2)
		})
	}
}

// values returns transactions by value instead of by pointer, as a custom Beginner may.
type values struct{ wmsql.Beginner }

func (v values) BeginTx(ctx context.Context, opts *sql.TxOptions) (wmsql.Tx, error) {
	tx, err := v.Beginner.BeginTx(ctx, opts)
	switch tx := tx.(type) {
	case *wmsql.StdSQLTx:
		return *tx, err
	case *wmsql.PgxTx:
		return *tx, err
	}
	return tx, err
}

// A16: Joiner accepts watermill-sql's transaction types as pointers or values, and reports false if there is no transaction.
func TestA16_JoinerFindsTheTransaction(t *testing.T) {
	_, found := wmsqlv4.Joiner(t.Context())
	require.False(t, found, "of another transport")

	for _, name := range []string{"sqlx", "pgx"} {
		s := newSite(t)
		s.publish(t, standardSchema, s.id(0))
		db, _, closeDB, err := ways[name].open(s.dsn)
		require.NoError(t, err)

		for _, beginner := range []wmsql.Beginner{db, values{db}} {
			subscriber, err := newSubscriber(beginner, standardSchema, time.Minute)
			require.NoError(t, err)
			in, err := subscriber.Subscribe(t.Context(), s.topic)
			require.NoError(t, err)

			with, found := wmsqlv4.Joiner((<-in).Context())
			require.True(t, found)

			if name == "pgx" {
				require.Implements(t, (*pgx.Tx)(nil), with.Tx)
			} else {
				require.IsType(t, &sql.Tx{}, with.Tx)
			}

			require.NoError(t, with.Abandon())
			require.Error(t, with.Abandon(), "it is over")
			require.NoError(t, subscriber.Close())
		}

		closeDB()
	}
}
