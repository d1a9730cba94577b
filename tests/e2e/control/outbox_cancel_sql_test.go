package control_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func outboxCount(t *testing.T, db *sql.DB, table string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(t.Context(), "SELECT count(*) FROM "+table).Scan(&n))
	return n
}

func outboxExec(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.ExecContext(t.Context(), statement)
		require.NoError(t, err)
	}
}

func TestF3_OutboxCancelInAJoinedTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.add(outboxKeyed("order-1", "committed", "rolled back")...)

		for id, end := range map[string]func(*sql.Tx) error{"committed": (*sql.Tx).Commit, "rolled back": (*sql.Tx).Rollback} {
			tx, err := s.db.BeginTx(t.Context(), nil)
			require.NoError(t, err)

			require.NoError(t, s.work.Join(t.Context(), tx, func(ctx context.Context) error {
				require.Equal(t, outboxCanceled, o.cancel(ctx, id))
				return nil
			}))

			require.NoError(t, end(tx))
		}

		o.claim("rolled back")
	})
}

func TestF3_OutboxLockWaitIsBounded(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o := outboxRig{outboxstore.New(s.work, outboxstore.LockWait(20*time.Millisecond)), t}
		o.add(outboxKeyed("order-1", "locked", "behind")...)

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			require.Equal(t, outboxCanceled, o.cancel(ctx, "locked"))

			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			var timeout string
			require.NoError(t, tx.QueryRowContext(ctx, "SHOW lock_timeout").Scan(&timeout))
			require.Equal(t, "0", timeout)

			o.claim()
			_, err = o.Reschedule(t.Context(), "orders", "locked", time.Now())
			require.Regexp(t, "lock timeout|timed out", err)

			_, err = o.Erase(t.Context(), inbox.Erasure{MessageID: "locked"})
			require.Regexp(t, "lock timeout|timed out", err)
			return nil
		}))

		o.claim("behind")
	}, "postgres")
}

func TestF3_OutboxCancelWithAnOldSnapshot(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.add(outboxEnvelope("claimed"), outboxEnvelope("canceled"))

		err := s.work.Do(t.Context(), func(ctx context.Context) error {
			require.Zero(t, o.cancel(ctx, "takes the snapshot"))
			o.cancel(t.Context(), "canceled")
			o.claim("claimed")

			result, err := o.Cancel(ctx, "orders", "claimed")
			if err == nil {
				require.Equal(t, inbox.ChangeResult{State: inbox.StatePublishing}, result)
				require.Equal(t, outboxCanceled, o.cancel(ctx, "canceled"))
			}

			return err
		}, uow.At(sql.LevelRepeatableRead))
		require.True(t, err == nil || s.work.Class(err) == dialect.Retryable, err)
	}, "postgres", "mariadb")
}

func TestF3_OutboxPurgeDeletesCanceledRows(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.add(outboxEnvelope("canceled"))
		o.cancel(t.Context(), "canceled")

		_, err := o.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Hour, Dead: time.Microsecond})
		require.NoError(t, err)
		require.Len(t, o.find("canceled"), 1, "it has the retention of published rows")

		testutil.Eventually(t, "the purge of the canceled row", func() bool {
			_, err := o.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Microsecond})
			require.NoError(t, err)
			return len(o.find("canceled")) == 0
		})
	})
}

func TestF3_OutboxCancelUsesTheSchemaOfTheOutbox(t *testing.T) {
	t.Parallel()

	s := storesOf(databases.Fresh(t, "postgres"))
	o := newOutboxRig(t, s)
	var home string
	require.NoError(t, s.db.QueryRowContext(t.Context(), "SELECT current_schema()").Scan(&home))
	tenant := home + "_tenant"
	outboxExec(t, s.db, "CREATE SCHEMA "+tenant, "CREATE TABLE "+tenant+".outbox_messages (LIKE outbox_messages INCLUDING ALL)")
	defer outboxExec(t, s.db, "DROP SCHEMA "+tenant+" CASCADE")

	// cancel pins the tables as the inbox does, and then acts as a handler that selects a tenant.
	cancel := func(id string, repin bool) error {
		return s.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, s.work.KeepTables(ctx, id))
			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			_, err = tx.ExecContext(ctx, "SET LOCAL search_path = "+tenant+", "+home)
			require.NoError(t, err)

			if repin {
				require.NoError(t, s.work.KeepTables(ctx, ""))
			}

			_, err = o.Append(ctx, outboxEnvelope(id))
			require.NoError(t, err)
			_, err = o.Cancel(ctx, "orders", id)
			return err
		})
	}

	require.NoError(t, cancel("not forwarded here", false))
	backend.Of(s.work).Forwards()
	require.NoError(t, cancel("pinned", false))

	require.NoError(t, cancel("pinned again", true))
	require.Equal(t, inbox.StateCanceled, o.find("pinned")[0].State)
	require.Equal(t, 1, outboxCount(t, s.db, "outbox_messages WHERE state = 'canceled'"))
	require.Equal(t, 2, outboxCount(t, s.db, tenant+".outbox_messages WHERE state = 'canceled'"))
}
