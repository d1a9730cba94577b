package uow_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The guarantees of every unit of work are tested in tests/storetest. The tests here cover database/sql, sqlx and
// argument validation.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errPlanned = errors.New("planned failure")

func open(t *testing.T) *sqlx.DB {
	db, err := sqlx.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	require.NoError(t, err)

	t.Cleanup(func() {
		testutil.RequireIdle(t, db)
		require.NoError(t, db.Close())
	})

	_, err = db.Exec(`CREATE TABLE effects (name text)`)
	require.NoError(t, err)
	return db
}

// minimalBeginner hides the optional interfaces of a Beginner.
type minimalBeginner struct{ uow.Beginner }

// openWork returns a unit of work on a new database.
func openWork(t *testing.T) *uow.UnitOfWork { return uow.New(uow.SQLX(open(t)), dialect.SQLite) }

func count(t *testing.T, db *sqlx.DB) (n int) {
	require.NoError(t, db.Get(&n, `SELECT count(*) FROM effects`))
	return n
}

func insert(ctx context.Context) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, `INSERT INTO effects VALUES ('one')`)
	return err
}

func TestA16_TxGivesTheTypeItIsAskedFor(t *testing.T) {
	db := open(t)
	require.NoError(t, uow.New(uow.SQLX(db), dialect.SQLite).Do(t.Context(), func(ctx context.Context) error {
		extended, err := uow.Tx[*sqlx.Tx](ctx)
		require.NoError(t, err)
		plain, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		require.Same(t, extended.Tx, plain)
		_, err = extended.NamedExec(`INSERT INTO effects VALUES (:name)`, map[string]any{"name": "named"})
		return err // NamedExec needs the transaction to know the driver's placeholder style
	}))

	require.Equal(t, 1, count(t, db))

	require.NoError(t, uow.New(uow.SQL(db.DB), dialect.SQLite).Do(t.Context(), func(ctx context.Context) error {
		_, err := uow.Tx[*sqlx.Tx](ctx)
		require.ErrorIs(t, err, uow.ErrWrongType)
		require.ErrorContains(t, err, "requested *sqlx.Tx, but the context carries *sql.Tx")
		return nil
	}))

	_, err := uow.Tx[*sql.Tx](t.Context())
	require.ErrorIs(t, err, uow.ErrNoTransaction)
}

// owned is a transaction that the caller commits or rolls back.
type owned interface {
	Commit() error
	Rollback() error
}

func TestA16_JoinOfTheCallersTransaction(t *testing.T) {
	db := open(t)
	work := uow.New(uow.SQLX(db), dialect.SQLite)

	begin := map[string]func() (native any, end owned){
		"*sql.Tx": func() (any, owned) {
			tx, err := db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			return tx, tx
		},
		"*sqlx.Tx": func() (any, owned) {
			tx, err := db.BeginTxx(t.Context(), nil)
			require.NoError(t, err)
			return tx, tx
		},
	}

	for name, begin := range begin {
		t.Run(name, func(t *testing.T) {
			before := count(t, db)
			native, end := begin()
			require.NoError(t, work.Join(t.Context(), native, insert))
			require.NoError(t, end.Rollback(), "it has not been ended for its owner")
			require.Equal(t, before, count(t, db))

			native, end = begin()
			require.NoError(t, work.Join(t.Context(), native, insert))
			require.ErrorIs(t, work.Join(t.Context(), native, func(ctx context.Context) error {
				return errors.Join(insert(ctx), errPlanned)
			}), errPlanned)

			require.NoError(t, end.Commit())
			require.Equal(t, before+1, count(t, db))
			require.Error(t, work.Join(t.Context(), native, insert), "it has ended")
		})
	}

	for _, foreign := range []any{(*sql.Tx)(nil), (*sqlx.Tx)(nil), db, nil} {
		require.ErrorIs(t, work.Join(t.Context(), foreign, insert), uow.ErrWrongType)
	}
}

// A caller that is canceled while it waits for a connection must not acquire or leak a connection. See golang/go#22976.
func TestA5_ContextThatEndsWhileWaitingForAConnection(t *testing.T) {
	db := open(t)
	db.SetMaxOpenConns(1)

	work := uow.New(uow.SQL(db.DB), dialect.SQLite)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		waiting, cancel := context.WithCancel(uow.Detach(ctx))
		result := make(chan error, 1)
		go func() { result <- work.Do(waiting, insert) }()
		testutil.Eventually(t, "a caller that waits for a connection", func() bool { return db.Stats().WaitCount > 0 })

		cancel()
		err := <-result
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, dialect.Other, work.Class(err))

		return insert(ctx)
	}))

	require.Equal(t, 1, count(t, db))
}

func TestD4_FaultsAreReportedAtOnce(t *testing.T) {
	err := uow.New(uow.SQLX(nil), dialect.Dialect{}).WithIsolation(99).Validate()
	for _, part := range []string{"*sqlx.DB", "unknown dialect", "isolation level 99"} {
		require.ErrorContains(t, err, part)
	}

	for _, work := range []*uow.UnitOfWork{
		nil, uow.New(nil, dialect.SQLite), uow.New(uow.SQL(nil), dialect.SQLite), uow.New(uow.SQLX(&sqlx.DB{}), dialect.SQLite),
	} {
		require.Error(t, work.Validate())
		require.Error(t, work.Do(t.Context(), func(context.Context) error { t.Error("ran"); return nil }))
		require.Error(t, work.Join(t.Context(), &sql.Tx{}, func(context.Context) error { t.Error("ran"); return nil }))
	}

	require.NoError(t, openWork(t).WithIsolation(sql.LevelSerializable).Validate())
}

func TestA8_A19_ClassOfAnError(t *testing.T) {
	work := openWork(t)
	lost := &uow.OpError{Op: "commit", Err: driver.ErrBadConn, Work: work}
	require.ErrorIs(t, lost, uow.ErrOutcomeUnknown)
	require.ErrorIs(t, lost, driver.ErrBadConn)
	require.Equal(t, dialect.Infrastructure, work.Class(lost))
	require.NotErrorIs(t, &uow.OpError{Op: "rollback", Err: driver.ErrBadConn}, uow.ErrOutcomeUnknown, "nothing was committed")
	require.NotErrorIs(t, &uow.OpError{Op: "commit", Err: errPlanned}, uow.ErrOutcomeUnknown, "the server has answered")
	require.Equal(t, dialect.Other, work.Class(&uow.OpError{Op: "commit", Err: errPlanned}))
	require.Equal(t, dialect.Other, openWork(t).Class(lost), "another database's")
	require.Equal(t, dialect.Other, work.Class(io.EOF), "a function's own network error")
	require.Equal(t, dialect.Other, work.Class(nil))
}

// D4: the methods of a nil, zero or misconfigured unit of work return an error that names the fix.
func TestD4_UnitsOfWorkThatWereNotMade(t *testing.T) {
	silent := []string{"KeepTables"} // has nothing to check without a transaction
	for remedy, works := range map[string][]*uow.UnitOfWork{
		"pass uow.SQL(db)":  {nil, new(uow.UnitOfWork), uow.New(nil, dialect.SQLite)},
		"pass an open *sql": {uow.New(uow.SQL(nil), dialect.SQLite), uow.New(uow.SQLX(nil), dialect.SQLite)},
		"dialect.SQLite":    {uow.New(uow.SQL(open(t).DB), dialect.Dialect{})},
	} {
		for _, work := range works {
			for _, r := range testutil.CallEveryMethod(t.Context(), work) {
				require.Nil(t, r.Panicked, r.Method)
				if r.Returns && !slices.ContainsFunc(silent, func(name string) bool { return strings.HasSuffix(r.Method, "."+name) }) {
					require.Error(t, r.Err, r.Method)
				}
			}

			require.ErrorContains(t, work.Ping(t.Context()), remedy)
			require.ErrorContains(t, work.WithIsolation(sql.LevelSerializable).Validate(), remedy)
		}
	}

	for _, work := range []*uow.UnitOfWork{openWork(t), uow.New(minimalBeginner{uow.SQLX(open(t))}, dialect.SQLite)} {
		for _, r := range testutil.CallEveryMethod(t.Context(), work) {
			require.Nil(t, r.Panicked, r.Method)
		}
	}
}

// D4: an unknown statement name in a dialect causes a startup warning, not an error.
func TestD4_MistypedStatementIsWarnedOf(t *testing.T) {
	d := dialect.SQLite
	d.SQL = fstest.MapFS{"inbox_dedup.sql": {Data: []byte("-- name: mark_prcssd\nSELECT 1")}}
	warnings, err := backend.Of(uow.New(uow.SQLX(open(t)), d)).Warnings(t.Context())
	require.NoError(t, err)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0].Cause, "inbox_dedup.sql: mark_prcssd")
	require.Contains(t, warnings[0].Remedy, "correct the name")
}
