//go:build extended

package compat

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/incidents"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/leftovers"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/origins"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/payments"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/throttled"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: every message and job of the first release with schema version 2 is delivered whole and takes effect once.
// Digests, registered consumers and stored successes keep their meaning. tests/e2e/mysql covers MariaDB.
func TestD3_DatabasesOfRelease50cc8f51(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		restorer := func(fill string) func(*testing.T) *sql.DB {
			return func(t *testing.T) *sql.DB {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, filepath.Join("testdata", "50cc8f51", fill, driver+".sql"))
				upgrade(t, db, d)
				return db
			}
		}

		t.Run(driver+"/backlog", func(t *testing.T) {
			db := restorer("backlog")(t)
			backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Current)
		})

		t.Run(driver+"/incidents", func(t *testing.T) { incidents.Verify0022c50e(t, d, restorer("incidents")) })
		t.Run(driver+"/leftovers", func(t *testing.T) { leftovers.Verify(t, d, restorer("leftovers")) })
		t.Run(driver+"/origins", func(t *testing.T) { origins.Verify(t, d, restorer("origins")) })
		t.Run(driver+"/payments", func(t *testing.T) { payments.Verify(t, d, restorer("payments")) })
		t.Run(driver+"/throttled", func(t *testing.T) { throttled.Verify(t, d, restorer("throttled")) })
	}
}
