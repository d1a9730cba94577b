//go:build extended

package pgxuow_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// The guarantees of every unit of work are tested in tests/storetest, in each pgx exec mode. The tests here are
// specific to pgx.

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

var errPlanned = errors.New("planned failure")

func open(t *testing.T, connections int) (*pgxpool.Pool, *uow.UnitOfWork) {
	config, err := pgxpool.ParseConfig(servicetest.PostgresDSN(t))
	require.NoError(t, err)
	config.MaxConns = int32(connections)

	// By default, the pool pings a connection that has been idle for a second, which would hide dead connections from the tests.
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)

	t.Cleanup(func() {
		testutil.EventuallyNoError(t, "the release of all connections", func() error {
			if n := pool.Stat().AcquiredConns(); n != 0 {
				return fmt.Errorf("a connection leaked: %d in use", n)
			}
			return nil
		})
		pool.Close()
	})

	_, err = pool.Exec(t.Context(), `CREATE TABLE effects (name text UNIQUE)`)
	require.NoError(t, err)
	return pool, uow.New(pgxuow.Pool(pool), dialect.Postgres)
}

func effects(t *testing.T, pool *pgxpool.Pool) (names []string) {
	rows, err := pool.Query(t.Context(), `SELECT name FROM effects ORDER BY name`)
	require.NoError(t, err)
	names, err = pgx.CollectRows(rows, pgx.RowTo[string])
	require.NoError(t, err)
	return names
}

func insert(ctx context.Context, name string) error {
	tx, err := uow.Tx[pgx.Tx](ctx)
	if err == nil {
		_, err = tx.Exec(ctx, `INSERT INTO effects VALUES ($1)`, name)
	}
	return err
}

// stage simulates a store's first statement, which is pipelined with BEGIN.
func stage(ctx context.Context, work *uow.UnitOfWork, query string, dest any, args ...any) error {
	conn, err := work.Conn(ctx)
	if err != nil {
		return err
	}

	rows, err := conn.Query(ctx, query, args...)
	if err != nil {
		return err
	}
	if rows.Next() {
		err = rows.Scan(dest)
	}

	return errors.Join(err, rows.Err(), rows.Close())
}

func TestA16_TxIsPgxsOwn(t *testing.T) {
	pool, work := open(t, 2)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		_, err := uow.Tx[*sql.Tx](ctx)
		require.ErrorIs(t, err, uow.ErrWrongType)
		require.ErrorContains(t, err, "requested *sql.Tx, but the context carries *pgx.")
		return insert(ctx, "one")
	}))

	tx, err := pool.Begin(t.Context())
	require.NoError(t, err)

	require.NoError(t, work.Join(t.Context(), tx, func(ctx context.Context) error {
		native, err := uow.Tx[pgx.Tx](ctx)
		require.NoError(t, err)
		require.Same(t, tx, native)
		return insert(ctx, "joined")
	}))

	require.ErrorIs(t, work.Join(t.Context(), tx, func(ctx context.Context) error {
		return errors.Join(insert(ctx, "failed"), errPlanned)
	}), errPlanned)

	nested, err := tx.Begin(t.Context())
	require.NoError(t, err)
	require.NoError(t, work.Join(t.Context(), nested, func(ctx context.Context) error { return insert(ctx, "nested") }))
	require.NoError(t, nested.Commit(t.Context()))

	require.NoError(t, tx.Commit(t.Context()))
	require.Equal(t, []string{"joined", "nested", "one"}, effects(t, pool))
	require.ErrorIs(t, work.Join(t.Context(), tx, func(context.Context) error { t.Error("it has ended"); return nil }), uow.ErrEnded)

	for _, foreign := range []any{nil, pool, (*pgxpool.Tx)(nil), &sql.Tx{}} {
		require.ErrorIs(t, work.Join(t.Context(), foreign, func(context.Context) error { t.Error("ran"); return nil }), uow.ErrWrongType)
	}
}

// A9: Do detects that the handler ended the transaction, by a method or by SQL. The transaction cannot use its
// connection afterward.
func TestA9_TransactionThatTheHandlerEnds(t *testing.T) {
	pool, work := open(t, 1)
	text := func(statement string) func(context.Context, pgx.Tx) error {
		return func(ctx context.Context, tx pgx.Tx) error { _, err := tx.Exec(ctx, statement); return err }
	}
	for name, test := range map[string]struct {
		end       func(context.Context, pgx.Tx) error
		committed bool
	}{
		"COMMIT as text":   {text("COMMIT"), true},
		"ROLLBACK as text": {text("ROLLBACK"), false},
		"Commit":           {func(ctx context.Context, tx pgx.Tx) error { return tx.Commit(ctx) }, true},
		"Rollback":         {func(ctx context.Context, tx pgx.Tx) error { return tx.Rollback(ctx) }, false},
	} {
		for _, result := range []error{nil, errPlanned} {
			t.Run(name, func(t *testing.T) {
				_, err := pool.Exec(t.Context(), `DELETE FROM effects`)
				require.NoError(t, err)

				var kept pgx.Tx
				asked := false
				err = work.Do(t.Context(), func(ctx context.Context) error {
					require.NoError(t, uowapi.Confirm(ctx, func(ctx context.Context) (bool, error) {
						asked = true
						return test.committed, work.Do(ctx, func(ctx context.Context) error { return insert(ctx, "asked") })
					}))

					require.NoError(t, insert(ctx, "m"))
					kept, err = uow.Tx[pgx.Tx](ctx)
					require.NoError(t, err)
					require.NoError(t, test.end(ctx, kept))

					return result
				})

				require.True(t, asked)

				switch {
				case test.committed:
					require.Equal(t, result, err)
					require.Equal(t, []string{"asked", "m"}, effects(t, pool))
				default:
					require.ErrorIs(t, err, uow.ErrEnded)
					require.Equal(t, []string{"asked"}, effects(t, pool))
				}

				_, err = kept.Exec(t.Context(), `INSERT INTO effects VALUES ('late')`)
				require.ErrorIs(t, err, pgx.ErrTxClosed)
			})
		}
	}
}

func TestA3_CommitThatTheServerAnswersWithARollback(t *testing.T) {
	pool, work := open(t, 1)
	err := work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, insert(ctx, "m"))
		require.Error(t, insert(ctx, "m"), "swallowed")
		return nil
	})
	require.ErrorIs(t, err, pgx.ErrTxCommitRollback)
	require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
	require.Equal(t, dialect.Other, work.Class(err))
	require.Empty(t, effects(t, pool))
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error { return insert(ctx, "m") }))
}

// Rows that the handler leaves open are a handler error, not a connection failure.
func TestA5_RowsThatAreLeftOpen(t *testing.T) {
	pool, work := open(t, 1)
	for _, result := range []error{nil, errPlanned} {
		err := work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, insert(ctx, "m"))
			tx, err := uow.Tx[pgx.Tx](ctx)
			require.NoError(t, err)
			rows, err := tx.Query(ctx, `SELECT generate_series(1, 100000)`)
			require.NoError(t, err)
			require.True(t, rows.Next())
			return result
		})

		if result == nil {
			require.ErrorContains(t, err, "left rows or batch results open")
		} else {
			require.Equal(t, result, err)
		}

		require.Equal(t, dialect.Other, work.Class(err))
		require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
		require.Empty(t, effects(t, pool))
	}
}

// A16: the error for unclosed rows also names the fix in a joined transaction.
func TestA16_RowsThatAreLeftOpenInAJoinedTransaction(t *testing.T) {
	pool, work := open(t, 1)
	tx, err := pool.Begin(t.Context())
	require.NoError(t, err)

	err = work.Join(t.Context(), tx, func(ctx context.Context) error {
		rows, err := tx.Query(ctx, `SELECT generate_series(1, 100000)`)
		require.True(t, rows.Next())
		return err
	})
	require.ErrorContains(t, err, "close them before the handler returns")
	require.Error(t, tx.Commit(t.Context()), "half of it must not be committed")
	require.Empty(t, effects(t, pool))
}

func TestA8_A19_ConnectionThatDies(t *testing.T) {
	pool, work := open(t, 2)
	kill := func(ctx context.Context) {
		tx, err := uow.Tx[pgx.Tx](ctx)
		require.NoError(t, err)
		_, err = pool.Exec(ctx, `SELECT pg_terminate_backend($1)`, tx.Conn().PgConn().PID())
		require.NoError(t, err)
	}

	err := work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, insert(ctx, "m"))
		kill(ctx)
		return nil
	})
	require.Equal(t, dialect.Infrastructure, work.Class(err))
	require.Empty(t, effects(t, pool))

	err = work.Do(t.Context(), func(ctx context.Context) error {
		kill(ctx)
		require.Error(t, insert(ctx, "m"))
		return errPlanned
	})
	require.ErrorIs(t, err, errPlanned)
	require.Equal(t, dialect.Infrastructure, work.Class(err), "the roll-back finds it dead")

	err = work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, insert(ctx, "m"))
		tx, err := uow.Tx[pgx.Tx](ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Conn().Close(ctx)) // the commit gets no response from the server
		return nil
	})
	require.ErrorIs(t, err, uow.ErrOutcomeUnknown)
	require.Equal(t, dialect.Infrastructure, work.Class(err))
}

// A connection that died in the pool fails at BEGIN, pipelined or not. The outcome is known, because nothing was
// executed, and the pool slot is freed.
func TestA19_ConnectionThatDiedInThePool(t *testing.T) {
	pool, work := open(t, 1)
	admin, err := pgx.ConnectConfig(t.Context(), pool.Config().ConnConfig)
	require.NoError(t, err)
	defer admin.Close(t.Context())

	n := 0
	for _, first := range []func(context.Context) error{
		func(ctx context.Context) error { return stage(ctx, work, `SELECT $1::int`, &n, 1) },
		func(ctx context.Context) error { n++; return insert(ctx, fmt.Sprint(n)) },
	} {
		require.NoError(t, work.Do(t.Context(), first)) // caches the statement on the connection
		var pid uint32
		require.NoError(t, pool.QueryRow(t.Context(), `SELECT pg_backend_pid()`).Scan(&pid))

		testutil.EventuallyNoError(t, "the end of the pooled session", func() error {
			var alive bool
			err := admin.QueryRow(t.Context(), `SELECT pg_terminate_backend($1)`, pid).Scan(&alive)
			if alive {
				return fmt.Errorf("backend %d is still alive", pid)
			}
			return err
		})

		err := work.Do(t.Context(), first)
		var op *uow.OpError
		require.ErrorAs(t, err, &op)
		require.Equal(t, "begin", op.Op)
		require.Equal(t, dialect.Infrastructure, work.Class(err))
		require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
		require.NoError(t, work.Do(t.Context(), first))
	}
}

// Close reports an error in the rows that were not read.
func TestA3_ErrorBehindTheRowsThatWereRead(t *testing.T) {
	_, work := open(t, 1)
	for _, before := range []string{"", `SELECT 1`} { // pipelined with BEGIN, and sent separately
		err := work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			require.NoError(t, err)

			if before != "" {
				_, err = conn.Exec(ctx, before)
				require.NoError(t, err)
			}

			rows, err := conn.Query(ctx, `SELECT 1 / ($1::int - g) FROM generate_series(1, 9) AS g`, 5)
			require.NoError(t, err)
			require.True(t, rows.Next())
			require.ErrorContains(t, rows.Close(), "division by zero")

			require.NoError(t, rows.Close(), "it is told once")
			return errPlanned
		})
		require.Equal(t, errPlanned, err)
	}
}

// A caller whose context times out while it waits for a connection must not acquire or leak a connection.
func TestA5_ContextThatEndsWhileWaitingForAConnection(t *testing.T) {
	pool, work := open(t, 1)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		waiting, cancel := context.WithTimeout(uow.Detach(ctx), 20*time.Millisecond)
		defer cancel()
		err := work.Do(waiting, func(context.Context) error { t.Error("ran"); return nil })
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, dialect.Other, work.Class(err))
		return insert(ctx, "m")
	}))

	require.Equal(t, []string{"m"}, effects(t, pool))
}

func TestA19_FaultsOfBeginAndFaultsOfTheFirstStatement(t *testing.T) {
	pool, work := open(t, 1)
	never := func(context.Context) error { t.Error("ran"); return nil }
	var op *uow.OpError

	err := work.WithIsolation(sql.LevelLinearizable).Do(t.Context(), never)
	require.ErrorAs(t, err, &op)
	require.ErrorContains(t, err, "Linearizable")

	var n int
	for _, query := range []string{`SELECT absent FROM effects WHERE name = $1`, `SELECT 1 FROM nowhere WHERE 'm' = $1`} {
		for range 2 { // a repeated call also returns the statement's error
			err = work.Do(t.Context(), func(ctx context.Context) error { return stage(ctx, work, query, &n, "m") })
			require.Equal(t, dialect.Missing, work.Class(err))
			require.NotErrorAs(t, err, &op)
		}
	}
	err = work.Do(t.Context(), func(ctx context.Context) error {
		return stage(ctx, work, `SELECT 1 / $1::int`, &n, 0)
	})
	require.ErrorContains(t, err, "division by zero")
	require.NotErrorAs(t, err, &op)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, stage(ctx, work, `SELECT $1::int`, &n, 5))
		require.Equal(t, 5, n)
		return insert(ctx, "m")
	}))
	require.Equal(t, []string{"m"}, effects(t, pool))

	require.NoError(t, pool.Ping(t.Context()))
	require.NoError(t, work.Ping(t.Context()))
	pool.Close()
	err = work.Do(t.Context(), never)
	require.ErrorAs(t, err, &op)
	require.Equal(t, "begin", op.Op)
	require.Error(t, work.Ping(t.Context()))
}

func TestA7_IsolationLevelHoldsHoweverTheTransactionOpens(t *testing.T) {
	_, work := open(t, 1)
	for _, level := range []sql.IsolationLevel{
		sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable,
	} {
		for _, nativeFirst := range []bool{false, true} {
			var got string
			leveled := work.WithIsolation(level)
			require.NoError(t, leveled.Do(t.Context(), func(ctx context.Context) error {
				if nativeFirst {
					_, err := uow.Tx[pgx.Tx](ctx)
					require.NoError(t, err)
				}
				return stage(ctx, leveled, `SELECT current_setting($1)`, &got, "transaction_isolation")
			}))

			require.Equal(t, fmt.Sprint(level), map[string]string{
				"read uncommitted": "Read Uncommitted", "read committed": "Read Committed",
				"repeatable read": "Repeatable Read", "serializable": "Serializable",
			}[got])
		}
	}
}

// D8: the server's errors do not reveal that a pooler mixed up prepared statements, so the returned error adds the fix.
func TestD8_PreparedStatementsOfAPooler(t *testing.T) {
	_, work := open(t, 1)
	for _, statements := range [][]string{{`PREPARE s AS SELECT 1`, `PREPARE s AS SELECT 1`}, {`EXECUTE unknown`}} {
		err := work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			for _, text := range statements {
				if err == nil {
					_, err = conn.Exec(ctx, text)
				}
			}
			return err
		})
		require.ErrorContains(t, err, "default_query_exec_mode=exec")
	}
}

func TestD4_NilPoolIsAFault(t *testing.T) {
	require.ErrorContains(t, uow.New(pgxuow.Pool(nil), dialect.Postgres).Validate(), "*pgxpool.Pool")
}
