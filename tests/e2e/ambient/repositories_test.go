package ambient

import (
	"context"
	"database/sql"
	"testing"

	"github.com/XSAM/otelsql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jmoiron/sqlx"
	"github.com/libtnb/sqlite"
	"github.com/stretchr/testify/require"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/mysqldialect"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/dialect/sqlitedialect"
	"github.com/uptrace/bun/driver/pgdriver"
	"github.com/uptrace/bun/schema"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The repositories in this file know nothing about units of work.

// repository inserts a charge.
type repository func(ctx context.Context, order string) error

type Charge struct {
	OrderID string `db:"order_id"`
}

func plainRepository(db *sql.DB) repository {
	return func(ctx context.Context, order string) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()

		if _, err := tx.Exec(insert(order)); err != nil {
			return err
		}

		return tx.Commit()
	}
}

func sqlxRepository(db *sqlx.DB) repository {
	return func(ctx context.Context, order string) error {
		if _, err := db.NamedExecContext(ctx, `INSERT INTO charges (order_id) VALUES (:order_id)`, Charge{order}); err != nil {
			return err
		}
		return db.GetContext(ctx, new(Charge), db.Rebind(`SELECT * FROM charges WHERE order_id = ?`), order)
	}
}

func gormRepository(db *sql.DB, engine string, prepare bool) (repository, error) {
	g, err := gorm.Open(map[string]gorm.Dialector{
		"sqlite": sqlite.New(sqlite.Config{Conn: db}), "postgres": postgres.New(postgres.Config{Conn: db}), "mariadb": mysql.New(mysql.Config{Conn: db}),
	}[engine], &gorm.Config{PrepareStmt: prepare, Logger: logger.Discard})
	return func(ctx context.Context, order string) error {
		err := g.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			_ = tx.Transaction(func(tx *gorm.DB) error { return tx.Create(&Charge{"undone"}).AddError(errInjected) })
			return tx.Create(&Charge{order}).Error
		})
		if err != nil {
			return err
		}
		return g.WithContext(ctx).Where("order_id = ?", order).Take(new(Charge)).Error
	}, err
}

func bunRepository(db *sql.DB, engine string) repository {
	b := bun.NewDB(db, map[string]schema.Dialect{"sqlite": sqlitedialect.New(), "postgres": pgdialect.New(), "mariadb": mysqldialect.New()}[engine])
	return func(ctx context.Context, order string) error {
		err := b.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
			_, err := tx.NewInsert().Model(&Charge{order}).Exec(ctx)
			return err
		})
		if err != nil {
			return err
		}
		return b.NewSelect().Model(new(Charge)).Where("order_id = ?", order).Scan(ctx)
	}
}

// pgxDBTX is the interface that sqlc generates for pgx if a query uses a batch and another uses a copy.
type pgxDBTX interface {
	Exec(context.Context, string, ...any) (pgconn.CommandTag, error)
	Query(context.Context, string, ...any) (pgx.Rows, error)
	QueryRow(context.Context, string, ...any) pgx.Row
	CopyFrom(context.Context, pgx.Identifier, []string, pgx.CopyFromSource) (int64, error)
	SendBatch(context.Context, *pgx.Batch) pgx.BatchResults
}

func sqlcRepository(db pgxDBTX) repository {
	return func(ctx context.Context, order string) error {
		return db.QueryRow(ctx, "-- name: InsertCharge :one\nINSERT INTO charges (order_id) VALUES ($1) RETURNING order_id\n", order).Scan(&order)
	}
}

func TestA29_LibrariesJoinTheTransaction(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		engine := f.admin.Engine
		unprepared, err := gormRepository(db, engine, false)
		require.NoError(t, err)

		prepared, err := gormRepository(db, engine, true)
		require.NoError(t, err)

		for name, charge := range map[string]repository{
			"plain": plainRepository(db), "sqlx": sqlxRepository(sqlx.NewDb(db, f.driver)), "bun": bunRepository(db, engine),
			"GORM": unprepared, "GORM, prepared": prepared,
		} {
			require.NoError(t, f.admin.Clear())

			for _, outcome := range []error{errInjected, nil} {
				require.Equal(t, outcome, f.work.Do(t.Context(), func(ctx context.Context) error {
					require.NoError(t, charge(ctx, "a"), name)
					return outcome
				}), name)
			}

			site := nextLine()
			err := f.work.Do(t.Context(), func(context.Context) error { return charge(context.Background(), "lost") })
			require.ErrorIs(t, err, uow.ErrLostContext, name)
			require.Regexp(t, `^ambient/repositories_test.go:\d+, called from `+site+`: `, err.Error(), "the library's frames are left out")

			require.NoError(t, charge(t.Context(), "b"), name)
			require.Equal(t, []string{"a", "b"}, f.committed(t), name)
		}
	})
}

func TestA29_OtelsqlTracesThePool(t *testing.T) {
	onDrivers(t, []string{"sqlite", "pgx"}, func(t *testing.T, f *fixture) {
		spans := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
		pool, err := otelsql.Open(f.driver, f.admin.DSN, otelsql.WithTracerProvider(provider))
		require.NoError(t, err)
		defer pool.Close()

		f.work = uow.New(uow.SQL(pool), f.admin.Dialect)
		charge := sqlxRepository(sqlx.NewDb(f.sql(t), f.driver))

		var parent string
		require.ErrorIs(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			ctx, span := provider.Tracer("").Start(ctx, "handler")
			parent = span.SpanContext().SpanID().String()
			require.NoError(t, charge(ctx, "a"))
			return errInjected
		}), errInjected)

		require.Empty(t, f.committed(t))
		var children []string
		for _, span := range spans.Ended() {
			if span.Parent().SpanID().String() == parent {
				children = append(children, span.Name())
			}
		}

		require.Subset(t, children, []string{"sql.conn.exec", "sql.conn.query"})
	})
}

// That driver returns nil when the server answers COMMIT with ROLLBACK.
func TestA29_AbortedTransactionFailsWithBunsDriver(t *testing.T) {
	onDrivers(t, []string{"postgres"}, func(t *testing.T, f *fixture) {
		pool := sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(f.admin.DSN)))
		defer pool.Close()

		f.work = uow.New(uow.SQL(pool), f.admin.Dialect)
		db := f.open(t)

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, driverTx(ctx).exec(ctx, insert("a")))
			_, err := driverTx(ctx).query(ctx, selectCharges) // the commit closes the rows
			return err
		}))

		err := f.work.Do(t.Context(), func(ctx context.Context) error {
			_ = db.exec(ctx, violation)
			return nil
		})
		require.ErrorContains(t, err, "not-null constraint")
		require.True(t, dberror.Aborted(err))

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error { return db.save(ctx, "b") }))
		require.Equal(t, []string{"a", "b"}, f.committed(t))
		require.Zero(t, pool.Stats().InUse)
	})
}
