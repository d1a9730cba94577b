package ambient

import (
	"cmp"
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func publish(ctx context.Context, outbox *outboxstore.Store, id string) error {
	return outbox.Publisher().Publish("charged", message.NewMessageWithContext(ctx, id, []byte(id)))
}

func TestA29_ReadOnlyRollbackKeepsOtherWork(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		called := false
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
		db := f.open(t)
		runs := 0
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

			runs++
			if runs == 1 {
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

func TestA29_WritesWhileRowsAreOpen(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		outbox := outboxstore.New(f.work)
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

func TestA29_JoinKeepsItsSavepointAndItsConflict(t *testing.T) {
	onDrivers(t, []string{"postgres"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		other := testdb.New(t).Work

		join := func(fn func(context.Context) error) error {
			tx, err := f.pool.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			defer func() { _ = tx.Rollback() }()
			return f.work.Join(t.Context(), tx, fn)
		}

		require.NoError(t, join(func(ctx context.Context) error {
			conn, err := f.work.Conn(ctx)
			require.NoError(t, err)
			_, err = conn.Exec(t.Context(), insert("a"))
			require.NoError(t, err)

			require.Equal(t, errInjected, f.work.Do(ctx, func(ctx context.Context) error {
				return other.Do(ctx, func(ctx context.Context) error {
					_, err := uow.TxOr[sqlDBTX](ctx, f.work, f.pool)
					return cmp.Or(err, errInjected)
				})
			}))

			return nil
		}))

		require.Equal(t, dialect.Retryable, f.work.Class(join(func(ctx context.Context) error {
			require.Error(t, db.exec(ctx, `DO $$ BEGIN RAISE serialization_failure; END $$`))
			return db.exec(ctx, insert("a"))
		})))
	})
}

func TestA29_CallbackOfARollbackCanUseTheTransaction(t *testing.T) {
	onDrivers(t, []string{"sqlite"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()

		require.NoError(t, f.work.Do(ctx, func(outer context.Context) error {
			require.ErrorIs(t, f.work.Do(outer, func(ctx context.Context) error {
				require.NoError(t, backend.Of(f.work).AfterEnd(ctx, func(bool) { require.NoError(t, db.exec(outer, insert("a"))) }))
				return errInjected
			}), errInjected)
			return nil
		}))

		require.Equal(t, []string{"a"}, f.committed(t))
	})
}
