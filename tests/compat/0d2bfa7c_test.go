//go:build extended

package compat

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/origins"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/throttled"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: every message in row formats 5 and 6 is delivered whole and takes effect once. Ack deadlines,
// identities in an intake and the overruns of schema 9 keep their meaning. tests/e2e/mysql covers MariaDB.
func TestD3_DatabasesOfRelease0d2bfa7c(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		restorer := func(fill string) func(*testing.T) *sql.DB {
			return func(t *testing.T) *sql.DB {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, filepath.Join("testdata", "0d2bfa7c", fill, driver+".sql"))
				upgrade(t, db, d)
				return db
			}
		}

		t.Run(driver+"/backlog", func(t *testing.T) {
			db := restorer("backlog")(t)
			backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Current)
		})

		t.Run(driver+"/throttled", func(t *testing.T) {
			throttled.Verify(t, d, restorer("throttled"))
		})
		t.Run(driver+"/origins", func(t *testing.T) {
			origins.Verify(t, d, restorer("origins"))
		})
	}
}
