//go:build extended

package compat

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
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

// D3: a router does not start on the tables of an earlier release. After the migration, it delivers their messages.
func TestD3_UnmigratedTablesAreRejected(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		for dump, writer := range map[string]backlog.Writer{"20a0752": backlog.Release20a0752, "b51448da/backlog": backlog.Current} {
			t.Run(driver+"/"+dump, func(t *testing.T) {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, "testdata/"+dump+"/"+driver+".sql")
				work := uow.New(uow.SQL(db), d)

				published := &fake.Publisher{}
				r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: published}, nil)
				require.NoError(t, err)
				require.ErrorContains(t, r.Run(t.Context()), "migrate up")
				require.Empty(t, published.IDs())

				upgrade(t, db, d)
				backlog.Verify(t, work, writer)
			})
		}
	}
}

// The samples must pass their own checks, or a dump of this release would be useless.
func TestD3_BacklogOfThisRelease(t *testing.T) {
	db := openEmpty(t, "sqlite")
	upgrade(t, db, dialect.SQLite)
	work := uow.New(uow.SQL(db), dialect.SQLite)

	backlog.Fill(t, work)
	backlog.Verify(t, work, backlog.Current)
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
