package entuow_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	entdialect "entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/entuow"
	"github.com/watermill-inbox/watermill-inbox/uow/entuow/testdata/ent"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errPlanned = errors.New("planned failure")

// bench is an ent client and its unit of work.
type bench struct {
	*ent.Client
	drv  entdialect.Driver
	db   *sql.DB
	work *uow.UnitOfWork
}

// each runs test on SQLite with *sql.Tx and on Postgres with *sqlx.Tx.
func each(t *testing.T, test func(t *testing.T, b bench)) {
	t.Run("sqlite", func(t *testing.T) {
		db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=foreign_keys(1)")
		test(t, newBench(t, db, dialect.SQLite, uow.SQL(db)))
	})
	t.Run("postgres", func(t *testing.T) {
		db := open(t, "postgres", servicetest.PostgresDSN(t))
		test(t, newBench(t, db, dialect.Postgres, uow.SQLX(sqlx.NewDb(db, "postgres"))))
	})
}

func open(t *testing.T, driver, dsn string) *sql.DB {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() {
		// database/sql releases the connection of a canceled transaction in the background.
		assert.NoError(t, testutil.Poll("the release of all connections", func() error {
			if n := db.Stats().InUse; n != 0 {
				return fmt.Errorf("a connection leaked: %d in use", n)
			}
			return nil
		}))
		require.NoError(t, db.Close())
	})
	return db
}

func newBench(t *testing.T, db *sql.DB, d dialect.Dialect, beginner uow.Beginner) bench {
	work := uow.New(beginner, d)
	drv := entuow.Driver(work, entsql.OpenDB(d.Name, db))
	b := bench{ent.NewClient(ent.Driver(drv)), drv, db, work}
	require.NoError(t, b.Schema.Create(t.Context()))
	return b
}

// place inserts an order through client.
func place(ctx context.Context, t *testing.T, client *ent.Client, id string) {
	require.NoError(t, client.Order.Create().SetID(id).Exec(ctx))
}

// requireOrders checks the IDs of the committed orders.
func (b bench) requireOrders(t *testing.T, want ...string) {
	t.Helper()
	found, err := b.Order.Query().IDs(t.Context())
	require.NoError(t, err)
	require.ElementsMatch(t, want, found)
}

func TestA16_EntWorksInTheTransactionOfItsContext(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		place(t.Context(), t, b.Client, "by itself")
		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "rolled back")
			return errPlanned
		}), errPlanned)

		b.requireOrders(t, "by itself")

		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "committed")
			return nil
		}))

		tx, err := b.db.BeginTx(t.Context(), nil)
		require.NoError(t, err)

		require.NoError(t, b.work.Join(t.Context(), tx, func(ctx context.Context) error {
			place(ctx, t, b.Client, "joined")
			return nil
		}))

		require.NoError(t, tx.Rollback())
		b.requireOrders(t, "by itself", "committed")
	})
}

func TestA16_EntsTransactionIsASavepoint(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "before")

			lost, err := b.Tx(ctx)
			require.NoError(t, err)
			place(ctx, t, lost.Client(), "lost")
			require.True(t, ent.IsConstraintError(lost.Order.Create().SetID("lost").Exec(ctx))) // on Postgres, this error aborts the transaction
			require.NoError(t, lost.Rollback())
			require.ErrorIs(t, lost.Order.Create().SetID("late").Exec(ctx), sql.ErrTxDone)
			require.ErrorIs(t, lost.Rollback(), sql.ErrTxDone)

			kept, err := b.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelSerializable})
			require.NoError(t, err)
			place(ctx, t, kept.Client(), "kept")
			require.NoError(t, kept.Commit())
			require.ErrorIs(t, kept.Rollback(), sql.ErrTxDone) // like a deferred Rollback
			return nil
		}))
		b.requireOrders(t, "before", "kept")

		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := b.Tx(ctx)
			require.NoError(t, err)
			place(ctx, t, tx.Client(), "committed inside")
			require.NoError(t, tx.Commit())
			return errPlanned
		}), errPlanned)
		b.requireOrders(t, "before", "kept")
	})
}

// Clients generated with ent's sql/execquery feature can execute raw SQL.
func TestA16_StatementsByEntAreInTheTransactionToo(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		add := func(ctx context.Context, by any, id string) error {
			_, err := by.(entsql.ExecQuerier).ExecContext(ctx, `INSERT INTO orders (id, charges) VALUES ($1, 0)`, id)
			return err
		}

		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, add(ctx, b.drv, "rolled back"))
			return errPlanned
		}), errPlanned)

		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, add(ctx, b.drv, "committed"))
			tx, err := b.drv.Tx(ctx)
			require.NoError(t, err)
			require.NoError(t, add(ctx, tx, "lost"))
			require.Equal(t, 2, count(ctx, t, tx))
			require.NoError(t, tx.Rollback())
			require.ErrorIs(t, add(ctx, tx, "late"), sql.ErrTxDone)
			return nil
		}))

		b.requireOrders(t, "committed")
	})
}

func count(ctx context.Context, t *testing.T, by any) (orders int) {
	rows, err := by.(entsql.ExecQuerier).QueryContext(ctx, `SELECT id FROM orders`)
	require.NoError(t, err)
	defer rows.Close()
	for rows.Next() {
		orders++
	}
	require.NoError(t, rows.Err())
	return orders
}

// Ent begins its own transaction for a mutation with several statements. Its rollback must undo those statements
// in the handler's transaction.
func TestA16_BuilderOfEntRollsBackItsOwnPart(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "before")
			require.True(t, ent.IsConstraintError(b.Order.Create().SetID("half").AddPartIDs("missing").Exec(ctx)))
			place(ctx, t, b.Client, "after")
			return b.Order.Create().SetID("whole").AddPartIDs("before", "after").Exec(ctx)
		}))
		b.requireOrders(t, "before", "after", "whole")
		require.Equal(t, 2, b.Order.Query().Where().QueryParts().CountX(t.Context()))
	})
}

func TestA16_EntsTransactionEndsWithItsContext(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "before")
			short, cancel := context.WithCancel(ctx)
			tx, err := b.Tx(short)
			require.NoError(t, err)
			place(ctx, t, tx.Client(), "late")
			cancel()
			require.ErrorIs(t, tx.Commit(), context.Canceled)
			return nil
		}))

		b.requireOrders(t, "before")
	})
}

// A failed rollback to a savepoint must prevent the commit, even if the caller ignores the error.
func TestA16_LostSavepointOfEntLosesTheTransaction(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			place(ctx, t, b.Client, "before")
			outer, err := b.Tx(ctx)
			require.NoError(t, err)
			inner, err := b.Tx(ctx)
			require.NoError(t, err)

			place(ctx, t, inner.Client(), "inside")
			require.NoError(t, outer.Commit()) // also releases the inner savepoint
			require.ErrorIs(t, inner.Rollback(), uow.ErrRollbackOnly)
			return nil
		}), uow.ErrEnded)

		b.requireOrders(t)
	})
}

func TestA16_EntIsToldWhatItCannotUse(t *testing.T) {
	db := open(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "test.db"))
	work := uow.New(uow.SQL(db), dialect.SQLite)
	add := func(ctx context.Context, work *uow.UnitOfWork, drv *entsql.Driver) error {
		client := ent.NewClient(ent.Driver(entuow.Driver(work, drv)))
		_, err := client.Tx(ctx)
		return errors.Join(err, client.Order.Create().SetID("1").Exec(ctx))
	}

	pool := entsql.OpenDB(dialect.SQLite.Name, db)
	require.ErrorContains(t, add(t.Context(), nil, pool), "uow: no database; pass uow.SQL(db)")
	require.ErrorContains(t, add(t.Context(), work, nil), "entuow: the ent driver has no *sql.DB; create it with")
	require.ErrorContains(t, ent.NewClient(ent.Driver(entuow.Driver(work, nil))).Close(), "entuow: the ent driver has no *sql.DB")

	memory := uow.NewMemory()
	require.NoError(t, memory.Do(t.Context(), func(ctx context.Context) error {
		err := add(ctx, memory, pool)
		require.ErrorIs(t, err, uow.ErrWrongType)
		require.ErrorContains(t, err, "create the unit of work with uow.SQL(db)")
		return nil
	}))

	var kept context.Context
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		kept = ctx
		return nil
	}))

	require.ErrorIs(t, add(kept, work, pool), uow.ErrEnded)
}

// A16: ent rejects a write in the context of another unit of work. The write would run outside that transaction
// and survive its rollback.
func TestA16_EntRefusesTheTransactionOfAnotherUnitOfWork(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.NoError(t, b.work.WithIsolation(sql.LevelSerializable).Do(t.Context(), func(ctx context.Context) error {
			require.ErrorContains(t, b.Order.Create().SetID("a").Exec(ctx), "belongs to another unit of work; pass that unit of work to Driver")
			return nil
		}))
		b.requireOrders(t)
	})
}

// A21: an ent transaction that a handler leaves open cannot roll back the work of later handlers.
func TestA16_A21_EntsTransactionThatIsLeftBehind(t *testing.T) {
	each(t, func(t *testing.T, b bench) {
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			first, loan := uow.Lend(t.Context(), ctx)
			left, err := b.Tx(first)
			if err != nil {
				return err
			}

			if err := loan.End(); err != nil {
				return err
			}

			second, loan := uow.Lend(t.Context(), ctx)
			place(second, t, b.Client, "second")
			require.ErrorIs(t, left.Rollback(), sql.ErrTxDone)
			return loan.End()
		}))

		b.requireOrders(t, "second")
	})
}
