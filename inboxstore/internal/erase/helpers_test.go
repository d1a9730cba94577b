package erase_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const tenant = "acme"

// tenantMessage returns a message of the tenant whose data the tests erase.
func tenantMessage(id string) inboxfixture.Message {
	return inboxfixture.Message{ID: id, Payload: "private", Tenant: tenant}
}

func erase(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) inbox.EraseResult {
	t.Helper()

	result, err := in.Store.Erase(t.Context(), e)
	require.NoError(t, err)
	return result
}

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

// column returns the only column of a query.
func column(t *testing.T, in *inboxfixture.Inbox, query string, args ...any) (values []string) {
	t.Helper()

	rows, err := in.DB.QueryContext(t.Context(), query, args...)
	require.NoError(t, err)
	defer rows.Close()

	for rows.Next() {
		var value string
		require.NoError(t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(t, rows.Err())
	return values
}

// dataOf lists the erasable data that the tables hold under a message ID.
func dataOf(t *testing.T, in *inboxfixture.Inbox, id string) []string {
	t.Helper()

	return column(t, in, `
		SELECT 'content in ' || consumer FROM inbox_stored WHERE message_id = ?1
			AND (length(payload) > 0 OR digest IS NOT NULL OR ordering_key IS NOT NULL OR last_error LIKE '%failed%')
		UNION ALL SELECT 'digest in ' || consumer FROM inbox_messages WHERE message_id = ?1 AND digest IS NOT NULL
		UNION ALL SELECT 'failure count in ' || consumer FROM inbox_failures WHERE message_id = ?1
		UNION ALL SELECT 'attempt in ' || name FROM inbox_schema_attempts WHERE message_id = ?1
		ORDER BY 1`, id)
}

// requireErased checks that a message has no data left, and is reported as erased in the given state.
func requireErased(t *testing.T, in *inboxfixture.Inbox, id string, state inbox.State) {
	t.Helper()

	require.Empty(t, dataOf(t, in, id), id)

	found := in.Find(id)
	require.NotEmpty(t, found, id)
	require.Equal(t, state, found[0].State, id)
	require.True(t, found[0].Erased, "%s must be marked as erased", id)
	require.False(t, found[0].InboxRowDeleted, "%s must still be deduplicated", id)
}

// processAs records m as processed by the given consumer.
func processAs(t *testing.T, in *inboxfixture.Inbox, consumer string, m inboxfixture.Message) {
	t.Helper()

	key := m.Key()
	key.Consumer = consumer
	require.NoError(t, in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := in.Store.TryBegin(ctx, key)
		return err
	}))
}

// failAtBroker counts a failure of m, which only its broker stores.
func failAtBroker(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
	t.Helper()

	failure := delivery.Failure{Consumer: inboxfixture.Consumer, MessageID: m.ID, Topic: inboxfixture.Topic, Error: "failed"}
	_, err := in.Protocol.Inbox.Fail(t.Context(), failure, delivery.Details{Tenant: m.Tenant})
	require.NoError(t, err)
}

// buryWithOrigin stores m as dead, with the given header.
func buryWithOrigin(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message, origin rowformat.Origin) {
	t.Helper()

	dead, details := m.Dead()
	details.Origin = origin
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
}

// takeLease leases m for a broker's delivery to a handler in leased mode.
func takeLease(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) (lease delivery.Lease) {
	t.Helper()

	require.NoError(t, in.DB.Work.Do(t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = in.Protocol.TakeLease(ctx, m.Key(), time.Hour)
		return err
	}))
	return lease
}

// storeWithLockTimeouts returns a store on the inbox's database that takes a trigger's error "locked" for a lock timeout.
// SQLite has no row locks.
func storeWithLockTimeouts(in *inboxfixture.Inbox) *inboxstore.Store {
	withTimeouts := dialect.SQLite
	withTimeouts.Classify = func(err error) dialect.Class {
		if strings.Contains(err.Error(), "failed: locked") {
			return dialect.LockTimeout
		}
		return dialect.SQLite.Classify(err)
	}
	return inboxstore.New(uow.New(uow.SQL(in.DB.DB), withTimeouts))
}
