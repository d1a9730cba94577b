//go:build extended

package mysql_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// suite returns a function like [way.open] that reuses databases among the subtests of parent.
func (w way) suite(parent *testing.T) func(t testing.TB, bound string) *uow.UnitOfWork {
	var databases testutil.Reuse[string]
	return func(t testing.TB, bound string) *uow.UnitOfWork {
		setUp := w.createTables
		dsn := databases.Take(t, func() string { return servicetest.MySQLDSN(parent) }, func(string) { setUp = w.resetTables })
		return w.connect(t, dsn, bound, setUp)
	}
}

// resetTables empties the library's tables and drops those of the suites.
func (w way) resetTables(t testing.TB, db *sql.DB) {
	var tables string
	require.NoError(t, db.QueryRow(`SELECT GROUP_CONCAT(table_name) FROM information_schema.tables WHERE table_schema = DATABASE()`).Scan(&tables))

	for table := range strings.SplitSeq(tables, ",") {
		statement := "DELETE FROM "
		if strings.HasPrefix(table, "storetest") {
			statement = "DROP TABLE "
		}

		if table != w.dialect.Names().Version {
			_, err := db.Exec(statement + table)
			require.NoError(t, err)
		}
	}
}
