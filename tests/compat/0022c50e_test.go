//go:build extended

package compat

import (
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/incidents"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/throttled"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: every message of the first release with a throttle is delivered whole and takes effect once.
// Used rates and the tenants' turn keep their meaning. tests/e2e/mysql covers MariaDB.
func TestD3_DatabasesOfRelease0022c50e(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		restore := func(fill string) func(*testing.T) *sql.DB {
			return func(t *testing.T) *sql.DB {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, "testdata/0022c50e/"+fill+"/"+driver+".sql")
				upgrade(t, db, d)
				return db
			}
		}

		t.Run(driver+"/backlog", func(t *testing.T) { backlog.Verify(t, uow.New(uow.SQL(restore("backlog")(t)), d), backlog.Current) })
		t.Run(driver+"/incidents", func(t *testing.T) { incidents.Verify0022c50e(t, d, restore("incidents")) })
		t.Run(driver+"/throttled", func(t *testing.T) { throttled.Verify(t, d, restore("throttled")) })
	}
}
