//go:build extended

package versiontwo_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

func TestBlockingSessionIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		open           func(*testing.T) *database
		readID, prefix string
		timeout        string // shorter than the wait for a lock
	}{
		"postgres": {open: newPostgres, readID: `SELECT pg_backend_pid()`, prefix: "pid", timeout: "&statement_timeout=1500"},
		"mysql":    {open: newMySQL, readID: `SELECT CONNECTION_ID()`, prefix: "connection"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := c.open(t)
			db.createVersionOne()
			before := db.contents()

			blocker, err := db.Begin()
			require.NoError(t, err)
			defer func() { _ = blocker.Rollback() }()

			var id int
			require.NoError(t, blocker.QueryRow(c.readID).Scan(&id))
			_, err = blocker.Exec(`UPDATE outbox_messages SET attempt = 9 WHERE seq = 4`)
			require.NoError(t, err)

			// Between two attempts the migration holds no lock, so other sessions can write.
			write := onStep("Retrying", func() { db.exec(`UPDATE outbox_messages SET attempt = 4 WHERE seq = 5`) })
			owner := connect(t, db.dialect, db.driver, db.dsn+c.timeout)
			err = migrate.UpWithProgress(t.Context(), owner.DB, db.dialect, write)

			require.ErrorContains(t, err, fmt.Sprintf("%s %d (", c.prefix, id))
			require.Equal(t, before, db.contents(), "the previous release can restart")

			require.NoError(t, blocker.Rollback())
			require.NoError(t, db.up())
		})
	}
}

func TestChangedConstraintOnSQLiteIsAnError(t *testing.T) {
	db := newSQLite(t)
	db.SetMaxOpenConns(1)
	db.createVersionOne()
	db.exec(`PRAGMA writable_schema = ON;
		UPDATE sqlite_schema SET sql = replace(sql, '''forwarded'', ''dead''', '''dead'', ''forwarded''') WHERE name LIKE 'outbox%messages';
		PRAGMA writable_schema = RESET`)
	before := db.contents()

	require.ErrorContains(t, db.up(), "the CHECK constraints of the message tables have been changed")

	require.Equal(t, before, db.contents())
	require.Equal(t, []string{"writable_schema=0"}, db.rows(`PRAGMA writable_schema`))
}

func TestOpenSQLiteConnectionSeesTheNewConstraints(t *testing.T) {
	db := newSQLite(t)
	db.createVersionOne()
	db.exec(`ALTER TABLE outbox_messages ADD note TEXT DEFAULT 'mine'`, `CREATE INDEX mine ON outbox_messages (note)`)

	other := connect(t, db.dialect, db.driver, db.dsn)
	other.SetMaxOpenConns(1)
	other.exec(`UPDATE outbox_messages SET state = 'forwarded' WHERE seq = 1`)

	require.NoError(t, db.up())

	other.exec(`UPDATE outbox_messages SET state = 'canceled' WHERE seq = 1`)
	require.Equal(t, []string{"note=mine"}, other.rows(`SELECT note FROM outbox_messages INDEXED BY mine WHERE note = 'mine' AND seq = 1`))
	require.Equal(t, []string{"integrity_check=ok"}, other.rows(`PRAGMA integrity_check`))
}
