package ambient

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func publish(ctx context.Context, outbox *outboxstore.Store, id string) error {
	return outbox.Publisher().Publish("charged", message.NewMessageWithContext(ctx, id, []byte(id)))
}

func TestA29_GoroutinesTakeTurns(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		const goroutines, rounds = 6, 5
		db, outbox := f.open(t), outboxstore.New(f.work)
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var running sync.WaitGroup
			for g := range goroutines {
				running.Go(func() {
					for round := range rounds {
						id := strconv.Itoa(g*rounds + round)
						assert.NoError(t, publish(ctx, outbox, id))
						assert.NoError(t, db.save(ctx, "a"+id))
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
	})
}

// Row locks do not keep transactions apart that share a connection.
func TestA29_ConcurrentTransactionsLoseNoUpdate(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db, query := f.open(t), selectCharges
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

func TestA29_ReadOnlyRollbackKeepsOtherWork(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		db, called := f.sql(t), false
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			reader, err := db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
			require.NoError(t, err)
			require.NoError(t, reader.QueryRow(`SELECT count(*) FROM charges`).Scan(new(int)))
			require.NoError(t, plainRepository(db)(ctx, "a"))
			require.NoError(t, uow.AfterCommit(ctx, func() { called = true }))
			return reader.Rollback()
		}))
		require.Equal(t, []string{"a"}, f.committed(t))
		require.True(t, called)
	})
}

// A new savepoint keeps the old snapshot, so only the unit of work can retry.
func TestA29_SerializationFailureRestartsTheUnitOfWork(t *testing.T) {
	onDrivers(t, []string{"postgres", "pgx", "pgxpool"}, func(t *testing.T, f *fixture) {
		db, runs := f.open(t), 0
		require.NoError(t, db.exec(t.Context(), insert("a")))
		update := func(ctx context.Context) error {
			tx, err := db.begin(ctx)
			if err != nil {
				return err
			}
			defer func() { _ = tx.rollback(ctx) }()
			r, err := tx.query(ctx, `UPDATE charges SET order_id = order_id || 'c' RETURNING order_id`)
			if err == nil {
				_, err = r.rest()
			}
			if err != nil {
				return err
			}
			return tx.commit(ctx)
		}
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			_, err := db.list(ctx)
			require.NoError(t, err)
			if runs++; runs == 1 {
				require.NoError(t, db.exec(uow.Detach(ctx), `UPDATE charges SET order_id = 'b'`))
			}
			for tries := 1; ; tries++ { // the repository's own retry loop
				if err = update(ctx); f.work.Class(err) != dialect.Retryable {
					return err
				}
				require.Equal(t, 1, tries)
			}
		}, uow.At(sql.LevelRepeatableRead), uow.Retry(1)))
		require.Equal(t, []string{"bc"}, f.committed(t))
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

func TestA29_WritesWhileRowsAreOpen(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db, outbox := f.open(t), outboxstore.New(f.work)
		require.NoError(t, db.exec(t.Context(), insert("a")+", ('b'), ('c')"))
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			r, err := db.query(ctx, selectCharges)
			require.NoError(t, err)
			for order := ""; r.next(); {
				require.NoError(t, db.exec(ctx, `UPDATE charges SET order_id = 'x' WHERE order_id = 'none'`))
				require.NoError(t, r.scan(&order), "the current row survives")
				require.NoError(t, publish(ctx, outbox, order))
				require.NoError(t, db.exec(ctx, insert(order+"2")))
			}
			require.NoError(t, r.close())
			r, err = db.query(ctx, selectCharges) // still open at the commit
			t.Cleanup(func() { _ = r.close() })
			return err
		}))
		require.Equal(t, []string{"a", "a2", "b", "b2", "c", "c2"}, f.committed(t))
	})
}

func TestA29_MisuseCommitsNothing(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		for want, misuse := range map[string]func(context.Context){
			"is still open": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.exec(ctx, insert("b")))
				t.Cleanup(func() { _ = tx.rollback(ctx) })
			},
			"was not part of it": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, db.exec(ctx, insert("b")))
				_ = tx.rollback(ctx)
			},
			"message or transaction that": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.exec(ctx, "SAVEPOINT own"))
				require.NoError(t, db.exec(ctx, insert("b")))
				_ = tx.exec(ctx, "ROLLBACK TO SAVEPOINT own")
				_ = tx.commit(ctx)
			},
			"cannot begin or end": func(ctx context.Context) {
				for _, statement := range []string{"ROLLBACK", "/* early */ commit", "END;", insert("b")} {
					require.Error(t, db.exec(ctx, statement))
				}
			},
			"also undid": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				_, err = uow.Tx[any](ctx) // its statements are not visible
				require.NoError(t, err)
				_ = tx.rollback(ctx)
			},
			"was canceled while it ran": func(ctx context.Context) {
				slow := map[string]string{
					"sqlite":  `INSERT INTO charges WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n`,
					"mariadb": `DO SLEEP(2)`,
				}[f.driver]
				if slow == "" {
					slow = `SELECT pg_sleep(30)`
				}
				short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
				defer cancel()
				require.Error(t, db.exec(short, slow))
				require.Error(t, db.exec(ctx, insert("b")))
			},
		} {
			require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, db.exec(ctx, insert("a")))
				misuse(ctx)
				return nil
			}), want)
			require.Empty(t, f.committed(t), want)
		}
	})
}

func TestA29_SavepointsEndAsTransactionsDo(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		var called []string
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			canceled, cancel := context.WithCancel(ctx)
			tx, err := db.begin(canceled)
			require.NoError(t, err)
			require.NoError(t, tx.exec(ctx, insert("canceled")))
			require.NoError(t, uow.AfterCommit(ctx, func() { called = append(called, "canceled") }))
			cancel()
			require.Error(t, tx.commit(canceled))
			require.Error(t, tx.exec(ctx, insert("ended")))
			require.ErrorIs(t, db.exec(canceled, insert("unsent")), context.Canceled)

			tx, err = db.begin(ctx)
			require.NoError(t, err)
			require.Error(t, tx.exec(ctx, `INSERT INTO charges VALUES (NULL)`))
			if err := tx.commit(ctx); f.admin.Engine == "postgres" {
				require.Error(t, err)
			}

			// The other write precedes the savepoint of an ORM's nested transaction.
			tx, err = db.begin(ctx)
			require.NoError(t, err)
			require.NoError(t, db.exec(ctx, insert("beside")))
			for _, statement := range []string{"SAVEPOINT own", insert("undone"), "rollback to savepoint OWN;"} {
				require.NoError(t, tx.exec(ctx, statement))
			}
			require.NoError(t, tx.commit(ctx))

			require.NoError(t, uow.AfterCommit(ctx, func() { called = append(called, "kept") }))
			return db.exec(ctx, insert("kept"))
		}))
		require.Equal(t, []string{"beside", "kept"}, f.committed(t))
		require.Equal(t, []string{"kept"}, called)
	})
}
