package dedup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unconnected is a driver for a test that runs no statement.
type unconnected struct{ uow.Beginner }

func (unconnected) Validate() error { return nil }

// B4: a single message is marked as processed with the cheaper statement, if the dialect has it.
func TestB4_SingleMessageUsesFenceOne(t *testing.T) {
	one := []queue.Lease{{Seq: 1, Receipt: "r"}}

	for _, test := range []struct {
		dialect dialect.Dialect
		leases  []queue.Lease
		want    string
	}{
		{dialect: dialect.Postgres, leases: one, want: "mark_processed_one"},
		{dialect: dialect.Postgres, leases: append(one, queue.Lease{Seq: 2, Receipt: "r"}), want: "mark_processed"},
		{dialect: dialect.SQLite, leases: one, want: "mark_processed"},
	} {
		files := sqlrun.NewLoader(uow.New(unconnected{}, test.dialect))
		require.NoError(t, files.Err())

		statement, _ := NewTable(files, nil, time.Second).fenceStatement(test.leases)
		require.Equal(t, test.want, statement)
	}
}
