package inboxstore_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// tests/storetest checks the behavior that all dialects share. This file covers the rest.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// openEmpty returns a SQLite database without tables.
func openEmpty(t *testing.T) *sql.DB {
	path := filepath.Join(t.TempDir(), "test.db")
	db, err := sql.Open("sqlite", "file:"+path+"?_txlock=immediate&_pragma=busy_timeout(5000)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// openMigrated returns a SQLite database with the library's tables.
func openMigrated(t *testing.T) *sql.DB {
	db := openEmpty(t)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	return db
}

var key = inbox.Key{Consumer: "c", MessageID: "m"}

func TestD4_FaultsAreReportedAtOnceAndByEveryCall(t *testing.T) {
	d := dialect.SQLite
	d.SQL = fstest.MapFS{"inbox_dedup.sql": {Data: []byte("-- name: insert_inbox_row\nSELECT 1;")}}

	store := inboxstore.New(uow.New(uow.SQL(openEmpty(t)), d), inboxstore.LockWait(0))

	t.Run("Validate names every problem", func(t *testing.T) {
		for _, part := range []string{"LockWait", "is incomplete", "port these statements"} {
			require.ErrorContains(t, store.Validate(), part)
		}
	})

	t.Run("other methods return the error", func(t *testing.T) {
		require.ErrorContains(t, store.Check(t.Context()), "LockWait")
		require.ErrorContains(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "c", MessageID: "m"}), "LockWait")

		_, err := store.Purge(t.Context(), inboxstore.Retention{Dead: time.Hour}, 1)
		require.ErrorContains(t, err, "LockWait")

		_, err = store.TryBegin(t.Context(), key)
		require.ErrorContains(t, err, "LockWait")
	})

	t.Run("an invalid unit of work", func(t *testing.T) {
		withoutDatabaseOrDialect := uow.New(uow.SQL(nil), dialect.Dialect{})
		for _, work := range []*uow.UnitOfWork{nil, uow.New(nil, dialect.SQLite), withoutDatabaseOrDialect} {
			require.Error(t, inboxstore.New(work).Validate())
		}

		err := inboxstore.New(withoutDatabaseOrDialect).Validate()
		require.ErrorContains(t, err, "unknown dialect")
		require.ErrorContains(t, err, "database is nil")
	})
}

// The methods of a nil, zero or misconfigured store return an error with a remedy.
func TestD4_StoresThatWereNotMade(t *testing.T) {
	silent := []string{"Complete", "LinkFormerName", "SeenFormerly", "Close"} // no-ops on such a store

	for remedy, stores := range map[string][]any{
		"inboxstore.New(work)":                  {(*inboxstore.Store)(nil), new(inboxstore.Store)},
		"uow.New":                               {inboxstore.New(nil), inboxstore.New(uow.New(nil, dialect.SQLite))},
		"dialect.SQLite":                        {inboxstore.New(uow.New(uow.SQL(openEmpty(t)), dialect.Dialect{}))},
		"the error of inboxstore.NewSubscriber": {(*inboxstore.Subscriber)(nil), new(inboxstore.Subscriber)},
		"LockWait must be at least 1ms, got 0s": {
			inboxstore.New(uow.New(uow.SQL(openEmpty(t)), dialect.SQLite), inboxstore.LockWait(0)),
		},
	} {
		for _, store := range stores {
			namesRemedy := false
			for _, r := range testutil.CallEveryMethod(t.Context(), store) {
				require.Nil(t, r.Panicked, r.Method)

				isNoOp := slices.ContainsFunc(silent, func(name string) bool {
					return strings.HasSuffix(r.Method, "."+name)
				})
				if r.Returns && !isNoOp {
					require.Error(t, r.Err, r.Method)
				}

				if r.Err != nil && strings.Contains(r.Err.Error(), remedy) {
					namesRemedy = true
				}
			}

			require.True(t, namesRemedy, remedy)
		}
	}
}

// No method panics on simple or zero arguments.
func TestD4_StoresTakeEveryArgument(t *testing.T) {
	db := openMigrated(t)

	for _, store := range []any{
		inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite)),
		inboxstore.Disabled{},
	} {
		for _, r := range testutil.CallEveryMethod(t.Context(), store) {
			require.Nil(t, r.Panicked, r.Method)
		}
	}
}

func TestA14_CheckSaysWhatToDo(t *testing.T) {
	db := openEmpty(t)
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	require.ErrorContains(t, store.Check(t.Context()), "migrate.Up")

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	require.NoError(t, store.Check(t.Context()))

	for statement, want := range map[string]string{
		`UPDATE inbox_schema SET version = 0`: "migrate.Up",
		`DELETE FROM inbox_schema`:            "migrate.Up",
	} {
		_, err := db.Exec(`DELETE FROM inbox_schema; INSERT INTO inbox_schema VALUES (1); ` + statement)
		require.NoError(t, err)
		require.ErrorContains(t, store.Check(t.Context()), want, statement)
	}
}

// The database's constraints reject a row whose columns contradict its state.
func TestD1_ConstraintsTieStateToColumns(t *testing.T) {
	db := openMigrated(t)

	for table, rows := range map[string][]string{
		`inbox_messages (consumer, message_id, state, receipt, lease_until)`: {
			// No such state.
			`('c', 'm', 'x', NULL, NULL)`,

			// Lease columns on a row that is not leased.
			`('c', 'm', 'p', 'r', NULL)`,
			`('c', 'm', 'p', NULL, 1)`,
			`('c', 'm', 'a', 'r', 1)`,

			// A lease without a token or an expiry.
			`('c', 'm', 'l', NULL, 1)`,
			`('c', 'm', 'l', 'r', NULL)`,
		},
		`inbox_stored (consumer, topic, message_id, payload, metadata,
			state, lease_owner, lease_token, lease_until, last_error, finished_at)`: {
			`('c', 't', 'm', 'p', '{}', 'x', NULL, NULL, NULL, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'accepted', NULL, 'r', NULL, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'accepted', NULL, NULL, NULL, NULL, 1)`,
			`('c', 't', 'm', 'p', '{}', 'leased', 'o', NULL, 1, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'leased', NULL, 'r', 1, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'leased', 'o', 'r', NULL, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'processed', NULL, NULL, NULL, NULL, NULL)`,
			`('c', 't', 'm', 'p', '{}', 'dead', NULL, NULL, NULL, NULL, 1)`,
			`('c', 't', 'm', 'p', '{}', 'dead', NULL, NULL, NULL, 'e', NULL)`,
			`('c', 't', 'm', 'p', '{}', 'dead', 'o', 'r', 1, 'e', 1)`,
		},
		`inbox_failures (consumer, topic, message_id, attempts, last_error)`: {`('c', 't', 'm', 0, 'e')`},
	} {
		for _, row := range rows {
			_, err := db.Exec(`INSERT INTO ` + table + ` VALUES ` + row)
			require.ErrorContains(t, err, "CHECK constraint", row)
		}
	}
}

func TestA17_DisabledRemembersNothing(t *testing.T) {
	var store inboxstore.Disabled
	for range 2 {
		outcome, err := store.TryBegin(t.Context(), key)
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
		require.NoError(t, store.Complete(t.Context(), key))
	}

	gone, err := store.Abandon(t.Context(), key)
	require.NoError(t, err)
	require.True(t, gone)

	_, err = store.TryBegin(t.Context(), inbox.Key{Consumer: "c"})
	require.ErrorIs(t, err, inbox.ErrNoMessageID)

	allocations := testing.AllocsPerRun(100, func() { _, _ = store.TryBegin(context.Background(), key) })
	require.Zero(t, allocations, "it costs nothing")
}
