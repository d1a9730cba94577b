//go:build extended

package mysql_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// atOnce runs n operations concurrently, starting them together.
func atOnce(t *testing.T, n int, operation func(n int) error) {
	t.Helper()

	start := make(chan struct{})
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() {
			<-start
			assert.NoError(t, operation(i))
		})
	}

	close(start)
	running.Wait()
}

// D6: payloads are stored intact, even if the server buffers them in a temporary table.
func TestInboxD6_PayloadsArriveWhole(t *testing.T) {
	db, _, store := openInbox(t, "?sql_buffer_result=1")
	envelopes := make([]inboxstore.Envelope, 100)
	for i := range envelopes {
		envelopes[i] = accepted(fmt.Sprint(i))
	}
	_, err := store.AcceptOwn(t.Context(), envelopes...)
	require.NoError(t, err)
	require.Equal(t, len(envelopes), count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE payload = CONCAT('payload of ', message_id)`))
}

// A18: Purge deletes a row whose ID is not valid UTF-8, which another program might write.
func TestInboxA18_PurgeOfAForeignRow(t *testing.T) {
	db, _, store := openInbox(t, "")
	execute(t, db, `INSERT INTO inbox_messages (consumer, message_id, recorded_at) VALUES ('billing', 0x6dfc6c6c, 1), ('billing', 'good', 2)`,
		`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error, last_failed_at) VALUES ('billing', 0x6dfc6c6c, 't', 1, 'no', 1), ('billing', 'good', 't', 1, 'no', 2)`)
	for range 2 {
		_, err := store.Purge(t.Context(), inboxstore.Retention{Processed: time.Hour, Dead: time.Hour}, 1)
		require.NoError(t, err)
	}
	require.Zero(t, count(t, db, `SELECT (SELECT COUNT(*) FROM inbox_messages) + (SELECT COUNT(*) FROM inbox_failures)`))
}

// A15: when two workers receive a message whose lease has expired, exactly one takes it over. The other may have to
// retry its transaction.
func TestInboxA15_TakeOverByTwo(t *testing.T) {
	for name, same := range map[string]func(message, delivery int) inbox.Key{
		"by id": func(n, _ int) inbox.Key { return inbox.Key{Consumer: "billing", MessageID: fmt.Sprint("m", n)} },
		"by idempotency key": func(n, delivery int) inbox.Key {
			return inbox.Key{Consumer: "billing", MessageID: fmt.Sprint("m", n, "-", delivery), IdempotencyKey: fmt.Sprint("k", n)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			db, work, store := openInbox(t, "")
			const messages = 50
			execute(t, db, `INSERT INTO inbox_messages (consumer, message_id, idempotency_key, state, receipt, lease_until) SELECT 'billing', CONCAT('m', i), CONCAT('k', i), 'l', 'r', 1 FROM `+numbers(messages),
				`INSERT INTO inbox_messages (consumer, message_id, state, owner) SELECT 'billing', CONCAT(0x00, 0x00, 'k', i), 'k', CONCAT('m', i) FROM `+numbers(messages))

			for n := range messages {
				var taken atomic.Int32
				atOnce(t, 2, func(delivery int) error {
					return work.Do(t.Context(), func(ctx context.Context) error {
						outcome, _, err := inboxtest.Protocol(store).TakeLease(ctx, same(n+1, delivery), time.Minute)
						if outcome == inbox.Fresh && err == nil {
							taken.Add(1)
						}
						return err
					}, uow.Retry(10))
				})

				require.EqualValues(t, 1, taken.Load())
			}
		})
	}
}

// A6: TryBegin, TryBeginBatch and Accept lock a message's rows in the same order, so they cannot deadlock.
func TestInboxA6_PairsTakeTheRowsInOneOrder(t *testing.T) {
	_, work, store := openInbox(t, "")
	key := func(n int) inbox.Key {
		return inbox.Key{Consumer: "billing", MessageID: fmt.Sprint("m", n), IdempotencyKey: fmt.Sprint("k", n)}
	}
	ways := []func(ctx context.Context, n int) error{
		func(ctx context.Context, n int) error { _, err := store.TryBegin(ctx, key(n)); return err },
		func(ctx context.Context, n int) error {
			_, err := inboxtest.Protocol(store).TryBeginBatch(ctx, []inbox.Key{key(n)})
			return err
		},
		func(ctx context.Context, n int) error {
			e := accepted(key(n).MessageID)
			e.IdempotencyKey = key(n).IdempotencyKey
			_, err := store.Accept(ctx, e)
			return err
		},
	}

	for n := range 600 {
		atOnce(t, 2, func(i int) error {
			return work.Do(t.Context(), func(ctx context.Context) error { return ways[(n+i)%3](ctx, n) })
		})
	}
}
