//go:build extended

package compat

import (
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/controls"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/identities"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/incidents"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: every message in row format 4 is delivered whole and takes effect once. Expired-lease counts,
// publish errors, reports and erasures keep their meaning. tests/e2e/mysql covers MariaDB.
func TestD3_DatabasesOfReleaseC1892b72(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		restore := func(fill string) func(*testing.T) *sql.DB {
			return func(t *testing.T) *sql.DB {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, "testdata/c1892b72/"+fill+"/"+driver+".sql")
				upgrade(t, db, d)
				return db
			}
		}

		t.Run(driver+"/backlog", func(t *testing.T) { backlog.Verify(t, uow.New(uow.SQL(restore("backlog")(t)), d), backlog.Current) })
		t.Run(driver+"/controls", func(t *testing.T) { controls.VerifyD3c424f8(t, d, restore("controls")) })
		t.Run(driver+"/identities", func(t *testing.T) { identities.Verify(t, d, restore("identities")) })
		t.Run(driver+"/incidents", func(t *testing.T) { incidents.Verify(t, d, restore("incidents")) })
	}
}
