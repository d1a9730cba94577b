package compat

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/dialect/testdata"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: messages that the release of row format 1 left retrying, blocked, dead or edited are listed and delivered. tests/e2e/mysql covers MariaDB.
func TestD3_BacklogOfRelease20a0752(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		t.Run(driver, func(t *testing.T) {
			db := openEmpty(t, driver)
			backlog.Restore(t, db, d, "testdata/20a0752/"+driver+".sql")
			upgrade(t, db, d)
			backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Release20a0752)
		})
	}
}

// D4: a dialect copied from the release of row format 1 supports retry, blocking, give up, edit and replay.
func TestD4_DialectOfRelease20a0752(t *testing.T) {
	d := dialect.SQLite
	d.SQL = testdata.ReleasedSQL("20a0752", "sqlite")
	require.Empty(t, d.Unknown())

	t.Run("new messages", func(t *testing.T) {
		db := openEmpty(t, "sqlite")
		require.NoError(t, migrate.Up(t.Context(), db, d))
		work := uow.New(uow.SQL(db), d)
		backlog.Fill(t, work)
		backlog.Verify(t, work, backlog.Current)
	})

	t.Run("messages of that release", func(t *testing.T) {
		db := openEmpty(t, "sqlite")
		backlog.Restore(t, db, d, "testdata/20a0752/sqlite.sql")
		backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Release20a0752)
	})
}

func openEmpty(t *testing.T, driver string) *sql.DB {
	dsn := "file:" + filepath.Join(t.TempDir(), "inbox.db") + "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
	if driver == "postgres" {
		dsn = servicetest.PostgresDSN(t)
	}

	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	// Each new connection prepares the statements again.
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	return db
}
