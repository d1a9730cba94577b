//go:build extended

package mysql_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA14_PartitioningKeepsDeduplicationOrFailsAtStartup(t *testing.T) {
	t.Parallel()
	db := openOne(t, servicetest.MySQLDSN(t))
	var schema string
	require.NoError(t, db.QueryRow(`SELECT DATABASE()`).Scan(&schema))
	d := dialect.MySQL.WithNames(dialect.Names{Schema: schema, Inbox: "taken"})
	require.NoError(t, migrate.Up(t.Context(), db, d))
	work := uow.New(uow.SQL(db), d)
	store := inboxstore.New(work)

	execute(t, db, `ALTER TABLE taken PARTITION BY KEY (message_id) PARTITIONS 4`)
	require.NoError(t, store.Check(t.Context()))
	outcomes := map[inbox.Outcome]int{}
	for i := range 20 {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: fmt.Sprint(i), IdempotencyKey: "order-1"})
			outcomes[outcome]++
			return err
		}))
	}
	require.Equal(t, map[inbox.Outcome]int{inbox.Fresh: 1, inbox.Duplicate: 19}, outcomes)

	execute(t, db, `ALTER TABLE taken DROP PRIMARY KEY, ADD PRIMARY KEY (consumer, message_id, recorded_at)
		PARTITION BY RANGE (recorded_at) (PARTITION old VALUES LESS THAN (1000), PARTITION new VALUES LESS THAN MAXVALUE)`)
	require.ErrorContains(t, inboxstore.New(work).Check(t.Context()), "the table taken has no unique index on (consumer, message_id)")
}

// The search skips from one consumer to the next by recursion. The servers limit a recursion to 1,000
// iterations by default, and a partitioned table does not return the consumers in order.
func TestB8_FindSearchesEveryConsumer(t *testing.T) {
	t.Parallel()

	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	execute(t, db, `INSERT INTO inbox_messages (consumer, message_id) SELECT CONCAT('c', i), 'm' FROM `+numbers(1100),
		`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata) SELECT i, CONCAT('d', i), '', i, '', '{}' FROM `+numbers(1100))
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))

	consumers, err := store.StoredConsumers(t.Context())
	require.NoError(t, err)
	require.Len(t, consumers, 1100)

	for _, change := range []string{`DO 0`, `ALTER TABLE inbox_messages PARTITION BY KEY (consumer) PARTITIONS 4`} {
		execute(t, db, change)
		found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
		require.NoError(t, err)
		require.Len(t, found, 1100)
	}
}
