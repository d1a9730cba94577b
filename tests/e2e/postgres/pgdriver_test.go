//go:build extended

package postgres_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"

	"github.com/uptrace/bun/driver/pgdriver"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/conformance"
)

// opaqueConnector hides its driver, as a connector that rotates passwords may do.
type opaqueConnector string

func (opaqueConnector) Driver() driver.Driver { return nil }

func (dsn opaqueConnector) Connect(ctx context.Context) (driver.Conn, error) {
	return pgdriver.NewConnector(pgdriver.WithDSN(string(dsn))).Connect(ctx)
}

// These cases can lose a message. The matrix runs the others.
func TestA5_BunsDriverLosesNoMessage(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for name, open := range map[string]func(string) (*sql.DB, error){
		"registered":       conformance.Named("pg", ""),
		"custom connector": func(dsn string) (*sql.DB, error) { return sql.OpenDB(opaqueConnector(dsn)), nil },
	} {
		t.Run(name, func(t *testing.T) {
			conformance.Run(t, conformance.Driver{Dialect: dialect.Postgres, Open: open}, "ignored statement", "lookup timeout")
		})
	}
}

// The driver does not cancel a statement that times out. It would block the retry and the failure's write.
func TestB6_TimeoutOnBunsDriverCountsAnAttempt(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()
	conformance.Run(t, conformance.Driver{Dialect: dialect.Postgres, Open: conformance.Named("pg", "")}, "retry after a timeout")
}
