package uow_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// counted is a driver that counts Prepare calls. It cannot execute queries directly, so database/sql has to
// prepare every statement.
type counted struct {
	dsn string

	mu       sync.Mutex
	prepared map[string]int
	stale    error // returned by the next Exec
}

func (c *counted) Driver() driver.Driver { return &sqlite.Driver{} }

func (c *counted) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.Driver().Open(c.dsn)
	return countedConn{conn, c}, err
}

func (c *counted) count(query string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.prepared[query]
}

type countedConn struct {
	driver.Conn
	counted *counted
}

func (c countedConn) Prepare(query string) (driver.Stmt, error) {
	c.counted.mu.Lock()
	defer c.counted.mu.Unlock()
	c.counted.prepared[query]++
	stmt, err := c.Conn.Prepare(query)
	return countedStmt{stmt, c.counted}, err
}

type countedStmt struct {
	driver.Stmt
	counted *counted
}

func (s countedStmt) Exec(args []driver.Value) (driver.Result, error) {
	s.counted.mu.Lock()
	defer s.counted.mu.Unlock()
	if err := s.counted.stale; err != nil {
		s.counted.stale = nil
		return nil, err
	}
	return s.Stmt.Exec(args) //nolint:staticcheck // the driver has it
}

type sqlState string

func (s sqlState) Error() string    { return "SQLSTATE " + string(s) }
func (s sqlState) SQLState() string { return string(s) }

func openCounted(t *testing.T) (*counted, *sql.DB) {
	c := &counted{
		dsn:      "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=synchronous(OFF)",
		prepared: map[string]int{},
	}

	db := sql.OpenDB(c)
	db.SetMaxOpenConns(1) // D4: preparing needs no second connection

	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})

	_, err := db.Exec(`CREATE TABLE effects (name text)`)
	require.NoError(t, err)
	return c, db
}

func execute(t *testing.T, work *uow.UnitOfWork, query string, args ...any) error {
	return work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err == nil {
			_, err = conn.Exec(ctx, query, args...)
		}
		return err
	})
}

const insertName = `INSERT INTO effects VALUES (?)`

func TestD4_StatementIsPreparedOnceAndBetweenTransactions(t *testing.T) {
	for name, open := range map[string]func(*sql.DB, ...uow.SQLOption) uow.Beginner{
		"SQL": uow.SQL,
		"SQLX": func(db *sql.DB, opts ...uow.SQLOption) uow.Beginner {
			return uow.SQLX(sqlx.NewDb(db, "sqlite"), opts...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, db := openCounted(t)
			work := uow.New(open(db), dialect.SQLite)
			for i := range 5 {
				require.NoError(t, execute(t, work, insertName, i))
			}

			require.Equal(t, 2, c.count(insertName), "the first time as it is, then once for all")

			const noArguments = `DELETE FROM effects`
			for range 3 {
				require.NoError(t, execute(t, work, noArguments))
			}

			require.Equal(t, 3, c.count(noArguments), "its text may never come again")

			c, db = openCounted(t)

			work = uow.New(open(db, uow.Unprepared()), dialect.SQLite)
			for i := range 5 {
				require.NoError(t, execute(t, work, insertName, i))
			}

			require.Equal(t, 5, c.count(insertName), "not at all where that is not wanted")
		})
	}
}

// D4: the cache has a limit. When it is full, a new statement replaces an unused one, never a frequent one.
func TestD4_NumberOfStatementsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, db := openCounted(t)
		work := uow.New(uow.SQL(db), dialect.SQLite)
		cached := func(from, to int) (n int) {
			for i := from; i < to; i++ {
				text := fmt.Sprintf(`DELETE FROM effects WHERE name = ? || %d`, i)
				before := c.count(text)
				require.NoError(t, execute(t, work, text, "x"))
				if c.count(text) == before {
					n++
				}
			}

			return n
		}

		require.Zero(t, cached(0, 600))
		require.Equal(t, 512, cached(0, 600))

		time.Sleep(time.Hour)
		require.Equal(t, 100, cached(0, 100))
		require.Zero(t, cached(1000, 1500))
		require.Equal(t, 412, cached(1000, 1500), "new statements have replaced the unused ones")
		require.Equal(t, 100, cached(0, 100))
		require.Zero(t, cached(100, 600))
	})
}

func TestD3_StatementThatTheServerDoesNotKnowIsPreparedAnew(t *testing.T) {
	c, db := openCounted(t)
	work := uow.New(uow.SQL(db), dialect.SQLite)
	for i := range 3 {
		require.NoError(t, execute(t, work, insertName, i))
	}

	for i, state := range []sqlState{"26000", "0A000"} {
		c.stale = state
		require.ErrorIs(t, execute(t, work, insertName, "stale"), state)
		for range 3 {
			require.NoError(t, execute(t, work, insertName, "again"))
		}
		require.Equal(t, 4+2*i, c.count(insertName), "forgotten, sent as it is, then prepared")
	}

	c.stale = sqlState("40001")
	require.Error(t, execute(t, work, insertName, "raced"))
	require.NoError(t, execute(t, work, insertName, "again"))
	require.Equal(t, 6, c.count(insertName), "that was not the statement's fault")
}

func TestD3_StatementThatCannotBePreparedHindersNobody(t *testing.T) {
	_, db := openCounted(t)
	work := uow.New(uow.SQL(db), dialect.SQLite)
	for range 3 {
		require.ErrorContains(t, execute(t, work, `INSERT INTO nowhere VALUES (?)`, 1), "no such table")
	}
	require.NoError(t, execute(t, work, insertName, 1))
}

// A16: the joined transaction may belong to another *sql.DB for the same database.
func TestA16_JoinedTransactionOfAnotherPool(t *testing.T) {
	c, db := openCounted(t)
	work := uow.New(uow.SQL(db), dialect.SQLite)
	for i := range 3 {
		require.NoError(t, execute(t, work, insertName, i))
	}

	other := sql.OpenDB(c)
	defer other.Close()

	tx, err := other.Begin()
	require.NoError(t, err)

	require.NoError(t, work.Join(t.Context(), tx, func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		require.NoError(t, err)
		_, err = conn.Exec(ctx, insertName, "joined")
		return err
	}))

	require.NoError(t, tx.Commit())
}

func TestD4_ManyAtOnceShareStatements(t *testing.T) {
	_, db := openCounted(t)
	db.SetMaxOpenConns(4)

	work := uow.New(uow.SQL(db), dialect.SQLite)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for j := range 20 {
				assert.NoError(t, execute(t, work, fmt.Sprintf(`INSERT INTO effects VALUES (? || '%d')`, j%5), i))
			}
		})
	}

	all.Wait()
	var n int
	require.NoError(t, db.QueryRow(`SELECT count(*) FROM effects`).Scan(&n))
	require.Equal(t, 160, n)
}

func TestA4_LookReadsOutsideOfAnyTransaction(t *testing.T) {
	c, db := openCounted(t)
	work := uow.New(uow.SQL(db), dialect.SQLite)
	require.NoError(t, execute(t, work, insertName, "there"))

	const query = `SELECT name FROM effects WHERE name = ?`
	for range 3 {
		rows, err := backend.Of(work).Look(t.Context(), query, "there")
		require.NoError(t, err)
		require.True(t, rows.Next())
		require.NoError(t, errors.Join(rows.Err(), rows.Close()))
	}

	require.NoError(t, execute(t, work, insertName, "another"))
	require.Equal(t, 1, c.count(query))

	_, err := backend.Of(work).Look(t.Context(), `SELECT absent FROM effects WHERE name = ?`, "there")
	require.ErrorContains(t, err, "no such column")

	for _, blind := range []uow.Beginner{minimalBeginner{uow.SQL(db)}, uow.SQL(db, uow.Unprepared())} {
		_, err := backend.Of(uow.New(blind, dialect.SQLite)).Look(t.Context(), query, "there")
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}

	_, err = backend.Of(uow.New(nil, dialect.SQLite)).Look(t.Context(), query, "there")
	require.ErrorContains(t, err, "no database")
}
