package inboxstore_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// tests/storetest checks the behavior that all stores share. This file covers the rest.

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

// The wait ends exactly at its timeout, or earlier if the context is canceled.
func TestA6_A17_MemoryWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := uow.NewMemory()
		store := inboxstore.NewMemory(work)

		// The first transaction holds the key until the end of the test.
		release := make(chan struct{})
		first := make(chan error)
		go func() {
			first <- work.Do(context.Background(), func(ctx context.Context) error {
				_, err := store.TryBegin(ctx, key)
				<-release
				return err
			})
		}()
		synctest.Wait()

		start := time.Now()
		require.ErrorIs(t, work.Do(t.Context(), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, key)
			require.NoError(t, err)
			require.Equal(t, inbox.InFlight, outcome)
			return inbox.ErrInFlight
		}), inbox.ErrInFlight)
		require.Equal(t, inboxstore.DefaultLockWait, time.Since(start))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, work.Do(ctx, func(ctx context.Context) error {
			_, err := store.TryBegin(ctx, key)
			return err
		}), context.DeadlineExceeded)
		require.Equal(t, inboxstore.DefaultLockWait+time.Second, time.Since(start))

		close(release)
		require.NoError(t, <-first)
	})
}

func TestD4_FaultsAreReportedAtOnceAndByEveryCall(t *testing.T) {
	d := dialect.SQLite
	d.SQL = fstest.MapFS{"inbox.sql": {Data: []byte("-- name: begin\nSELECT 1;")}}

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
			require.Error(t, inboxstore.NewMemory(work).Validate())
		}

		err := inboxstore.New(withoutDatabaseOrDialect).Validate()
		require.ErrorContains(t, err, "unknown dialect")
		require.ErrorContains(t, err, "database is nil")
	})
}

// The methods of a nil, zero or misconfigured store return an error with a remedy.
func TestD4_StoresThatWereNotMade(t *testing.T) {
	silent := []string{"Complete", "NameConsumer", "SeenFormerly", "Close"} // no-ops on such a store

	for remedy, stores := range map[string][]any{
		"inboxstore.New(work)":                  {(*inboxstore.Store)(nil), new(inboxstore.Store)},
		"inboxstore.NewMemory(uow.NewMemory())": {(*inboxstore.Memory)(nil), new(inboxstore.Memory)},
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

// Methods that need no transaction, such as counting failures, work without a unit of work.
func TestA17_MemoryWithoutAUnitOfWork(t *testing.T) {
	m := inboxstore.NewMemory(nil)
	key := inbox.Key{Consumer: "billing", MessageID: "1"}

	t.Run("counts failures", func(t *testing.T) {
		failure := delivery.Failure{Consumer: key.Consumer, MessageID: key.MessageID, Error: "boom"}
		for want := 1; want < 3; want++ {
			attempts, err := inboxtest.Protocol(m).Fail(t.Context(), failure)
			require.NoError(t, err)
			require.Equal(t, want, attempts)
		}

		failing, err := m.Failing(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, failing, 1)

		require.NoError(t, inboxtest.Protocol(m).Uncount(t.Context(), key.Consumer, key.MessageID))
		require.NoError(t, inboxtest.Protocol(m).Forget(t.Context(), key.Consumer, key.MessageID))
	})

	t.Run("knows no message", func(t *testing.T) {
		seen, err := inboxtest.Protocol(m).Seen(t.Context(), key)
		require.NoError(t, err)
		require.False(t, seen)

		again, err := m.Abandon(t.Context(), key)
		require.NoError(t, err)
		require.True(t, again)
	})

	t.Run("runs the operator's commands", func(t *testing.T) {
		dead, err := m.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Empty(t, dead)

		_, err = m.ReplayDead(t.Context(), 1)
		require.NoError(t, err)
		_, err = m.Purge(t.Context(), inboxstore.Retention{}, 1)
		require.NoError(t, err)
	})

	t.Run("names the remedy where it needs a transaction", func(t *testing.T) {
		remedy := "pass inboxstore.NewMemory(uow.NewMemory())"
		require.ErrorContains(t, m.Validate(), remedy)

		_, err := m.TryBegin(t.Context(), key)
		require.ErrorContains(t, err, remedy)

		err = inboxtest.Protocol(m).Bury(t.Context(), inbox.Dead{Consumer: key.Consumer, MessageID: key.MessageID})
		require.ErrorContains(t, err, remedy)
	})
}

// No method panics on simple or zero arguments.
func TestD4_StoresTakeEveryArgument(t *testing.T) {
	db := openMigrated(t)

	for _, store := range []any{
		inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite)),
		inboxstore.NewMemory(uow.NewMemory()),
		inboxstore.NewMemory(nil),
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
