package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func TestEachORMOnSQLite(t *testing.T) { requireSingle(t, sqliteVariants, openSQLite) }

func TestEachORMOnPostgres(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	requireSingle(t, postgresVariants, func(ctx context.Context) (*service, error) { return openPostgres(ctx, dsn) })
}

// requireSingle runs the example with each database library and checks its output.
func requireSingle(t *testing.T, variants []variant, open func(context.Context) (*service, error)) {
	var out, want strings.Builder
	require.NoError(t, show(t.Context(), &out, variants, open))
	_, _ = fmt.Fprintf(&want, "\n%-16s%-16s%-16s%s\n", "library", "outbox events", "handler calls", "charges")
	for _, variant := range variants {
		_, _ = fmt.Fprintf(&want, "%-16s%-16s%-16s%s\n", variant.name, "1", "2", "1")
	}
	require.Equal(t, want.String(), out.String())
}
