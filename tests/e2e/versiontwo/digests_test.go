//go:build extended

package versiontwo_test

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// beforeDigests is the migration before the one that adds digest, must_run and the table of consumers.
const beforeDigests = 11

// createWithoutDigests creates the tables of migration 11, with a stored message in each state.
func (db *database) createWithoutDigests() {
	db.t.Helper()
	require.NoError(db.t, db.up())
	require.NoError(db.t, migrate.BackTo(db.t.Context(), db.DB, db.dialect, beforeDigests))

	db.exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('c', 'processed')`,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) VALUES ('c', 'counted', 't', 1, 'down')`,
		strings.ReplaceAll(`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, state, last_error, finished_at) VALUES
			(1, 'c', 't', 'processed', 'x', '{}', 'processed', 'down', {time}),
			(2, 'c', 't', 'pending', 'x', '{}', 'accepted', NULL, NULL),
			(3, 'c', 't', 'retrying', 'x', '{}', 'accepted', 'down', NULL),
			(4, 'c', 't', 'dead', 'x', '{}', 'dead', 'down', {time})`, "{time}", db.at(1000)))
}

func (db *database) requireDigestsMigrated() {
	db.t.Helper()

	require.Equal(db.t, []string{"message_id=dead", "message_id=retrying"}, db.rows(`SELECT message_id FROM inbox_stored WHERE must_run`))
	require.Equal(db.t, []string{"message_id=counted"}, db.rows(`SELECT message_id FROM inbox_failures WHERE must_run`))
	require.Equal(db.t, []string{"message_id=processed"}, db.rows(`SELECT message_id FROM inbox_messages WHERE digest IS NULL`))
	require.Empty(db.t, db.rows(`SELECT * FROM inbox_schema_consumers`))
	db.requireVersion(2)
}

func TestDigestsMigrationMarksFailedMessagesAndCanBeReverted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createWithoutDigests()
		before := db.contents()

		require.NoError(t, db.up())
		db.requireDigestsMigrated()

		require.NoError(t, migrate.BackTo(t.Context(), db.DB, db.dialect, beforeDigests))
		require.Equal(t, before, db.contents())
	})
}

func TestDigestsMigrationNamesABlockingSession(t *testing.T) {
	for name, c := range map[string]struct {
		open           func(*testing.T) *database
		readID, prefix string
		readSettings   string
	}{
		"postgres": {open: newPostgres, readID: `SELECT pg_backend_pid()`, prefix: "pid", readSettings: `SHOW lock_timeout`},
		"mysql":    {open: newMySQL, readID: `SELECT CONNECTION_ID()`, prefix: "connection", readSettings: `SELECT @@lock_wait_timeout`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := c.open(t)
			db.createWithoutDigests()

			blocker, err := db.Begin()
			require.NoError(t, err)
			defer func() { _ = blocker.Rollback() }()

			var id int
			require.NoError(t, blocker.QueryRow(c.readID).Scan(&id))
			_, err = blocker.Exec(`UPDATE inbox_stored SET attempt = 1 WHERE seq = 2`)
			require.NoError(t, err)

			owner := connect(t, db.dialect, db.driver, db.dsn)
			owner.SetMaxOpenConns(1)
			settings := owner.rows(c.readSettings)

			require.ErrorContains(t, owner.up(), fmt.Sprintf("%s %d (", c.prefix, id))
			require.Equal(t, settings, owner.rows(c.readSettings))

			require.NoError(t, blocker.Rollback())
			require.NoError(t, owner.up())
			db.requireDigestsMigrated()
		})
	}
}

func TestDigestsMigrationResumesOnMySQL(t *testing.T) {
	t.Parallel()
	db := newMySQL(t)
	db.createWithoutDigests()

	files, err := migrate.FS(db.dialect)
	require.NoError(t, err)
	text, err := fs.ReadFile(files, "00012_digests_and_consumers.sql")
	require.NoError(t, err)

	up, _, _ := strings.Cut(string(text), "-- +goose Down\n")
	statements := splitStatements(up)

	for i, statement := range statements {
		if sessionOnly.MatchString(statement) {
			continue
		}
		runAndDisconnect(db, statements[:i+1])

		require.NoError(t, db.up(), "after statement %d", i+1)
		db.requireDigestsMigrated()
		require.NoError(t, migrate.BackTo(t.Context(), db.DB, db.dialect, beforeDigests))
	}
}
