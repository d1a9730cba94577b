package ambient

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// describe returns everything that an application can learn from rows.
func describe(rows *sql.Rows, err error) (all []string) {
	if err != nil {
		return []string{fmt.Sprintf("%T %v", err, err)}
	}
	defer rows.Close()

	for more := true; more; more = rows.NextResultSet() {
		types, _ := rows.ColumnTypes()
		for _, column := range types {
			all = append(all, fmt.Sprintf("%+v %v", *column, column.ScanType()))
		}

		for rows.Next() {
			values := make([]any, len(types))
			targets := make([]any, len(types))
			for i := range values {
				targets[i] = &values[i]
			}
			all = append(all, fmt.Sprint(rows.Scan(targets...)), fmt.Sprintf("%#v", values))
		}
	}

	return append(all, fmt.Sprint(rows.Err()))
}

func TestA29_ResultsAndErrorsAreThoseOfThePool(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		_, err := db.Exec(insert("a") + ", (''), ('c')")
		require.NoError(t, err)

		type call struct {
			query string
			args  []any
		}

		calls := []call{
			{`SELECT order_id, 1, 2.5, NULL, CAST(1.5 AS decimal(5, 2)) FROM charges WHERE order_id <> ? ORDER BY 1`, []any{sql.NullString{String: "x", Valid: true}}},
			{`SELECT order_id FROM charges WHERE order_id = ?`, []any{"none"}},
			{`SELECT missing FROM charges`, nil},
			{`SELECT order_id FROM charges WHERE order_id = ?`, nil},
		}

		switch f.driver {
		case "sqlite":
			calls = append(calls, call{`SELECT :name, x'00ff'`, []any{sql.Named("name", 7)}})
		case "postgres":
			calls = append(calls, call{`SELECT 1, 'a'; SELECT 2.5 UNION SELECT 3`, nil})
			fallthrough
		case "pgx":
			calls = append(calls,
				call{`SELECT ?::timestamp, '\x00ff'::bytea, ?::int[]`, []any{time.Unix(1e9, 0).UTC(), pq.Array([]int{1, 2})}},
				call{`SELECT 1 / (3 - n) FROM generate_series(1, 3) AS n`, nil})
		}

		if f.driver == "pgx" { // only this driver converts a slice
			calls = append(calls, call{`SELECT ?::text[]`, []any{[]string{"a"}}})
		}

		for _, c := range calls {
			query := f.bind(c.query)
			for name, send := range map[string]func(context.Context, *sql.DB) (*sql.Rows, error){
				"plain": func(ctx context.Context, db *sql.DB) (*sql.Rows, error) {
					return db.QueryContext(ctx, query, c.args...)
				},
				"prepared": func(ctx context.Context, db *sql.DB) (*sql.Rows, error) {
					stmt, err := db.PrepareContext(ctx, query)
					if err != nil {
						return nil, err
					}
					defer stmt.Close()
					return stmt.QueryContext(ctx, c.args...) //nolint:sqlclosecheck // describe closes them
				},
			} {
				want := describe(send(t.Context(), f.pool))
				require.Equal(t, want, describe(send(t.Context(), db)), "%s outside: %s", name, query)

				for _, buffered := range []bool{false, true} {
					_ = f.work.Do(t.Context(), func(ctx context.Context) error {
						rows, err := send(ctx, db)
						if buffered {
							_ = db.PingContext(ctx)
						}
						require.Equal(t, want, describe(rows, err), "%s, buffered %t: %s", name, buffered, query)
						return errInjected
					})
				}
			}
		}

		require.Zero(t, f.pool.Stats().InUse)
	})
}

func TestA29_PreparedStatementsFollowEachCall(t *testing.T) {
	t.Parallel()

	for _, driver := range sqlDrivers {
		t.Run(driver, func(t *testing.T) {
			f := newFixture(t, driver, 1)
			db := f.sql(t)
			query := f.bind(`INSERT INTO charges (order_id) VALUES (?)`)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()

			atStartup, err := db.Prepare(query)
			require.NoError(t, err)
			defer atStartup.Close()

			exec := func(ctx context.Context, stmt *sql.Stmt, order string) {
				result, err := stmt.ExecContext(ctx, order)
				require.NoError(t, err)
				n, err := result.RowsAffected()
				require.NoError(t, err)
				require.EqualValues(t, 1, n)
			}

			var inHandler *sql.Stmt
			for _, outcome := range []error{errInjected, nil} {
				require.Equal(t, outcome, f.work.Do(ctx, func(ctx context.Context) error {
					if inHandler == nil {
						inHandler, err = db.Prepare(query + " ") //nolint:sqlclosecheck // below
						require.NoError(t, err, "preparing needs no context")
					}

					exec(ctx, atStartup, "a")
					exec(ctx, inHandler, "b")
					tx, err := db.BeginTx(ctx, nil)
					require.NoError(t, err)

					exec(context.Background(), tx.Stmt(atStartup), "rolled back")
					require.NoError(t, tx.Rollback())
					return outcome
				}))
			}

			defer inHandler.Close()
			require.ErrorIs(t, f.work.Do(ctx, func(context.Context) error {
				_, err := atStartup.Exec("lost")
				return err
			}), uow.ErrLostContext)

			exec(ctx, inHandler, "c")

			for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
				tx, err := db.Begin()
				require.NoError(t, err)
				exec(ctx, tx.Stmt(atStartup), "d")
				require.NoError(t, end(tx))
			}

			require.Equal(t, []string{"a", "b", "c", "d"}, f.committed(t))
		})
	}
}

func TestA29_CopyOfLibPQ(t *testing.T) {
	onDrivers(t, []string{"postgres"}, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		transfer := func(ctx context.Context) error {
			tx, err := db.BeginTx(ctx, nil)
			require.NoError(t, err)

			for range 2 {
				stmt, err := tx.Prepare(`COPY charges (order_id) FROM STDIN`)
				require.NoError(t, err)

				for _, args := range [][]any{{"a"}, nil} {
					_, err = stmt.Exec(args...)
					require.NoError(t, err)
				}

				require.NoError(t, stmt.Close()) //nolint:sqlclosecheck // ends the transfer
			}

			return tx.Commit()
		}

		require.NoError(t, transfer(t.Context()))
		require.NoError(t, f.work.Do(t.Context(), transfer))
		require.Len(t, f.committed(t), 4)
	})
}

func TestA29_ConnKeepsItsSession(t *testing.T) {
	onDrivers(t, []string{"postgres"}, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		conn, err := db.Conn(t.Context())
		require.NoError(t, err)
		stmt, err := conn.PrepareContext(t.Context(), `SELECT pg_backend_pid()`)
		require.NoError(t, err)
		defer stmt.Close()

		var first, other, again int
		require.NoError(t, stmt.QueryRow().Scan(&first))
		require.NoError(t, db.QueryRow(`SELECT pg_backend_pid()`).Scan(&other))
		require.NoError(t, conn.QueryRowContext(t.Context(), `SELECT pg_backend_pid()`).Scan(&again))
		require.Equal(t, first, again)
		require.NotEqual(t, first, other)

		require.NoError(t, conn.Close())
		require.Zero(t, f.pool.Stats().InUse)
	})
}

func TestA29_MigrationsRunOnIt(t *testing.T) {
	t.Parallel()

	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			pool := databases.Open(t, engine, harness.NewDSN(t, engine))
			f := &fixture{admin: pool, work: uow.New(pool.Beginner, pool.Dialect)}
			require.NoError(t, migrate.Up(t.Context(), f.sql(t), pool.Dialect))
			require.Zero(t, f.count(t, "inbox_messages"))
		})
	}
}

// socketRecorder is a [pq.Dialer] that sends its sockets to a channel.
type socketRecorder chan net.Conn

func (r socketRecorder) Dial(network, address string) (net.Conn, error) {
	return r.DialTimeout(network, address, patience)
}

func (r socketRecorder) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	socket, err := net.DialTimeout(network, address, timeout)
	if err == nil {
		r <- socket
	}
	return socket, err
}

func TestA29_StaleConnectionsAreReplaced(t *testing.T) {
	t.Parallel()

	f := &fixture{driver: "postgres", admin: databases.Borrow(t, "postgres")}
	sockets := make(socketRecorder, 100)
	connector, err := pq.NewConnector(f.admin.DSN)
	require.NoError(t, err)

	connector.Dialer(sockets)
	opened := harness.Wrap(t, "postgres", f.admin.DSN, sql.OpenDB(connector))
	opened.LimitConnections(8)

	f.pool = opened.DB
	f.work = uow.New(opened.Beginner, opened.Dialect)
	var conns []*sql.Conn
	var sessions []int64
	for range 8 {
		conn, err := f.pool.Conn(t.Context())
		require.NoError(t, err)
		conns = append(conns, conn)
		sessions = append(sessions, 0)
		require.NoError(t, conn.QueryRowContext(t.Context(), `SELECT pg_backend_pid()`).Scan(&sessions[len(sessions)-1]))
	}

	for _, conn := range conns {
		require.NoError(t, conn.Close())
	}

	_, err = f.admin.Exec(`SELECT pg_terminate_backend(pid) FROM unnest($1::int[]) AS pid`, pq.Array(sessions))
	require.NoError(t, err)

	// A session leaves pg_stat_activity before its socket is closed. A statement that is sent in between gets
	// a reset, and no pool may repeat it.
	for range conns {
		socket := <-sockets
		require.NoError(t, socket.SetReadDeadline(time.Now().Add(patience)))
		_, err := io.Copy(io.Discard, socket)
		require.NoError(t, err)
	}

	require.Equal(t, len(conns), f.pool.Stats().Idle)
	require.NoError(t, f.open(t).exec(t.Context(), insert("a")))
	require.Equal(t, []string{"a"}, f.committed(t))
}

func TestA29_CancellationOutsideIsThatOfThePool(t *testing.T) {
	onDrivers(t, []string{"pgx"}, func(t *testing.T, f *fixture) {
		db := f.open(t)
		short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()

		require.ErrorIs(t, db.exec(short, `SELECT pg_sleep(30)`), context.DeadlineExceeded)

		ctx, cancel := context.WithCancel(t.Context())
		tx, err := db.begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.exec(ctx, insert("a")))

		cancel()
		testutil.EventuallyEqual(t, "the release of the connection", 0, func() int { return f.pool.Stats().InUse })
		require.Error(t, tx.commit(ctx))
		require.Empty(t, f.committed(t))
	})
}

// GORM's Transaction followed by Join is the way to publish outside a handler, and must also work inside.
func TestA29_JoinAcceptsItsTransactions(t *testing.T) {
	onDrivers(t, sqlDrivers, func(t *testing.T, f *fixture) {
		db := f.sql(t)
		outbox := outboxstore.New(f.work)
		place := func(ctx context.Context, order string, end func(*sql.Tx) error) error {
			tx, err := db.BeginTx(ctx, nil)
			require.NoError(t, err)
			require.NoError(t, f.work.Join(ctx, tx, func(ctx context.Context) error {
				require.NoError(t, fromSQL(db).exec(ctx, insert(order)))
				return outbox.Publisher().Publish("placed", message.NewMessageWithContext(ctx, order, nil))
			}))
			return end(tx)
		}

		require.NoError(t, place(t.Context(), "a", (*sql.Tx).Commit))
		require.NoError(t, place(t.Context(), "b", (*sql.Tx).Rollback))

		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, place(ctx, "c", (*sql.Tx).Commit))
			return place(ctx, "d", (*sql.Tx).Rollback)
		}))

		require.Equal(t, []string{"a", "c"}, f.committed(t))
		require.Equal(t, 2, f.count(t, "outbox_messages"))
	})
}

func TestA29_NativeResultsAreThoseOfThePool(t *testing.T) {
	onDrivers(t, []string{"pgxpool"}, func(t *testing.T, f *fixture) {
		const query = `SELECT n, 'a' || n AS name, NULL::date AS day, 'charges'::regclass AS odd FROM generate_series(1, 3) AS n`

		type record struct {
			N    int
			Name string
			Day  *time.Time
			Odd  string
		}

		db := pgxuow.Ambient(f.work)

		read := func(ctx context.Context, on pgxDBTX, between func()) []any {
			first, _ := on.Query(ctx, query)
			between()
			records, err := pgx.CollectRows(first, pgx.RowToStructByName[record])
			require.NoError(t, err)

			second, _ := on.Query(ctx, query)
			between()
			maps, err := pgx.CollectRows(second, pgx.RowToMap)
			require.NoError(t, err)

			third, _ := on.Query(ctx, query)
			between()

			_, mismatch := pgx.CollectRows(third, pgx.RowTo[int])
			return []any{
				records, maps, first.CommandTag().String(), mismatch.Error(), third.Err().Error(),
				on.QueryRow(ctx, `SELECT 1 WHERE false`).Scan(new(int)), on.QueryRow(ctx, `SELECT 1 / (2 - n) FROM generate_series(1, 2) AS n`).Scan(new(int)),
			}
		}

		want := read(t.Context(), f.native, func() {})
		require.ErrorAs(t, want[len(want)-1].(error), new(*pgconn.PgError))
		require.Equal(t, want, read(t.Context(), db, func() {}))

		for _, buffered := range []bool{false, true} {
			require.Error(t, f.work.Do(t.Context(), func(ctx context.Context) error {
				require.Equal(t, want, read(ctx, db, func() {
					if buffered {
						require.NoError(t, db.QueryRow(ctx, `SELECT 'other', 1`).Scan(new(string), new(int)))
					}
				}))
				return nil
			}))
		}
	})
}

func TestA29_NativeBatchAndCopy(t *testing.T) {
	onDrivers(t, []string{"pgxpool"}, func(t *testing.T, f *fixture) {
		db := pgxuow.Ambient(f.work)
		write := func(ctx context.Context) {
			batch := &pgx.Batch{}
			batch.Queue(insert("a"))
			require.NoError(t, db.SendBatch(ctx, batch).Close())
			n, err := db.CopyFrom(ctx, pgx.Identifier{"charges"}, []string{"order_id"}, pgx.CopyFromRows([][]any{{"b"}}))
			require.NoError(t, err)
			require.EqualValues(t, 1, n)
		}

		for _, outcome := range []error{errInjected, nil} {
			require.Equal(t, outcome, f.work.Do(t.Context(), func(ctx context.Context) error {
				batch := &pgx.Batch{}
				batch.Queue(`SELECT 1`)
				results := db.SendBatch(ctx, batch)
				require.ErrorContains(t, fromPgx(db).exec(ctx, insert("busy")), "close the batch results")
				require.NoError(t, results.Close())
				write(ctx)
				return outcome
			}))
		}

		write(t.Context())
		require.ErrorIs(t, f.work.Do(t.Context(), func(context.Context) error { return db.SendBatch(context.Background(), &pgx.Batch{}).Close() }), uow.ErrLostContext)
		require.Equal(t, []string{"a", "a", "b", "b"}, f.committed(t))
	})
}
