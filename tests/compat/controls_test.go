//go:build extended

package compat

import (
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/controls"
)

// D3: the pauses, cancellations, erasures, ticks and dead hooks in row format 2 remain in effect.
// A message that it stored twice takes effect once. tests/e2e/mysql covers MariaDB.
func TestD3_ControlsOfReleaseF43aed7(t *testing.T) {
	for driver, d := range map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres} {
		t.Run(driver, func(t *testing.T) {
			controls.Verify(t, d, func(t *testing.T) *sql.DB {
				db := openEmpty(t, driver)
				backlog.Restore(t, db, d, "testdata/f43aed7/"+driver+".sql")
				upgrade(t, db, d)
				return db
			})
		})
	}
}
