package uow_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MySQLError mimics the MySQL driver's error, with the same type name and Number field.
type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number) }

var errDuplicate = fmt.Errorf("wrapped: %w", &MySQLError{1062})

// steps is a fake database that records statements. Each statement fails fail[statement] times.
type steps struct {
	uow.Beginner
	sent []string
	fail map[string]int
}

func (s *steps) Validate() error                                        { return nil }
func (s *steps) Begin(context.Context, sql.TxOptions) (uow.Conn, error) { return s, nil }
func (s *steps) Commit(context.Context) error                           { return nil }
func (s *steps) Rollback(context.Context) error                         { return nil }
func (s *steps) Native() any                                            { return s }

func (s *steps) send(query string, args []any) error {
	s.sent = append(s.sent, strings.TrimSpace(fmt.Sprintln(append([]any{query}, args...)...)))
	if s.fail[query] > 0 {
		s.fail[query]--
		return errDuplicate
	}
	return nil
}

func (s *steps) Exec(_ context.Context, query string, args ...any) (int64, error) {
	return int64(len(s.sent)), s.send(query, args)
}

func (s *steps) Query(_ context.Context, query string, args ...any) (uow.Rows, error) {
	return &numbers{left: 2}, s.send(query, args)
}

type numbers struct{ left int }

func (n *numbers) Next() bool             { n.left--; return n.left >= 0 }
func (n *numbers) Scan(dest ...any) error { *dest[0].(*int) = n.left; return nil }
func (n *numbers) Err() error             { return nil }
func (n *numbers) Close() error           { return nil }

func inStore(t *testing.T, db *steps, fn func(conn uow.Conn) error) error {
	t.Helper()
	work := uow.New(db, dialect.MySQL)
	return work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := backend.Of(work).StoreConn(ctx)
		require.NoError(t, err)
		return fn(conn)
	})
}

const lockAndDelete = "SELECT n FROM t WHERE n = $2;\nDELETE FROM t WHERE n = $1"

func read(conn uow.Conn, query string, args ...any) (found int, err error) {
	rows, err := conn.Query(context.Background(), query, args...)
	if err != nil {
		return 0, err
	}
	for rows.Next() {
		found++
	}
	return found, errors.Join(rows.Err(), rows.Close())
}

func TestStepsFollowTheirRows(t *testing.T) {
	db := &steps{}
	require.NoError(t, inStore(t, db, func(conn uow.Conn) error {
		rows, err := conn.Query(t.Context(), lockAndDelete, "a", "b")
		require.NoError(t, err)

		for range 2 {
			require.True(t, rows.Next())
			require.Len(t, db.sent, 1)
		}

		require.False(t, rows.Next())
		require.False(t, rows.Next())
		require.NoError(t, rows.Err())
		return rows.Close()
	}))

	require.Equal(t, []string{"SELECT n FROM t WHERE n = ? b", "DELETE FROM t WHERE n = ? a"}, db.sent)
	db = &steps{fail: map[string]int{"DELETE FROM t WHERE n = ?": 1}}
	require.ErrorIs(t, inStore(t, db, func(conn uow.Conn) error {
		_, err := read(conn, lockAndDelete, "a", "b")
		return err
	}), errDuplicate, "an error of what follows is the rows' own")

	require.ErrorContains(t, inStore(t, &steps{}, func(conn uow.Conn) error {
		_, err := read(conn, lockAndDelete, "a")
		return err
	}), "uses $2 but received 1 arguments")
}

// If a conflicting row is committed between two steps, the steps restart, a limited number of times.
func TestStepsBeginAnew(t *testing.T) {
	const look, insert = "SELECT 1 INTO @new", "INSERT INTO t SELECT @new"
	for fails, want := range map[int]int{0: 2, 1: 4, 4: 10, 5: 10} {
		db := &steps{fail: map[string]int{insert: fails}}
		err := inStore(t, db, func(conn uow.Conn) error {
			n, err := conn.Exec(t.Context(), look+";\n"+insert+" ON DUPLICATE REPEAT")
			require.Equal(t, err == nil, n > 0)
			return err
		})

		if fails == 5 {
			require.Equal(t, dialect.Retryable, uow.New(db, dialect.MySQL).Class(err), "a fresh transaction sees the row")
		} else {
			require.NoError(t, err)
		}

		require.Len(t, db.sent, want, "%d failures", fails)
	}

	db := &steps{fail: map[string]int{insert: 1}}
	require.ErrorIs(t, inStore(t, db, func(conn uow.Conn) error {
		_, err := conn.Exec(t.Context(), look+";\n"+insert)
		return err
	}), errDuplicate, "it is no row of which somebody has been told")

	require.Len(t, db.sent, 2)

	db = &steps{fail: map[string]int{insert: 1}}
	require.NoError(t, inStore(t, db, func(conn uow.Conn) error {
		found, err := read(conn, insert+" ON DUPLICATE STOP;\nSELECT 1")
		require.Zero(t, found)
		return err
	}))

	require.Equal(t, []string{insert}, db.sent)
}

func TestRowOfAnInsert(t *testing.T) {
	const insert = "INSERT INTO t VALUES ($1)"
	for fails, want := range map[int]int{0: 1, 1: 0} {
		db := &steps{sent: []string{"one"}, fail: map[string]int{"INSERT INTO t VALUES (?)": fails}}
		require.NoError(t, inStore(t, db, func(conn uow.Conn) error {
			found, err := read(conn, insert+" RETURNING 'fresh', ''", 1)
			require.Equal(t, want, found)
			return err
		}))
	}
}

// Whoever overlooks that a statement was only partly applied cannot commit the part, unless a savepoint has taken it back.
func TestHalfAStatementIsNotCommitted(t *testing.T) {
	const half = "INSERT INTO known VALUES (1);\nINSERT INTO t VALUES (1)"
	overlook := func(ctx context.Context, work *uow.UnitOfWork) {
		conn, err := backend.Of(work).StoreConn(ctx)
		require.NoError(t, err)
		_, err = conn.Exec(ctx, half)
		require.ErrorIs(t, err, errDuplicate)
	}

	fresh := func() (*steps, *uow.UnitOfWork) {
		db := &steps{fail: map[string]int{"INSERT INTO t VALUES (1)": 1}}
		return db, uow.New(db, dialect.MySQL)
	}

	_, work := fresh()
	require.ErrorContains(t, work.Do(t.Context(), func(ctx context.Context) error {
		overlook(ctx, work)
		return nil
	}), "only partly applied")

	db, work := fresh()
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		require.ErrorContains(t, work.Do(ctx, func(ctx context.Context) error {
			overlook(ctx, work)
			return nil
		}), "only partly applied")
		return nil
	}))

	require.Contains(t, strings.Join(db.sent, "\n"), "ROLLBACK TO SAVEPOINT")
}
