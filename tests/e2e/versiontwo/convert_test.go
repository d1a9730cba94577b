//go:build extended

package versiontwo_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// requireRoundTrip migrates tables of version 1 up, down and up again, and checks that no fact changes.
func requireRoundTrip(t *testing.T, db *database) {
	t.Helper()
	one := db.contents()

	require.NoError(t, db.up())
	db.requireVersion(2)
	require.Equal(t, []string{"message_id=canceled", "message_id=canceled and stripped"},
		db.rows(`SELECT message_id FROM inbox_stored WHERE state = 'canceled'`))
	two := db.contents()

	require.NoError(t, db.back())
	require.Equal(t, one, db.contents())

	require.NoError(t, db.up())
	require.Equal(t, two, db.contents())
}

func TestRoundTrip(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.SetMaxOpenConns(1)
		db.createVersionOne()

		requireRoundTrip(t, db)
	})
}

func TestDownRestoresTheConstraints(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()

		for _, change := range []string{`state = 'canceled'`, `receipt = 'r'`, `finished_at = NULL`, `state = 'dead'`} {
			for _, table := range []string{"inbox_stored", "outbox_messages"} {
				_, err := db.Exec(`UPDATE ` + table + ` SET ` + change + ` WHERE seq = 1`)
				require.Error(t, err, "%s: %s", table, change)
			}
		}
	})
}

var otherNames = dialect.Names{Inbox: "taken", Stored: "kept", Failures: "failed", Outbox: "order", Version: "versions"}

func TestRoundTripWithOtherNames(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.dialect = db.dialect.WithNames(otherNames)
		db.createVersionOne()

		requireRoundTrip(t, db)
	})
}

func TestRoundTripOnMySQLWithStrictSession(t *testing.T) {
	db := connect(t, dialect.MySQL, "mysql", servicetest.MySQLDSN(t)+"?sql_safe_updates=1&autocommit=0&lock_wait_timeout=77"+
		"&sql_mode=%27ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES%27")
	db.SetMaxOpenConns(1)

	names := otherNames
	require.NoError(t, db.QueryRow(`SELECT DATABASE()`).Scan(&names.Schema))
	db.dialect = db.dialect.WithNames(names)
	db.createVersionOne()

	requireRoundTrip(t, db)

	require.Equal(t, []string{"safe=1 wait=77"}, db.rows(`SELECT @@sql_safe_updates + 0 AS safe, @@lock_wait_timeout AS wait`))
}

func TestRoundTripThroughPgBouncer(t *testing.T) {
	_, through := servicetest.PgBouncerDSN(t)
	db := connect(t, dialect.Postgres, "postgres", through)
	db.exec(`CREATE PUBLICATION everything FOR ALL TABLES`)
	db.createVersionOne()

	requireRoundTrip(t, db)
}

func TestOtherSchemaInSearchPathIsUntouched(t *testing.T) {
	const relations = `SELECT oid, relname FROM pg_class WHERE relnamespace = 'public'::regnamespace`

	public := newPostgres(t)
	public.createVersionOne()
	public.exec(`CREATE SCHEMA tenant`)
	before := public.rows(relations)

	db := connect(t, dialect.Postgres.WithNames(dialect.Names{Schema: "tenant"}), public.driver, public.dsn)
	db.createVersionOne()
	requireRoundTrip(t, db)

	require.Equal(t, before, public.rows(relations))
}

func TestRoundTripWithPartitions(t *testing.T) {
	db := newPostgres(t)
	db.createVersionOne()
	db.exec(
		`ALTER TABLE inbox_messages RENAME TO former`,
		`CREATE TABLE inbox_messages (LIKE former INCLUDING ALL) PARTITION BY LIST (consumer)`,
		`CREATE TABLE all_consumers PARTITION OF inbox_messages DEFAULT`,
		`DROP TABLE former`,
	)

	requireRoundTrip(t, db)
}

func TestThrottleIndexesSurvive(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		require.NoError(t, db.up())
		require.NoError(t, migrate.Throttle(t.Context(), db.DB, db.dialect))

		for _, step := range []func() error{db.back, db.up} {
			require.NoError(t, step())

			missing, err := migrate.MissingIndexes(t.Context(), db.DB, db.dialect)
			require.NoError(t, err)
			require.Empty(t, missing)
		}
	})
}

func TestUpRebuildsADroppedIndexOfTheMigration(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		require.NoError(t, db.up())
		for _, index := range []string{"inbox_stored_finished", "inbox_stored_lapsed"} {
			statement := `DROP INDEX ` + index
			if db.dialect.Name == dialect.MySQL.Name {
				statement += ` ON inbox_stored`
			}
			db.exec(statement)
		}

		missing, err := migrate.MissingIndexes(t.Context(), db.DB, db.dialect)
		require.NoError(t, err)
		require.Len(t, missing, 2)

		require.NoError(t, db.up())

		missing, err = migrate.MissingIndexes(t.Context(), db.DB, db.dialect)
		require.NoError(t, err)
		require.Empty(t, missing)
	})
}
