//go:build extended

package ambient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestA29_LocksOfTheGuidePayOnce(t *testing.T) {
	t.Parallel()

	for remedy, lock := range map[string]string{
		"row":         `SELECT 1 FROM charges WHERE order_id = 'wallet' FOR UPDATE`,
		"transaction": `SELECT pg_advisory_xact_lock(hashtext('wallet'))`,
		"middleware":  `SELECT 1`,
	} {
		for mode, batches := range map[string][]int{"dry run": {0}, "ambient": {0, 2}} {
			for _, batch := range batches {
				t.Run(fmt.Sprint(remedy, "/", mode, "/", batch), func(t *testing.T) {
					s := newStage(t, "pgx", mode)
					queue := fake.NewQueue(4, 4)
					require.NoError(t, s.exec(t.Context(), insert("wallet")))
					queue.Send(orders(4)...)

					log := s.serve(t, func(r *router.Router) {
						handler := r.AddConsumerHandler("billing", "orders", router.Configure(queue, router.SubscriberConfig{Batch: batch}), func(msg *message.Message) error {
							defer time.Sleep(30 * time.Millisecond) // a lock that ends early lets the others in
							ctx := msg.Context()
							tx := must(s.begin(ctx))
							return errors.Join(tx.exec(ctx, lock), tx.payOnce(ctx), tx.commit(ctx))
						})

						if remedy == "middleware" {
							handler.AddMiddleware(locking(new(sync.Mutex)))
						}
					})

					s.await(t, log, processed, 4)
					require.Equal(t, []string{"payout", "wallet"}, s.committed(t))
				})
			}
		}
	}
}

func locking(mu *sync.Mutex) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			mu.Lock()
			defer mu.Unlock()
			return next(msg)
		}
	}
}

func TestA29_IgnoredErrorIsNamedWithItsRemedy(t *testing.T) {
	onDrivers(t, postgresDrivers, func(t *testing.T, f *fixture) {
		type step = func(context.Context) error
		db := f.open(t)
		var site string
		failures := map[string]step{
			"not-null constraint": func(ctx context.Context) error {
				site = nextLine()
				return db.exec(ctx, violation)
			},
			"division by zero": func(ctx context.Context) error {
				site = nextLine()
				_, err := must(db.query(ctx, failsInThirdRow)).rest()
				return err
			},
		}

		for cause, fail := range failures {
			for name, next := range map[string]step{
				"return":      func(context.Context) error { return nil },
				"statement":   func(ctx context.Context) error { return db.exec(ctx, insert("a")) },
				"query":       func(ctx context.Context) error { _, err := db.list(ctx); return errors.New(err.Error()) },
				"transaction": func(ctx context.Context) error { return db.save(ctx, "a") },
				"publish":     f.publish,
			} {
				ignore := func(ctx context.Context) error {
					require.Error(t, fail(ctx))
					err := next(ctx)
					require.NotContains(t, fmt.Sprint(err), cause, "code that matches the text would tolerate this error too")
					return err
				}

				for _, run := range []step{ignore, func(ctx context.Context) error { return f.work.Do(ctx, ignore) }} {
					err := f.work.Do(t.Context(), run)
					for _, part := range []string{cause, site, "ON CONFLICT", "nested work.Do"} {
						require.ErrorContains(t, err, part, name)
						require.Equal(t, 1, strings.Count(err.Error(), part), name)
					}
				}
			}
		}

		err := f.work.Do(t.Context(), func(ctx context.Context) error {
			_ = f.work.Do(ctx, failures["division by zero"])
			_ = driverTx(ctx).exec(ctx, violation)
			return nil
		})
		require.Error(t, err)
		require.NotContains(t, err.Error(), "division by zero", "that failure was rolled back")

		require.Equal(t, errInjected, f.work.Do(t.Context(), func(ctx context.Context) error {
			_ = db.exec(ctx, violation)
			_ = db.exec(ctx, insert("cleanup"))
			return errInjected
		}))

		require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			r := must(db.query(ctx, failsInThirdRow))
			defer func() { _ = r.close() }()
			return db.exec(ctx, insert("a"))
		}), "a query whose rows were still open at ")

		if f.pool != nil {
			tx := must(f.pool.Begin())
			defer func() { _ = tx.Rollback() }()
			require.ErrorContains(t, f.work.Join(t.Context(), tx, func(ctx context.Context) error {
				_ = db.exec(ctx, violation)
				return nil
			}), "not-null constraint")
		}
	})
}
