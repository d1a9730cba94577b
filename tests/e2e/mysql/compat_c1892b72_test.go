//go:build extended

package mysql_test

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
// publish errors, reports and erasures keep their meaning.
func TestD3_DatabasesOfReleaseC1892b72(t *testing.T) {
	d := dialect.MySQL
	t.Run("backlog", func(t *testing.T) {
		backlog.Verify(t, uow.New(uow.SQL(restoreDump(t, "c1892b72/backlog")), d), backlog.Current)
	})
	t.Run("controls", func(t *testing.T) {
		controls.VerifyD3c424f8(t, d, func(t *testing.T) *sql.DB { return restoreDump(t, "c1892b72/controls") })
	})
	t.Run("identities", func(t *testing.T) {
		identities.Verify(t, d, func(t *testing.T) *sql.DB { return restoreDump(t, "c1892b72/identities") })
	})
	t.Run("incidents", func(t *testing.T) {
		incidents.Verify(t, d, func(t *testing.T) *sql.DB { return restoreDump(t, "c1892b72/incidents") })
	})
}
