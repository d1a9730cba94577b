//go:build extended

package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/controls"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// D3: messages that the release of row format 1 left retrying, blocked, dead or edited are listed and delivered.
func TestD3_BacklogOfRelease20a0752(t *testing.T) {
	db := restoreDump(t, "20a0752")
	backlog.Verify(t, uow.New(uow.SQL(db), dialect.MySQL), backlog.Release20a0752)
}

// D3: the pauses, cancellations, erasures, ticks and dead hooks in row format 2 remain in effect.
// A message that it stored twice takes effect once.
func TestD3_ControlsOfReleaseF43aed7(t *testing.T) {
	controls.Verify(t, dialect.MySQL, func(t *testing.T) *sql.DB { return restoreDump(t, "f43aed7") })
}

// restoreDump returns a migrated copy of the database that a release has filled.
func restoreDump(t *testing.T, release string) *sql.DB {
	dsn := servicetest.MySQLDSN(t)
	loader, err := sql.Open("mysql", dsn+"?multiStatements=true")
	require.NoError(t, err)
	defer loader.Close()

	backlog.Restore(t, loader, dialect.MySQL, "../../compat/testdata/"+release+"/mariadb.sql")

	db, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	db.SetMaxIdleConns(16) // the default closes most connections after each transaction
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	return db
}
