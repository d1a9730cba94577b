//go:build extended

package mysql_test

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
// Used rates and the tenants' turn keep their meaning.
func TestD3_DatabasesOfRelease0022c50e(t *testing.T) {
	d := dialect.MySQL
	t.Run("backlog", func(t *testing.T) {
		backlog.Verify(t, uow.New(uow.SQL(restoreDump(t, "0022c50e/backlog")), d), backlog.Current)
	})
	t.Run("incidents", func(t *testing.T) {
		incidents.Verify0022c50e(t, d, func(t *testing.T) *sql.DB { return restoreDump(t, "0022c50e/incidents") })
	})
	t.Run("throttled", func(t *testing.T) {
		throttled.Verify(t, d, func(t *testing.T) *sql.DB { return restoreDump(t, "0022c50e/throttled") })
	})
}
