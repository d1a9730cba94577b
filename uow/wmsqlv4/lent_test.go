package wmsqlv4_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

// A16: after the deadline, the subscriber takes the transaction back, so every method that a late handler calls
// must fail. The race detector also checks for concurrent use.
func TestA16_LateHandlerDoesNotReachThePgxTransaction(t *testing.T) {
	s := newSite(t)
	w := ways["pgx"]
	s.publish(t, standardSchema, s.id(0))

	again := make(chan bool)
	done := make(chan bool)
	first := true
	log, _ := s.consume(t, w, standardSchema, 2*time.Second, func(msg *message.Message) error {
		tx, err := uow.Tx[pgx.Tx](msg.Context())
		if err != nil {
			return err
		}

		if !first {
			return effect(msg, transaction{exec: func(ctx context.Context, query string, args ...any) error {
				_, err := tx.Exec(ctx, query, args...)
				return err
			}})
		}

		first = false
		<-again
		defer close(done)

		ctx := context.Background()
		_, err = tx.Exec(ctx, `SELECT 1`)
		assert.ErrorContains(t, err, "wmsqlv4")

		rows, err := tx.Query(ctx, `SELECT 1`)
		assert.ErrorContains(t, err, "wmsqlv4")

		_, err = pgx.CollectRows(rows, pgx.RowTo[int])
		assert.ErrorContains(t, err, "wmsqlv4")
		assert.ErrorContains(t, tx.QueryRow(ctx, `SELECT 1`).Scan(new(int)), "wmsqlv4")

		batch := &pgx.Batch{}
		batch.Queue(`SELECT 1`)
		results := tx.SendBatch(ctx, batch)
		assert.ErrorContains(t, results.QueryRow().Scan(new(int)), "wmsqlv4")
		assert.ErrorContains(t, results.Close(), "wmsqlv4")

		_, err = tx.CopyFrom(ctx, pgx.Identifier{"effects"}, []string{"topic"}, pgx.CopyFromRows(nil))
		assert.ErrorContains(t, err, "wmsqlv4")

		_, err = tx.Prepare(ctx, "late", `SELECT 1`)
		assert.ErrorContains(t, err, "wmsqlv4")

		_, err = tx.Begin(ctx)
		assert.ErrorContains(t, err, "wmsqlv4")
		assert.ErrorContains(t, tx.Commit(ctx), "wmsqlv4")
		assert.ErrorContains(t, tx.Rollback(ctx), "wmsqlv4")

		return nil
	})

	assert.NoError(t, testutil.Poll("the report of the late handler", func() error {
		if !log.Has("error", "Handler goes on although its context has ended") {
			return errors.New("it is not in the log")
		}
		return nil
	}, testutil.Within(wait), testutil.Showing(log.String)))
	close(again)
	<-done
	s.awaitOffset(t, 1, log)
	s.requireOnce(t, 1)
}

// A5, A16: if a middleware cancels the handler's context while the delivery is still active, the handler's work is
// rolled back and retried.
func TestA16_MiddlewareEndsTheContextOfAJoinedHandler(t *testing.T) {
	for name, w := range ways {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.publish(t, standardSchema, s.id(0), s.id(1))
			db, beginner, closeDB, err := w.open(s.dsn)
			require.NoError(t, err)
			t.Cleanup(closeDB)

			subscriber, err := newSubscriber(db, standardSchema, time.Minute)
			require.NoError(t, err)

			var end context.CancelFunc
			first := true
			log := testlog.New()
			r, err := newRouter(uow.New(beginner, dialect.Postgres), s.topic, subscriber, wmsqlv4.Joiner, func(msg *message.Message) error {
				tx, err := w.tx(msg.Context())
				if err != nil {
					return err
				}

				if err := effect(msg, tx); err != nil || !first {
					return err
				}

				first = false
				end()
				return msg.Context().Err()
			}, log)
			require.NoError(t, err)

			r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					var ctx context.Context
					ctx, end = context.WithCancel(msg.Context())
					defer end()
					defer msg.SetContext(msg.Context())
					msg.SetContext(ctx)
					return next(msg)
				}
			})

			defer testutil.Run(t, r)()
			s.awaitOffset(t, 2, log)
			s.requireOnce(t, 2)
		})
	}
}
