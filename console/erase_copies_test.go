package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestErasureListsPossibleCopies(t *testing.T) {
	b := onSQLite(t)
	b.stage(t, "orders", "order-1")
	b.die(t, "billing", "order-1", "failed")
	_, err := b.db.Exec("UPDATE outbox_messages SET tenant_id = 'acme', payload = x'00'")
	require.NoError(t, err)

	for _, path := range []string{"erase/dry-run", "erase", "erase/dry-run"} {
		page := b.post(t, path, http.StatusOK, "tenant", "acme", "typed", "erase")
		require.Contains(t, page, "order-1</a> for consumer “billing”", path)
		require.Contains(t, page, "messages without a tenant", path)
	}

	require.Len(t, b.dead(t), 1)
}
