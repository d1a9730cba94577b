package retention_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

const day = 24 * time.Hour

// withInbox runs test on a fake clock, with an empty inbox.
func withInbox(t *testing.T, test func(*testing.T, *inboxfixture.Inbox)) {
	synctest.Test(t, func(t *testing.T) { test(t, inboxfixture.New(t)) })
}

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

func count(t *testing.T, in *inboxfixture.Inbox, rows string) (n int) {
	t.Helper()

	require.NoError(t, in.DB.QueryRowContext(t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// purgeAll runs a series of purges in small chunks, and returns the number of deleted rows.
func purgeAll(t *testing.T, in *inboxfixture.Inbox, keep inboxstore.Retention) (total int) {
	t.Helper()

	const limit = 2
	for {
		n, err := in.Store.Purge(t.Context(), keep, limit)
		require.NoError(t, err)
		total += int(n)
		if n < limit {
			return total
		}
	}
}

func acceptAndProcess(t *testing.T, in *inboxfixture.Inbox, id string) {
	in.Accept(inboxfixture.Message{ID: id, Payload: "content"})
	exec(t, in, `UPDATE inbox_stored SET state = 'processed', finished_at = ? WHERE message_id = ?`, time.Now().UnixMicro(), id)
	exec(t, in, `UPDATE inbox_messages SET state = 'p' WHERE message_id = ?`, id)
}

func acceptAndCancel(t *testing.T, in *inboxfixture.Inbox, id string) {
	in.Accept(inboxfixture.Message{ID: id, Payload: "content"})
	_, err := in.Store.Cancel(t.Context(), inboxfixture.Consumer, id)
	require.NoError(t, err)
}

func TestA18_EachKindOfRowHasItsRetention(t *testing.T) {
	rowsByKind := map[string]string{
		"inbox row":     "inbox_messages WHERE message_id = 'from a broker'",
		"processed":     "inbox_stored WHERE message_id = 'processed'",
		"canceled":      "inbox_stored WHERE message_id = 'canceled' AND length(payload) > 0",
		"dead":          "inbox_stored WHERE message_id = 'dead'",
		"failure count": "inbox_failures WHERE message_id = 'failing'",
		"history":       "inbox_schema_attempts",
	}
	const expired, current = day, 3 * day // the rows are two days old

	for name, test := range map[string]struct {
		keep   inboxstore.Retention
		purged []string
	}{
		"none":      {},
		"negative":  {keep: inboxstore.Retention{Processed: -1, Stored: -1, Dead: -1, Failures: -1}},
		"not yet":   {keep: inboxstore.Retention{Processed: current, Stored: current, Dead: current, Failures: current}},
		"Processed": {keep: inboxstore.Retention{Processed: expired}, purged: []string{"inbox row"}},
		"Stored":    {keep: inboxstore.Retention{Stored: expired}, purged: []string{"processed", "canceled"}},
		"Dead":      {keep: inboxstore.Retention{Dead: expired}, purged: []string{"dead", "failure count", "history"}},
		"Failures":  {keep: inboxstore.Retention{Failures: expired}, purged: []string{"failure count"}},

		"Failures before Dead":      {keep: inboxstore.Retention{Dead: expired, Failures: current}, purged: []string{"dead", "history"}},
		"Failures within Processed": {keep: inboxstore.Retention{Processed: current, Failures: expired}},
	} {
		t.Run(name, func(t *testing.T) {
			withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
				in.Process(inboxfixture.Message{ID: "from a broker"})
				acceptAndProcess(t, in, "processed")
				acceptAndCancel(t, in, "canceled")
				in.Bury(inboxfixture.Message{ID: "dead"})
				_, err := in.Protocol.Fail(t.Context(), delivery.Failure{Consumer: inboxfixture.Consumer, MessageID: "failing", Error: "failed"})
				require.NoError(t, err)
				time.Sleep(2 * day)

				purgeAll(t, in, test.keep)

				for kind, rows := range rowsByKind {
					assert.Equal(t, slices.Contains(test.purged, kind), count(t, in, rows) == 0, kind)
				}
			})
		})
	}
}

func TestA18_UnfinishedMessagesAreNeverPurged(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		in.Accept(inboxfixture.Message{ID: "pending"})
		in.Postpone(inboxfixture.Message{ID: "retrying"}, time.Hour)
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{Processed: day, Stored: day, Dead: day})

		require.Equal(t, 2, count(t, in, "inbox_stored"))
		require.Equal(t, 1, count(t, in, "inbox_messages"))
	})
}

func TestA18_PurgeCountsTheRowsOfEveryChunk(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		const messages = 5
		for i := range messages {
			acceptAndProcess(t, in, strconv.Itoa(i))
		}
		time.Sleep(2 * day)

		require.Equal(t, messages, purgeAll(t, in, inboxstore.Retention{Stored: day}))
		require.Equal(t, messages, purgeAll(t, in, inboxstore.Retention{Processed: day}))
	})
}

func TestA18_PurgeWithALimitOfZeroReturns(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "m"}, time.Hour)

	deleted, err := in.Store.Purge(t.Context(), inboxstore.Retention{Processed: day}, 0)

	require.NoError(t, err)
	require.Zero(t, deleted)
}

func TestA18_DeadRetentionAppliesOnlyToTheConsumersInItsScope(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		in.Bury(inboxfixture.Message{ID: "m"})
		time.Sleep(2 * day)
		purgeDeadOf := func(consumers ...string) int {
			keep := inboxstore.Retention{Dead: day}
			backend.Set(&keep, &purge.Scope{Consumers: consumers})
			return purgeAll(t, in, keep)
		}

		require.Zero(t, purgeDeadOf())
		require.Zero(t, purgeDeadOf("shipping"))
		require.Equal(t, 1, purgeDeadOf(inboxfixture.Consumer))
		require.Empty(t, in.Find("m"))
	})
}

func TestA15_StoredSuccessEndsWithItsPurgedDeadLetter(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		in.Bury(inboxfixture.Message{ID: "m"})
		inboxtest.Outcome{Succeeded: true}.Record(t, in.DB.DB, inboxfixture.Consumer, "m")
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{Dead: day})

		require.Zero(t, count(t, in, "inbox_messages WHERE had_success"))
	})
}

// Without its inbox row, a dead row or a retry could process the message again.
func TestA18_InboxRowIsPurgedWithTheLeftoversOfItsMessage(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		dead := inboxfixture.Message{ID: "once dead", Payload: "payment", Tenant: "acme"}
		in.Bury(dead)
		in.Process(dead)

		// Only the tenant and the idempotency key show that the resend is the same message.
		in.Postpone(inboxfixture.Message{ID: "resent", Payload: "first", Tenant: "acme", IdempotencyKey: "key"}, time.Hour)
		in.Process(inboxfixture.Message{ID: "resent", Payload: "second", Tenant: "acme", IdempotencyKey: "key"})
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{Processed: day})

		require.Empty(t, in.Find("once dead"))
		require.Empty(t, in.Find("resent"))
	})
}

func TestB7_DifferentDeadMessageOutlivesTheInboxRowUnderAReusedID(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		in.Bury(inboxfixture.Message{ID: "m", Payload: "first"})
		in.Process(inboxfixture.Message{ID: "m", Payload: "second"})
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{Processed: day})

		require.Equal(t, []inbox.State{inbox.StateDead}, in.States("m"))
		require.True(t, rowformat.IsReused(in.Find("m")[0].MessageID))
	})
}

func TestF3_CanceledMessageIsReportedUntilItsInboxRowIsPurged(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		keep := inboxstore.Retention{Stored: day, Processed: 3 * day}
		acceptAndCancel(t, in, "m")

		time.Sleep(2 * day)
		require.Equal(t, 1, purgeAll(t, in, keep))
		require.Equal(t, []inbox.State{inbox.StateCanceled}, in.States("m"))

		time.Sleep(2 * day)
		purgeAll(t, in, keep)
		require.Zero(t, count(t, in, "inbox_stored"))
	})
}

// That happens if one purge strips a row while another deletes its inbox row.
func TestA18_StrippedRowsWithoutInboxRowsArePurged(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		for _, id := range []string{"a", "b", "c"} {
			acceptAndCancel(t, in, id)
		}
		acceptAndProcess(t, in, "erased")
		exec(t, in, `UPDATE inbox_stored SET stripped = 1, erased_at = 1; DELETE FROM inbox_messages`)
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{})
		require.Equal(t, 4, count(t, in, "inbox_stored"))

		purgeAll(t, in, inboxstore.Retention{Processed: day})
		require.Zero(t, count(t, in, "inbox_stored"))
	})
}

func TestA18_LagIsTheTimeSinceTheOldestRowExpired(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		acceptAndProcess(t, in, "processed")
		time.Sleep(day)
		in.Bury(inboxfixture.Message{ID: "dead"})
		time.Sleep(3 * day)

		for name, test := range map[string]struct {
			keep purge.Retention
			lag  time.Duration
		}{
			"not expired":    {keep: purge.Retention{Processed: 5 * day}},
			"Processed":      {keep: purge.Retention{Processed: day}, lag: 3 * day},
			"Stored":         {keep: purge.Retention{Stored: day}, lag: 3 * day},
			"Dead":           {keep: purge.Retention{Dead: day}, lag: 2 * day},
			"Dead, in scope": {keep: purge.Retention{Dead: day, DeadScope: &purge.Scope{Consumers: []string{"billing"}}}, lag: 2 * day},
		} {
			lag, err := in.Protocol.PurgeLag()(t.Context(), test.keep)

			require.NoError(t, err)
			assert.Equal(t, test.lag, lag.Round(time.Minute), name)
		}
	})
}

func TestB14_PurgeProtectsTheHookRecordOfACopy(t *testing.T) {
	for name, outcome := range map[string]inboxtest.Outcome{
		"compensated": {Compensated: true},
		"succeeded":   {Succeeded: true},
		"both":        {Compensated: true, Succeeded: true},
	} {
		t.Run(name, func(t *testing.T) {
			withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
				dead, details := inboxfixture.Message{ID: "m#0123456789ABCDEFGHIJKLMNOP"}.Dead()
				details.GeneratedID = true
				details.DeliveredID = "m"
				require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
				outcome.Record(t, in.DB.DB, inboxfixture.Consumer, "m")
				time.Sleep(2 * day)

				purgeAll(t, in, inboxstore.Retention{Processed: day})

				found := in.Find(dead.MessageID)[0]
				require.Equal(t, outcome.Compensated, found.Compensated)
				require.Equal(t, outcome.Succeeded, found.Succeeded)
			})
		})
	}
}

func TestB7_NewSeriesOfPurgesProtectsNewCopies(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		for _, id := range []string{"first", "second"} {
			buryCopyOf(t, in.Store, id)
			commitID(t, in.Store, id)
			commitID(t, in.Store, "fills the chunk of "+id)
			commitID(t, in.Store, "ends the series of "+id)
			exec(t, in, `UPDATE inbox_messages SET recorded_at = 1 WHERE message_id LIKE '%' || ?`, id)

			purgeAll(t, in, inboxstore.Retention{Processed: day})

			require.Equal(t, inbox.Duplicate, commitID(t, in.Store, id), id)
		}
	})
}

func TestA18_PurgeStoresTheDigestsThatEarlierReleasesHaveOmitted(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		for i := range 5 { // several pages of each kind
			in.Bury(inboxfixture.Message{ID: fmt.Sprint("dead ", i)})
			in.Postpone(inboxfixture.Message{ID: fmt.Sprint("retrying ", i)}, time.Hour)
			in.Postpone(inboxfixture.Message{ID: fmt.Sprint("of another consumer ", i)}, time.Hour)
		}
		exec(t, in, `UPDATE inbox_stored SET consumer = ? WHERE message_id LIKE 'of another%'`, rowformat.RetryQueue("shipping"))
		exec(t, in, `UPDATE inbox_stored SET digest = NULL`)

		purgeAll(t, in, inboxstore.Retention{})
		require.Zero(t, count(t, in, "inbox_stored WHERE digest IS NULL"))

		// An accepted message of an earlier release can die at any time.
		time.Sleep(time.Second)
		in.Bury(inboxfixture.Message{ID: "died later"})
		exec(t, in, `UPDATE inbox_stored SET digest = NULL WHERE message_id = 'died later'`)

		purgeAll(t, in, inboxstore.Retention{})
		require.Zero(t, count(t, in, "inbox_stored WHERE digest IS NULL"))
	})
}

func TestA18_RetryWithoutADigestDoesNotOutliveItsProcessedDuplicate(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		m := inboxfixture.Message{ID: "m", Payload: "payment"}
		in.Postpone(m, time.Hour)
		in.Process(m)
		exec(t, in, `UPDATE inbox_stored SET digest = NULL`)
		time.Sleep(2 * day)

		purgeAll(t, in, inboxstore.Retention{Processed: day})

		require.Empty(t, in.Find("m"))
	})
}
