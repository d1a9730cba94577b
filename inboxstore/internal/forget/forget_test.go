package forget_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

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

// forget calls ForgetProcessed for the fixture's consumer, without a progress function.
func forget(t *testing.T, in *inboxfixture.Inbox) (int64, error) {
	return in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, nil)
}

// insertProcessed records n processed messages of a consumer, an hour ago.
func insertProcessed(t *testing.T, in *inboxfixture.Inbox, consumer string, n int) {
	t.Helper()

	exec(t, in, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
		INSERT INTO inbox_messages (consumer, message_id, recorded_at) SELECT ?, 'm' || i, ? FROM n`,
		n, consumer, time.Now().Add(-time.Hour).UnixMicro())
}

// chunkSize is the number of inbox rows that one transaction examines.
const chunkSize = 1000

func TestF9_ProcessedMessageLosesAllItsRecords(t *testing.T) {
	in := inboxfixture.New(t)
	in.Process(inboxfixture.Message{ID: "from a broker", IdempotencyKey: "key"})
	in.Postpone(inboxfixture.Message{ID: "retried"}, time.Hour)
	in.Process(inboxfixture.Message{ID: "retried"})
	in.Bury(inboxfixture.Message{ID: "once dead"})
	in.Process(inboxfixture.Message{ID: "once dead"})
	in.Accept(inboxfixture.Message{ID: "accepted"})
	exec(t, in, `UPDATE inbox_stored SET state = 'processed', finished_at = 1 WHERE message_id = 'accepted';
		UPDATE inbox_messages SET state = 'p'`)

	forgotten, err := forget(t, in)

	require.NoError(t, err)
	require.EqualValues(t, 4, forgotten)
	for _, table := range []string{"inbox_messages", "inbox_stored", "inbox_failures"} {
		require.Zero(t, count(t, in, table), table)
	}
}

func TestF9_OtherMessagesAreNotChanged(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "pending"})
	in.Postpone(inboxfixture.Message{ID: "retrying"}, time.Hour)
	in.Bury(inboxfixture.Message{ID: "dead"})
	insertProcessed(t, in, "shipping", 1)

	in.Accept(inboxfixture.Message{ID: "canceled"})
	_, err := in.Store.Cancel(t.Context(), inboxfixture.Consumer, "canceled")
	require.NoError(t, err)

	in.Process(inboxfixture.Message{ID: "erased"})
	_, err = in.Store.Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
	require.NoError(t, err)

	// An earlier release has recorded this erasure only in the original of an edit.
	in.Process(inboxfixture.Message{ID: "edited and erased"})
	exec(t, in, `INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at, erased_at)
		VALUES (?, '', 'edited and erased', x'', '{}', 'processed', 1, 1)`, inboxfixture.Consumer+rowformat.OriginalSuffix(1))

	inboxRows := count(t, in, "inbox_messages")
	storedRows := count(t, in, "inbox_stored")

	forgotten, err := forget(t, in)

	require.NoError(t, err)
	require.Zero(t, forgotten)
	require.Equal(t, inboxRows, count(t, in, "inbox_messages"))
	require.Equal(t, storedRows, count(t, in, "inbox_stored"))
}

func TestF9_ProgressIsReportedAfterEachChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		insertProcessed(t, in, inboxfixture.Consumer, chunkSize+1)
		var totals []int64

		forgotten, err := in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, func(n int64) { totals = append(totals, n) })

		require.NoError(t, err)
		require.EqualValues(t, chunkSize+1, forgotten)
		require.Equal(t, []int64{chunkSize, chunkSize + 1}, totals)
	})
}

func TestF9_ForgettingContinuesBehindAChunkOfUnfinishedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		insertProcessed(t, in, inboxfixture.Consumer, chunkSize)
		exec(t, in, `UPDATE inbox_messages SET state = 'a'`)
		in.Process(inboxfixture.Message{ID: "sorted last"})

		// A process without a heartbeat handles another message during the last chunk.
		forgotten, err := in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, func(n int64) {
			if n > 0 {
				in.Process(inboxfixture.Message{ID: "processed meanwhile"})
			}
		})

		require.EqualValues(t, 1, forgotten)
		require.ErrorIs(t, err, inboxstore.ErrConsumerRunning)
		require.ErrorContains(t, err, "processed a message in the meantime")
	})
}

func TestF9_MessageProcessedMeanwhileIsFoundInAnyChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		insertProcessed(t, in, inboxfixture.Consumer, chunkSize)
		exec(t, in, `UPDATE inbox_messages SET state = 'a'`)

		_, err := in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, func(int64) {
			in.Process(inboxfixture.Message{ID: "at the start of the first chunk"})
		})

		require.ErrorContains(t, err, "processed a message in the meantime")
	})
}

func TestF9_LockedRowFailsTheCall(t *testing.T) {
	in := inboxfixture.New(t)
	insertProcessed(t, in, inboxfixture.Consumer, 1)

	// SQLite has no row locks, so a trigger's error stands in for the timeout of one.
	exec(t, in, `CREATE TRIGGER lock BEFORE DELETE ON inbox_messages BEGIN SELECT RAISE(ABORT, 'locked'); END`)
	withTimeouts := dialect.SQLite
	withTimeouts.Classify = func(error) dialect.Class { return dialect.LockTimeout }
	store := inboxstore.New(uow.New(uow.SQL(in.DB.DB), withTimeouts))

	forgotten, err := store.ForgetProcessed(t.Context(), inboxfixture.Consumer, nil)

	require.ErrorIs(t, err, inbox.ErrInFlight)
	require.Zero(t, forgotten)
}

func TestF9_LeasedMessageFailsTheCallUntilItsLeaseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Process(inboxfixture.Message{ID: "processed"})
		exec(t, in, `INSERT INTO inbox_messages (consumer, message_id, state, receipt, lease_until) VALUES ('billing', 'leased', 'l', 'token', ?)`,
			time.Now().Add(time.Minute).UnixMicro())

		forgotten, err := forget(t, in)
		require.ErrorIs(t, err, inbox.ErrInFlight)
		require.EqualValues(t, 1, forgotten)

		time.Sleep(2 * time.Minute)
		_, err = forget(t, in)
		require.NoError(t, err)
	})
}

func TestF9_ForgettingDeletesTheRegistrationOfTheConsumer(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `INSERT INTO inbox_schema_consumers (consumer, topic, program, router_name, at_start, retention, seen_at)
		VALUES ('billing', '', '', '', 1, 1, 1), ('shipping', '', '', '', 1, 1, 1)`)

	_, err := forget(t, in)

	require.NoError(t, err)
	require.Zero(t, count(t, in, "inbox_schema_consumers WHERE consumer = 'billing'"))
	require.Equal(t, 1, count(t, in, "inbox_schema_consumers"))
}

func TestF9_InvalidCallIsRejected(t *testing.T) {
	in := inboxfixture.New(t)

	t.Run("the name of a dead hook", func(t *testing.T) {
		_, err := in.Store.ForgetProcessed(t.Context(), rowformat.DeadHookConsumer(inboxfixture.Consumer), nil)

		require.ErrorContains(t, err, "the records of dead hooks cannot be forgotten")
	})

	t.Run("a transaction", func(t *testing.T) {
		err := in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
			_, err := in.Store.ForgetProcessed(ctx, inboxfixture.Consumer, nil)
			return err
		})

		require.ErrorContains(t, err, "the context carries a transaction")
	})
}

func TestF9_RecordsOfAFormerNameAreReportedButKept(t *testing.T) {
	for name, test := range map[string]struct {
		consumer, other string
		renamed         []string // in this order
		otherIsNewer    bool     // the other name's record is newer than the renames
		reported        bool
	}{
		"a gained prefix":   {consumer: "a/b/c", other: "c", renamed: []string{"a/b/c"}, reported: true},
		"a lost prefix":     {consumer: "c", other: "a/c", renamed: []string{"a/c", "c"}, reported: true},
		"a newer record":    {consumer: "a/c", other: "c", renamed: []string{"a/c"}, otherIsNewer: true},
		"no rename":         {consumer: "a/c", other: "c"},
		"an unrelated name": {consumer: "a/c", other: "d", renamed: []string{"a/c"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := inboxfixture.New(t)
				for _, consumer := range test.renamed {
					require.NoError(t, inboxtest.RecordSwitch(t.Context(), in.DB.Work, consumer))
					time.Sleep(time.Second)
				}
				if test.otherIsNewer {
					time.Sleep(2 * time.Hour)
				}
				insertProcessed(t, in, test.other, 1)
				insertProcessed(t, in, test.consumer, 1)

				forgotten, err := in.Store.ForgetProcessed(t.Context(), test.consumer, nil)

				if test.reported {
					require.ErrorContains(t, err, "older messages of "+strconv.Quote(test.other))
				} else {
					require.NoError(t, err)
				}
				require.EqualValues(t, 1, forgotten)
				require.Equal(t, 1, count(t, in, "inbox_messages WHERE state = 'p'"))
			})
		})
	}
}
