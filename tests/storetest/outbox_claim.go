package storetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func claimTakesTheOldestDueFirst(t *testing.T, b *outboxBench) {
	hourAgo := time.Now().Add(-time.Hour).Truncate(time.Microsecond)

	old := envelope("old")
	old.OccurredAt = hourAgo
	older := envelope("older")
	older.OccurredAt = hourAgo.Add(-time.Hour)
	later := envelope("later")
	later.DueAt = time.Now().Add(time.Hour)
	future := envelope("from a clock ahead")
	future.OccurredAt = time.Now().Add(time.Hour)
	b.add(t, envelope("new"), later, old, older, future)

	first := b.claimUpTo(t, 2)
	assert.Equal(t, []string{"older", "old"}, ids(first))
	assert.Equal(t, []string{"new", "from a clock ahead"}, ids(b.claimUpTo(t, 10)))
	assert.Empty(t, b.claimUpTo(t, 10))

	assert.Equal(t, 1, first[0].Attempt)
	assert.Equal(t, hourAgo.Add(-time.Hour).UTC(), first[0].Envelope.OccurredAt.UTC())
	assert.WithinDuration(t, time.Now().Add(time.Minute), first[0].Until, 30*time.Second)
}

func delayedRowComesWhenItIsDue(t *testing.T, b *outboxBench) {
	e := envelope("delayed")
	k := keyed("delayed with key", "k")
	e.DueAt = time.Now().Add(200 * time.Millisecond)
	k.DueAt = e.DueAt
	b.add(t, e, k, keyed("behind", "k"))

	var got []string
	testutil.EventuallyEqual(t, "the claims of the delayed rows", 3, func() int {
		claimed := b.claimUpTo(t, 10)
		if time.Now().Before(e.DueAt) {
			assert.Empty(t, claimed)
		}
		got = append(got, ids(claimed)...)
		return len(got)
	}, patiently)
}

func expiredLeaseIsTakenOverWithAFreshReceipt(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"), keyed("b", "k"), keyed("c", "k"))

	short := claimRequest(10)
	short.Lease = 50 * time.Millisecond
	first, err := b.Claim(t.Context(), short)
	require.NoError(t, err)
	require.Len(t, first, 3)

	time.Sleep(short.Lease) // the leases expire one by one, and a claim of b alone would block c
	var second []outboxstore.Claimed
	testutil.EventuallyEqual(t, "the takeover of the expired leases", 3, func() int {
		second = append(second, b.claimUpTo(t, 10)...)
		return len(second)
	}, patiently)

	assert.ElementsMatch(t, []string{"a", "b", "c"}, ids(second))
	assert.Equal(t, 2, second[0].Attempt)
	assert.NotEqual(t, first[0].Lease.Receipt, second[0].Lease.Receipt)

	n, err := b.Complete(t.Context(), leases(first), retainRows)
	require.ErrorIs(t, err, outboxstore.ErrLeaseLost)
	assert.Zero(t, n, "the stale holder changes nothing")
}

func manyClaimersNeverShareARow(t *testing.T, b *outboxBench) {
	n := 600
	claimers := 6
	if b.SingleWriter {
		// use less load: only one writer runs at a time, and the lock is not fair
		n = 150
		claimers = 2
	}

	var batch []outboxstore.Envelope
	for i := range n {
		e := envelope(fmt.Sprint(i))
		if i%3 == 0 {
			e.OrderingKey = fmt.Sprint("key ", i%20)
		}
		batch = append(batch, e)
	}
	b.add(t, batch...)

	var mu sync.Mutex
	seen := map[string]int{}
	var wg sync.WaitGroup
	for c := range claimers {
		store := []OutboxStore{b.OutboxStore, b.second}[c%2]
		wg.Go(func() {
			for {
				mu.Lock()
				done := len(seen) == n
				mu.Unlock()

				if done || t.Failed() {
					return
				}

				claimed, err := store.Claim(t.Context(), claimRequest(10))
				if !assert.NoError(t, err) {
					return
				}

				mu.Lock()
				for _, c := range claimed {
					seen[c.Envelope.Message.UUID]++
				}
				mu.Unlock()

				_, err = store.Complete(t.Context(), leases(claimed), retainRows)
				assert.NoError(t, err)

				if len(claimed) == 0 || b.SingleWriter {
					time.Sleep(5 * time.Millisecond) // let other claimers finish their rows or get the write lock
				}
			}
		})
	}
	wg.Wait()

	for id, times := range seen {
		require.Equal(t, 1, times, id)
	}
}

func onlyTheOldestUnfinishedRowOpensItsKey(t *testing.T, b *outboxBench) {
	b.add(t, keyed("a1", "a"), keyed("b1", "b"), keyed("a2", "a"), keyed("a3", "a"), keyed("b2", "b"), envelope("free"))

	perKey := claimRequest(10)
	perKey.PerKey = 2
	first, err := b.Claim(t.Context(), perKey)
	require.NoError(t, err)
	require.Equal(t, []string{"a1", "b1", "a2", "b2", "free"}, ids(first))
	require.Empty(t, b.claimUpTo(t, 10), "a3 waits for a1 and a2")

	leaseOf := map[string]outboxstore.Lease{}
	for _, c := range first {
		leaseOf[c.Envelope.Message.UUID] = c.Lease
	}

	// a2 is released while a1 is still leased.
	_, err = b.Release(t.Context(), []outboxstore.Release{{Lease: leaseOf["a2"]}})
	require.NoError(t, err)
	require.Empty(t, b.claimUpTo(t, 10))

	// a1 is rejected and will be retried in an hour, which blocks its ordering key.
	_, err = queuetest.Of(b).Reject(t.Context(), []storage.Rejection{{Lease: leaseOf["a1"], Delay: time.Hour, Allowed: 5}})
	require.NoError(t, err)
	require.Empty(t, b.claimUpTo(t, 10))

	_, err = b.Complete(t.Context(), []outboxstore.Lease{leaseOf["b1"], leaseOf["b2"], leaseOf["free"]}, retainRows)
	require.NoError(t, err)
	require.Empty(t, b.claimUpTo(t, 10))
}

func aGapEndsALane(t *testing.T, b *outboxBench) {
	b.requireClaimStopsAtAGap(t, b.OutboxStore, "outbox_messages", func(e outboxstore.Envelope) { b.add(t, e) })
}

// requireClaimStopsAtAGap checks that a claim does not pass a leased or locked row in the middle of an
// ordering key.
func (b *bench) requireClaimStopsAtAGap(
	t *testing.T,
	queue outboxstore.Source,
	table string,
	add func(outboxstore.Envelope),
) {
	claim := func(limit int) []outboxstore.Claimed {
		claimed, err := queue.Claim(t.Context(), claimRequest(limit))
		require.NoError(t, err)
		return claimed
	}

	release := func(c outboxstore.Claimed) {
		_, err := queue.Release(t.Context(), []outboxstore.Release{{Lease: c.Lease}})
		require.NoError(t, err)
	}

	for _, id := range []string{"1", "2", "3"} {
		add(keyed(id, "k"))
	}

	first := claim(2)
	require.Equal(t, []string{"1", "2"}, ids(first))

	release(first[0])
	add(envelope("x"))
	add(envelope("y"))

	second := claim(3)
	require.Equal(t, []string{"1", "x", "y"}, ids(second),
		"2 is leased, so 3 waits and does not count toward the limit")

	if b.SingleWriter {
		return
	}

	release(second[0])
	release(first[1])

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		lockRow := fmt.Sprintf("SELECT seq FROM %s WHERE seq = %d FOR UPDATE",
			b.work.Dialect().Rewrite(table), first[1].Lease.Seq)
		_, err := query[int64](ctx, b.work, lockRow)
		assert.Equal(t, []string{"1"}, ids(claim(10)), "2 is locked, so 3 waits")
		return err
	}))
}

func deadRowLetsItsKeyGoOn(t *testing.T, b *outboxBench) {
	b.add(t, keyed("1", "k"), keyed("2", "k"))

	out := b.claimUpTo(t, 1)
	_, err := queuetest.Of(b).Reject(t.Context(), []storage.Rejection{{Lease: out[0].Lease, Error: "no", Allowed: 1}})
	require.NoError(t, err)

	assert.Equal(t, []string{"2"}, ids(b.claimUpTo(t, 10)))
}

func batchHoldsManyKeysInTurn(t *testing.T, b *outboxBench) {
	keys := 2500 // more keys than one claim statement scans
	if b.SingleWriter {
		keys = 200 // SQLite's claim statement has no practical key limit
	}

	var batch []outboxstore.Envelope
	for i := range keys {
		e := keyed(fmt.Sprintf("waits %d", i), fmt.Sprintf("k%05d", i))
		e.DueAt = time.Now().Add(time.Hour)
		batch = append(batch, e)
	}

	b.add(t, append(batch, keyed("due", "z"))...)
	assert.Equal(t, []string{"due"}, ids(b.claimUpTo(t, 10)), "the first claim finds a key behind many scheduled keys")

	b.add(t, keyed("first", "a"))
	assert.Equal(t, []string{"first"}, ids(b.claimUpTo(t, 10)))
}

func keysTakeTurnsOneByOne(t *testing.T, b *outboxBench) {
	var batch []outboxstore.Envelope
	for i := range 12 {
		batch = append(batch, keyed(fmt.Sprint(i), string(rune('a'+i%3))))
	}

	b.add(t, batch...)

	keys := map[string]bool{}
	for range 6 {
		claimed := b.claimUpTo(t, 1)
		require.Len(t, claimed, 1)
		keys[claimed[0].Envelope.OrderingKey] = true
		_, err := b.Complete(t.Context(), leases(claimed), retainRows)
		require.NoError(t, err)
	}

	assert.Len(t, keys, 3, "a busy key stops the others")
}

// Another process may commit the row with the lowest sequence number and the earliest due time
// last, without waking this forwarder. The forwarder must still find the row, so it cannot rely on
// a cursor.
func rowThatIsCommittedLateIsPublished(t *testing.T, b *outboxBench) {
	p := &broker{}
	start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{Poll: 50 * time.Millisecond}))

	late := envelope("late")
	late.DueAt = time.Now().Add(-time.Hour)

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := b.second.Append(ctx, late)
		b.add(t, envelope("early"))
		p.awaitPublished(t, "early") // the open transaction does not delay it
		return err
	}))

	p.awaitPublished(t, "late")
}
