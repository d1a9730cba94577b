package ambient

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA29_GoroutinesTakeTurns(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		const goroutines, rounds = 6, 5
		db := f.open(t)
		outbox := outboxstore.New(f.work)
		callbacks := 0
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var running sync.WaitGroup
			for g := range goroutines {
				running.Go(func() {
					for round := range rounds {
						id := strconv.Itoa(g*rounds + round)
						assert.NoError(t, publish(ctx, outbox, id))
						assert.NoError(t, db.save(ctx, "a"+id))
						assert.NoError(t, uow.AfterCommit(ctx, func() { callbacks++ }))

						assert.NoError(t, f.work.Do(ctx, func(ctx context.Context) error { return db.exec(ctx, insert("b"+id)) }))
						assert.ErrorIs(t, f.work.Do(ctx, func(ctx context.Context) error {
							return errors.Join(db.save(ctx, "undone"), publish(ctx, outbox, "undone"+id), errInjected)
						}), errInjected)

						seen, err := db.list(ctx)
						assert.NoError(t, err)
						assert.NotContains(t, seen, "undone")
						assert.Subset(t, seen, []string{"a" + id, "b" + id})
					}
				})
			}

			running.Wait()
			return nil
		}))

		require.Len(t, f.committed(t), 2*goroutines*rounds)
		require.Equal(t, goroutines*rounds, f.count(t, "outbox_messages"))
		require.Equal(t, goroutines*rounds, callbacks)
	})
}

// Row locks do not keep transactions apart that share a connection.
func TestA29_ConcurrentTransactionsLoseNoUpdate(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		query := selectCharges
		if f.driver != "sqlite" {
			query += " FOR UPDATE"
		}

		require.NoError(t, db.exec(t.Context(), insert("")))

		extend := func(ctx context.Context, commits bool) {
			tx, err := db.begin(ctx)
			require.NoError(t, err)
			r, err := tx.query(ctx, query)
			require.NoError(t, err)

			before, err := r.rest()
			require.NoError(t, err)
			require.NoError(t, tx.exec(ctx, `UPDATE charges SET order_id = '`+before[0]+`x'`))

			if commits {
				require.NoError(t, tx.commit(ctx))
			}

			_ = tx.rollback(ctx)
		}

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var running sync.WaitGroup
			for i := range 20 {
				running.Go(func() { extend(ctx, i%2 == 0) })
			}
			running.Wait()
			return nil
		}))

		require.Equal(t, []string{"xxxxxxxxxx"}, f.committed(t))
	})
}

func TestA29_WaitingForAnIdleTransactionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{admin: databases.Fresh(t, "sqlite")}
		f.work = uow.New(f.admin.Beginner, f.admin.Dialect)
		db := f.open(t)
		require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := db.begin(ctx)
			require.NoError(t, err)
			result := make(chan error, 1)
			go func() { result <- db.exec(ctx, insert("a")) }()

			for range 5 { // a busy transaction may take any time
				time.Sleep(7 * time.Second)
				require.NoError(t, tx.exec(ctx, insert("b")))
			}

			require.Empty(t, result)
			require.ErrorContains(t, <-result, "idle for 10s")

			_ = tx.commit(ctx)
			return nil
		}), "idle for 10s")

		require.Empty(t, f.committed(t))
	})
}

// inGoroutine returns the result of fn, which it calls in another goroutine.
func inGoroutine(fn func() error) error {
	result := make(chan error)
	go func() { result <- fn() }()
	return <-result
}

func TestA29_OverlappingTransactionsCannotBePassedOn(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var both [2]database
			for i := range both {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				_, err = tx.list(ctx)
				require.NoError(t, err)
				both[1-i] = tx
			}

			for _, tx := range both {
				_ = inGoroutine(func() error { return errors.Join(tx.exec(ctx, insert("a")), tx.commit(ctx)) })
			}

			return nil
		}), "passed to another goroutine")

		require.Empty(t, f.committed(t))
	})
}

func TestA29_RowsCanFeedAnotherGoroutinesTransaction(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		require.NoError(t, db.exec(t.Context(), insert("a")))

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			r, err := db.query(ctx, selectCharges)
			require.NoError(t, err)
			tx, err := db.begin(ctx)
			require.NoError(t, err)

			var read []string
			require.NoError(t, inGoroutine(func() (err error) {
				read, err = r.rest()
				return err
			}))

			return errors.Join(tx.exec(ctx, insert(read[0]+"2")), tx.commit(ctx))
		}))

		require.Equal(t, []string{"a", "a2"}, f.committed(t))
	})
}

func TestA29_RefusalInAnotherGoroutineFailsTheUnitOfWork(t *testing.T) {
	onDrivers(t, []string{"sqlite", "pgxpool"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		require.ErrorIs(t, testdb.New(t).Work.Do(t.Context(), func(ctx context.Context) error {
			require.Error(t, inGoroutine(func() error { return db.exec(ctx, insert("a")) }))
			return nil
		}), uow.ErrNoTransaction)
	})
}
