//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// throttledFixture has three throttled consumers. The tenant acme has the last turn of billing and audit,
// and a rate in billing and mailing.
func throttledFixture(t *testing.T, s stores) inboxFixture {
	require.NoError(t, migrate.Throttle(t.Context(), s.db, s.work.Dialect()))
	f := newInboxFixture(t, s)
	f.exec(`INSERT INTO inbox_stored_throttles (consumer, last_tenant, used) VALUES ('audit', 'acme', 2), ('billing', 'acme', 2), ('mailing', 'Acme', 2)`)
	f.exec(`INSERT INTO inbox_stored_rates VALUES ('billing', 'acme', 1, 1, 1), ('billing', 'Acme', 1, 1, 1), ('mailing', 'acme', 1, 1, 1)`)
	return f
}

func TestE11_ThrottledConsumerIsNotStuck(t *testing.T) {
	onFreshDatabases(t, func(t *testing.T, s stores) {
		f := throttledFixture(t, s)
		reach := func(limit string, ago time.Duration) {
			f.exec(fmt.Sprintf("UPDATE inbox_stored_throttles SET limit_name = '%s', limited_at = %d, started_at = %d WHERE consumer = 'billing'",
				limit, time.Now().Add(-ago).UnixMicro(), time.Now().Add(-90*time.Minute).UnixMicro()))
		}

		audit := f
		audit.consumer = "audit"
		audit.accept("stuck", "", 0)
		f.bury("dead")

		reach("rate", 0)
		require.Empty(t, summaryItems(t, s, summary.Throttled), "billing has no pending message")

		f.accept("waiting", "", 0)
		f.fail("failing")
		require.NoError(t, activity.NewHeartbeatTable(s.work).Write(t.Context(), activity.Heartbeat{ID: "a", Consumers: []string{"billing"}}, false))
		historyAge(t, s, "inbox_schema_routers", 1, "seen_at")
		historyAge(t, s, "inbox_stored", 1, "due_at")

		for _, want := range []summary.Item{
			{Limit: "rate", Text: "Throttled by the total rate limit"},
			{Limit: "tenant_rate", Text: "Throttled by a tenant’s rate limit"},
			{Limit: "tenant_running", Text: "Throttled by a tenant’s concurrency limit", Detail: "A message last started 1 h ago."},
			{Limit: "running", Text: "Throttled by the total concurrency limit", Detail: "A message last started 1 h ago."},
		} {
			reach(want.Limit, 0)
			want.Kind = summary.Throttled
			want.Consumers = []string{"billing"}
			require.Equal(t, []summary.Item{want}, summaryItems(t, s, summary.Throttled))
		}

		require.Regexp(t, `(?s)total concurrency limit.*started 1 h ago.*billing</a> <span class="state">throttled<`, summaryPage(t, s, "/"))
		require.Equal(t, []string{"audit"}, summaryItems(t, s, summary.OldBacklog)[0].Consumers)

		for _, kind := range []summary.Kind{summary.Dead, summary.Retrying, summary.NoLiveProcess} {
			require.Len(t, summaryItems(t, s, kind), 1, kind)
		}

		reach("rate", 31*time.Second)
		require.Empty(t, summaryItems(t, s, summary.Throttled))
		require.Contains(t, summaryItems(t, s, summary.OldBacklog)[0].Consumers, "billing")

		reach("rate", 0)
		_, err := inboxstore.New(s.work).Pause(t.Context(), inbox.Pause{Name: "billing"})
		require.NoError(t, err)
		require.Empty(t, summaryItems(t, s, summary.Throttled))
	})
}

func TestEraseRemovesATenantFromTheThrottleTables(t *testing.T) {
	onFreshDatabases(t, func(t *testing.T, s stores) {
		f := throttledFixture(t, s)
		for _, step := range []struct {
			erasure inbox.Erasure
			left    int
		}{
			{inbox.Erasure{Tenant: "acme", DryRun: true}, 2},
			{inbox.Erasure{Tenant: "acme", MessageID: "m"}, 2},
			{inbox.Erasure{Tenant: "acme", Consumer: "billing"}, 1},
			{inbox.Erasure{Tenant: "acme"}, 0},
		} {
			result, err := f.store.Erase(t.Context(), step.erasure)
			require.NoError(t, err)
			require.Zero(t, result)
			require.Equal(t, step.left, f.count("inbox_stored_rates WHERE tenant_id = 'acme'"), step)
			require.Equal(t, step.left, f.count("inbox_stored_throttles WHERE last_tenant = 'acme'"), step)
		}

		require.Equal(t, 1, f.count("inbox_stored_rates"))
		require.Equal(t, 1, f.count("inbox_stored_throttles WHERE last_tenant = 'Acme'"))
		require.Equal(t, 3, f.count("inbox_stored_throttles WHERE used = 2"), "the total rates remain")

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			_, err := f.store.Erase(ctx, inbox.Erasure{Tenant: "Acme"})
			return err
		}))

		require.Zero(t, f.count("inbox_stored_rates"))
	})
}

func TestEraseWaitsForAThrottledClaim(t *testing.T) {
	onFreshDatabases(t, func(t *testing.T, s stores) {
		if s.work.Dialect().Name == dialect.SQLite.Name {
			return // it has one writer
		}

		f := throttledFixture(t, s)
		claim, err := s.db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		_, err = claim.Exec("UPDATE inbox_stored_throttles SET last_tenant = 'acme' WHERE consumer = 'mailing'")
		require.NoError(t, err)

		_, err = inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond)).Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
		require.ErrorIs(t, err, inbox.ErrInFlight)
		require.Equal(t, 1, f.count("inbox_stored_rates WHERE tenant_id = 'acme'"), "each consumer has a separate transaction")

		erased := make(chan error, 1)
		go func() {
			_, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
			erased <- err
		}()

		_, err = claim.Exec("UPDATE inbox_stored_rates SET used = 2 WHERE consumer = 'mailing' AND tenant_id = 'acme'")
		require.NoError(t, err)
		require.NoError(t, claim.Commit())
		require.NoError(t, <-erased)
		require.Zero(t, f.count("inbox_stored_rates WHERE tenant_id = 'acme'")+f.count("inbox_stored_throttles WHERE last_tenant = 'acme'"))
	})
}

// errorFreeDB fails the test if a query fails, because the server would log that error.
type errorFreeDB struct {
	uow.Beginner
	t *testing.T
}

func (db errorFreeDB) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := db.Beginner.Begin(ctx, opts)
	return errorFreeConn{conn, db.t}, err
}

type errorFreeConn struct {
	uow.Conn
	t *testing.T
}

func (c errorFreeConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	assert.NoError(c.t, err, query)
	return rows, err
}

func TestMissingThrottleTablesFailNoQuery(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		newInboxFixture(t, s).accept("waiting", "", 0)
		s.work = uow.New(errorFreeDB{uow.SQL(s.db), t}, s.work.Dialect())
		require.Empty(t, summaryItems(t, s, summary.Throttled))
		_, err := inboxstore.New(s.work).Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
		require.NoError(t, err)
	})
}
