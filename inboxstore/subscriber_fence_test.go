package inboxstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// B4: a single message is marked as processed with the cheaper statement, if the dialect has it.
func TestB4_SingleMessageUsesFenceOne(t *testing.T) {
	one := []outboxstore.Lease{{Seq: 1, Receipt: "r"}}
	for _, test := range []struct {
		dialect dialect.Dialect
		leases  []outboxstore.Lease
		want    string
	}{
		{dialect.Postgres, one, "fence_one"},
		{dialect.Postgres, append(one, outboxstore.Lease{Seq: 2, Receipt: "r"}), "fence"},
		{dialect.SQLite, one, "fence"},
	} {
		queries, err := test.dialect.Load("fence.sql")
		require.NoError(t, err)
		statement, _, err := (&Store{sql: queries}).fenceStatement(test.leases)
		require.NoError(t, err)
		require.Equal(t, test.want, statement)
	}
}
