//go:build extended

package mysql_test

import (
	"database/sql"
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
// Digests, registered consumers and stored successes keep their meaning.
func TestD3_DatabasesOfRelease50cc8f51(t *testing.T) {
	d := dialect.MySQL
	restorer := func(fill string) func(*testing.T) *sql.DB {
		return func(t *testing.T) *sql.DB { return restoreDump(t, "50cc8f51/"+fill) }
	}

	t.Run("backlog", func(t *testing.T) {
		db := restorer("backlog")(t)
		backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Current)
	})

	t.Run("incidents", func(t *testing.T) { incidents.Verify0022c50e(t, d, restorer("incidents")) })
	t.Run("leftovers", func(t *testing.T) { leftovers.Verify(t, d, restorer("leftovers")) })
	t.Run("origins", func(t *testing.T) { origins.Verify(t, d, restorer("origins")) })
	t.Run("payments", func(t *testing.T) { payments.Verify(t, d, restorer("payments")) })
	t.Run("throttled", func(t *testing.T) { throttled.Verify(t, d, restorer("throttled")) })
}
