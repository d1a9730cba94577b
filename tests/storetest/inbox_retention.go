package storetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// purger returns the store as a [Purger], or skips the test.
func (b *inboxBench) purger(t *testing.T) Purger {
	t.Helper()
	purger, ok := b.store.(Purger)
	if !ok {
		t.Skip("the store does not purge")
	}
	return purger
}

// requireOnePurged checks that a purge deletes exactly one row. It retries until the database clock
// has advanced. The limit counts attempts, so that a slow machine cannot exhaust it.
func requireOnePurged(t *testing.T, purger Purger, keep inboxstore.Retention) {
	t.Helper()

	var n int64
	for attempt := 0; n == 0 && attempt < 100; attempt++ {
		time.Sleep(time.Duration(attempt) * time.Millisecond)
		var err error
		n, err = purger.Purge(t.Context(), keep, purgeLimit)
		require.NoError(t, err)
	}

	require.EqualValues(t, 1, n, "rows purged with the retention %+v", keep)
}

func purgeDeletesInChunks(t *testing.T, b *inboxBench) {
	purger := b.purger(t)
	const (
		rows        = 5
		limit       = 2
		immediately = time.Microsecond
	)

	for i := range rows {
		key := keyFor(fmt.Sprint("m", i))
		key.IdempotencyKey = key.MessageID // the row still counts only once toward the limit
		b.requireOutcome(t, inbox.Fresh, key)
	}
	b.bury(t, keyFor("dead"))

	for _, keep := range []inboxstore.Retention{{}, {Processed: time.Hour, Dead: time.Hour}, {Dead: time.Hour}} {
		n, err := purger.Purge(t.Context(), keep, limit)
		require.NoError(t, err)
		require.Zero(t, n, "%+v", keep)
	}

	var chunks []int64
	total := int64(0)

	// The database clock may have millisecond resolution, so the newest row may not have expired
	// yet.
	testutil.EventuallyNoError(t, "the purge of every processed row", func() error {
		n, err := purger.Purge(t.Context(), inboxstore.Retention{Processed: immediately, Dead: time.Hour}, limit)
		require.NoError(t, err)
		require.LessOrEqual(t, n, int64(limit))
		if n > 0 {
			chunks = append(chunks, n)
		}
		total += n

		if total < rows {
			return fmt.Errorf("purged %d of %d rows", total, rows)
		}
		return nil
	}, patiently)
	require.Equal(t, int64(rows), total, "in chunks of %v", chunks)

	n, err := purger.Purge(t.Context(), inboxstore.Retention{Processed: immediately}, limit)
	require.NoError(t, err)
	require.Zero(t, n, "the dead row has a separate retention")

	b.forgetEffects(t)
	key := keyFor("m0")
	key.IdempotencyKey = "m0"
	b.requireOutcome(t, inbox.Fresh, key) // both its ID and its idempotency key were purged

	requireOnePurged(t, purger, inboxstore.Retention{Dead: immediately})
	b.requireOutcome(t, inbox.Duplicate, key)
}

// A dead message can still be listed and replayed after its failure count is purged.
func deadOutlivesFailureCount(t *testing.T, b *inboxBench) {
	purger := b.purger(t)
	b.bury(t, keyFor("dead"))
	b.recordFailure(t, "dead") // a redelivery has failed too

	n, err := purger.Purge(t.Context(), inboxstore.Retention{Processed: time.Hour, Failures: time.Microsecond}, purgeLimit)
	require.NoError(t, err)
	require.Zero(t, n, "a count does not expire before Processed has passed")

	requireOnePurged(t, purger, inboxstore.Retention{Failures: time.Microsecond})

	ids, seqs := b.listDead(t, inboxstore.DeadFilter{})
	require.Equal(t, []string{"dead"}, ids)

	replayed, err := b.deadLetters().ReplayDead(t.Context(), seqs...)
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, replayed)
}

// forgetEffects deletes the recorded effects. An inbox test calls it after purging inbox rows, so that
// requireInvariant does not report effects without a row.
func (b *bench) forgetEffects(t *testing.T) {
	t.Helper()
	b.do(t, `DELETE FROM storetest_effects`)
}

func purgeUnderWay(t *testing.T, b *inboxBench) {
	purger := b.purger(t)
	first, release := b.hold(t, keyFor("m"))

	n, err := purger.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, purgeLimit)
	require.NoError(t, err)
	require.Zero(t, n)

	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
}

func checkAcceptsMigratedTables(t *testing.T, b *inboxBench) {
	if checker, ok := b.store.(Checker); ok {
		require.NoError(t, checker.Check(t.Context()))
	}
}
