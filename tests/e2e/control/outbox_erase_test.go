//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// erase also checks that a dry run predicts the result, and that nothing is left for a second run. It returns only the
// counts.
func (o outboxRig) erase(e inbox.Erasure) inbox.EraseResult {
	o.t.Helper()
	var results [3]inbox.EraseResult
	for i := range results {
		var err error
		e.DryRun = i == 0
		results[i], err = o.Erase(o.t.Context(), e)
		require.NoError(o.t, err)
	}

	require.Equal(o.t, results[0], results[1], "the dry run")
	require.Zero(o.t, results[2], "the second run")

	counts := results[1]
	counts.Unfinished = nil
	return counts
}

func TestF5_OutboxEraseTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		personal := func(id string) outboxstore.Envelope { return outboxPersonal(id, "acme", outboxMarker) }
		failure := "refused " + outboxMarker + "\nfor " + outboxMarker
		published := personal("published")
		published.IdempotencyKey = "key"
		o.published(published)
		o.published(outboxPersonal("other-1", "other", "untouched"))
		o.rejected(outboxPersonal("other-2", "other", "untouched"), "untouched", 1)
		lease := o.running(personal("running"))
		o.rejected(personal("retrying"), failure, 5)
		dead := o.rejected(personal("dead"), failure, 1)
		edited := o.rejected(personal("edited"), failure, 1)
		_, err := o.Edit(ctx, edited, inbox.Edit{Payload: []byte("edited " + outboxMarker), By: "operator"})
		require.NoError(t, err)

		scheduled := personal("scheduled")
		behind := outboxEnvelope("behind")
		scheduled.DueAt = time.Now().Add(time.Hour)
		behind.OrderingKey = "shared"
		scheduled.OrderingKey = "shared"
		o.add(scheduled, behind, personal("canceled"))
		o.cancel(ctx, "canceled")
		pending := message.NewMessage("pending", []byte(outboxMarker))
		outboxstore.SetIdempotencyKey(pending, "acme", "") // a tenant without a key
		require.NoError(t, s.work.Do(ctx, func(ctx context.Context) error { return o.Stage(ctx, "orders", pending) }))

		outboxAttempt(t, s, "outbox", "mail", "purged", "acme", outboxMarker)
		outboxAttempt(t, s, "outbox", "mail", "other-3", "other", "untouched")
		outboxAttempt(t, s, "inbox", "mail", "purged", "acme", "untouched")
		attempts := outboxCount(t, s.db, "inbox_schema_attempts WHERE box = 'outbox' AND tenant_id = 'acme'")

		before := outboxDump(t, s)
		require.Len(t, outboxLinesWith(before, outboxMarker), 9+attempts)

		require.Equal(t, inbox.EraseResult{Messages: 9, Canceled: 6, Errors: attempts}, o.erase(inbox.Erasure{Tenant: "acme"}))

		after := outboxDump(t, s)
		require.Empty(t, outboxLinesWith(after, outboxMarker))
		require.ElementsMatch(t, outboxLinesWith(before, "untouched"), outboxLinesWith(after, "untouched"))

		o.claim("behind")
		_, err = o.Complete(ctx, []outboxstore.Lease{lease}, true)
		require.ErrorIs(t, err, outboxstore.ErrLeaseLost)

		changed, err := o.Requeue(ctx, dead)
		require.NoError(t, err)
		require.Zero(t, changed.Changed)

		for id, inTime := range map[string]bool{
			"pending": true, "scheduled": true, "canceled": true, "running": false, "retrying": false, "dead": false, "edited": false,
		} {
			require.Equal(t, inbox.ChangeResult{InTime: inTime, State: inbox.StateCanceled}, o.cancel(ctx, id), id)
		}

		original := o.find("edited")[1]
		require.Equal(t, []any{inbox.StateEdited, "operator", true}, []any{original.State, original.By, original.Erased})

		f := o.find("published")[0]
		require.Equal(t, []any{inbox.StatePublished, "acme", "key", true}, []any{f.State, f.Tenant, f.IdempotencyKey, f.Erased})

		row := o.read(f.Seq)
		require.Equal(t, []bool{false, true}, []bool{row.Canceled, row.Erased})

		require.NoError(t, s.work.Do(ctx, func(ctx context.Context) error { return o.Stage(ctx, "orders", published.Message, published.Message) }))
		o.claim()
		require.Empty(t, outboxLinesWith(outboxDump(t, s), outboxMarker))
	})
}

func TestF5_OutboxEraseByID(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		topics := []string{"orders", strings.Repeat("t", outboxstore.MaxTopic)}
		for _, topic := range topics {
			e := outboxPersonal("a", "acme", outboxMarker)
			e.Topic = topic
			_, err := o.Edit(t.Context(), o.rejected(e, outboxMarker, 1), inbox.Edit{Payload: []byte(outboxMarker), By: "operator"})
			require.NoError(t, err)
			_, err = o.Complete(t.Context(), []outboxstore.Lease{o.claim("a")[0].Lease}, true)
			require.NoError(t, err)
		}

		audit := outboxPersonal("a", "", outboxMarker)
		audit.Topic = "audit"
		o.add(audit, outboxPersonal("b", "acme", "untouched"))

		outboxAttempt(t, s, "outbox", "mail", "a", "", outboxMarker)
		outboxAttempt(t, s, "outbox", "mail", "b", "", "untouched")

		untouched := outboxLinesWith(outboxDump(t, s), "untouched")

		require.Zero(t, o.erase(inbox.Erasure{MessageID: "a", Tenant: "other"}))

		for _, topic := range topics {
			require.Equal(t, 2, o.erase(inbox.Erasure{MessageID: "a", Topic: topic}).Messages)
		}

		require.Equal(t, 1, o.erase(inbox.Erasure{MessageID: "a"}).Canceled)
		require.Empty(t, outboxLinesWith(outboxDump(t, s), outboxMarker))
		require.ElementsMatch(t, untouched, outboxLinesWith(outboxDump(t, s), "untouched"))
	})
}

// The requeue moves a row within the chunk that the erasure has already read. The other rows make
// the scan take several chunks and transactions.
func TestF5_OutboxEraseFollowsARequeuedRow(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		o.rejected(outboxPersonal("dead", "acme", outboxMarker), outboxMarker, 1)
		requeue, err := s.db.BeginTx(ctx, nil)
		require.NoError(t, err)
		defer func() { _ = requeue.Rollback() }()

		var backend int
		require.NoError(t, requeue.QueryRowContext(ctx, `UPDATE outbox_messages SET seq = DEFAULT, state = 'pending', finished_at = NULL RETURNING pg_backend_pid()`).Scan(&backend))
		outboxExec(t, s.db, `INSERT INTO outbox_messages (topic, message_id, tenant_id, payload, metadata, due_at)
			SELECT 'orders', i, CASE WHEN i % 20 = 0 THEN 'acme' ELSE '' END, 'x', '{}', now() FROM generate_series(1, 6000) AS i`)

		erased := make(chan inbox.EraseResult, 1)
		go func() {
			result, err := outboxstore.New(s.work, outboxstore.LockWait(time.Minute)).Erase(ctx, inbox.Erasure{Tenant: "acme"})
			assert.NoError(t, err)
			erased <- result
		}()

		testutil.Eventually(t, "the erasure to wait for the requeue", func() bool {
			return outboxCount(t, s.db, fmt.Sprintf("pg_stat_activity WHERE %d = ANY (pg_blocking_pids(pid))", backend)) > 0
		})

		require.NoError(t, requeue.Commit())
		require.Equal(t, 301, (<-erased).Messages)
		require.Zero(t, outboxCount(t, s.db, "outbox_messages WHERE (tenant_id = 'acme') <> (payload = '')"))
	}, "postgres")
}

func TestF5_OutboxDryRunOnlyReads(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		seq := newOutboxRig(t, s).add(outboxPersonal("a", "acme", outboxMarker))
		outboxAttempt(t, s, "outbox", "orders", "a", "acme", outboxMarker)
		db, err := sql.Open("sqlite", s.dsn+"&_pragma=query_only(1)")
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close()) }()
		result, err := outboxstore.New(uow.New(uow.SQL(db), dialect.SQLite)).Erase(t.Context(), inbox.Erasure{Tenant: "acme", DryRun: true})
		require.NoError(t, err)
		listed := []inbox.UnfinishedMessage{{State: inbox.StateStaged, Topic: "orders", MessageID: "a", Seq: seq}}
		require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: 1, Unfinished: listed}, result)
	}, "sqlite")
}
