//go:build extended

package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/origins"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/throttled"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D3: every message in row formats 5 and 6 is delivered whole and takes effect once. Ack deadlines,
// identities in an intake and the overruns of schema 9 keep their meaning.
func TestD3_DatabasesOfRelease0d2bfa7c(t *testing.T) {
	d := dialect.MySQL
	restorer := func(fill string) func(*testing.T) *sql.DB {
		return func(t *testing.T) *sql.DB { return restoreDump(t, "0d2bfa7c/"+fill) }
	}

	t.Run("backlog", func(t *testing.T) {
		db := restorer("backlog")(t)
		backlog.Verify(t, uow.New(uow.SQL(db), d), backlog.Current)
	})

	t.Run("throttled", func(t *testing.T) {
		throttled.Verify(t, d, restorer("throttled"))
	})
	t.Run("origins", func(t *testing.T) {
		origins.Verify(t, d, restorer("origins"))
	})
}
