package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// D3: messages that release 20a0752 left retrying, blocked, dead or edited are listed and delivered.
func TestD3_BacklogOfRelease20a0752(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	loader, err := sql.Open("mysql", dsn+"?multiStatements=true")
	require.NoError(t, err)
	defer loader.Close()
	backlog.Restore(t, loader, dialect.MySQL, "../../compat/testdata/20a0752/mariadb.sql")

	db, err := mysqluow.Open(dsn)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	backlog.Verify(t, uow.New(uow.SQL(db), dialect.MySQL), backlog.Release20a0752)
}
