package storetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// deliveryResult is the result of a delivery that ran in another goroutine.
type deliveryResult struct {
	outcome inbox.Outcome
	err     error
}

// start delivers a message in a new goroutine.
func (b *inboxBench) start(t *testing.T, key inbox.Key) <-chan deliveryResult {
	return inBackground(func() deliveryResult {
		outcome, err := b.deliver(t.Context(), key, nil)
		return deliveryResult{outcome: outcome, err: err}
	})
}

// hold delivers a message in a new goroutine and returns when the handler is running. The handler
// blocks until an error or nil is sent on release, and then returns that value.
func (b *inboxBench) hold(t *testing.T, key inbox.Key) (first <-chan deliveryResult, release chan<- error) {
	t.Helper()

	working := make(chan struct{})
	result := make(chan error, 1)
	t.Cleanup(func() {
		select {
		case result <- errPlanned: // unblock the goroutine if the test failed before releasing it
		default:
		}
	})

	first = inBackground(func() deliveryResult {
		outcome, err := b.deliver(t.Context(), key, func(context.Context) error {
			close(working)
			return <-result
		})
		return deliveryResult{outcome: outcome, err: err}
	})

	testutil.Receive(t, "the handler's start", working, patiently)
	return first, result
}

func secondSkips(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))
	second := b.start(t, keyFor("m"))
	requireBlocked(t, b.bench, second)

	release <- nil
	require.Equal(t, deliveryResult{outcome: inbox.Fresh}, testutil.Receive(t, "the first delivery", first, patiently))
	require.Equal(t, deliveryResult{outcome: inbox.Duplicate},
		testutil.Receive(t, "the second delivery", second, patiently))

	b.requireEffects(t, effectName(keyFor("m")))
}

func secondRuns(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))
	second := b.start(t, keyFor("m"))
	requireBlocked(t, b.bench, second)

	release <- errPlanned
	require.ErrorIs(t, testutil.Receive(t, "the first delivery", first, patiently).err, errPlanned)
	require.Equal(t, deliveryResult{outcome: inbox.Fresh},
		testutil.Receive(t, "the second delivery", second, patiently))

	b.requireEffects(t, effectName(keyFor("m")))
}

// Two deliveries wait for a third, which rolls back. One of the two runs the handler, the other is
// skipped, and neither returns a deadlock error.
func twoWait(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))
	second := b.start(t, keyFor("m"))
	third := b.start(t, keyFor("m"))
	requireBlocked(t, b.bench, second, third)

	release <- errPlanned
	require.ErrorIs(t, testutil.Receive(t, "the first delivery", first, patiently).err, errPlanned)

	results := []deliveryResult{
		testutil.Receive(t, "the second delivery", second, patiently),
		testutil.Receive(t, "the third delivery", third, patiently),
	}
	require.ElementsMatch(t, []deliveryResult{{outcome: inbox.Fresh}, {outcome: inbox.Duplicate}}, results)
}

// Two messages with the same idempotency key block each other, like two deliveries of one message.
func businessKeyRaces(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, identity{id: "1", key: "k"}.inboxKey())

	second := b.start(t, identity{id: "2", key: "k"}.inboxKey())
	requireBlocked(t, b.bench, second)

	release <- nil
	require.Equal(t, deliveryResult{outcome: inbox.Fresh}, testutil.Receive(t, "the first delivery", first, patiently))
	require.Equal(t, deliveryResult{outcome: inbox.Duplicate},
		testutil.Receive(t, "the second delivery", second, patiently))
}

func manyAtOnce(t *testing.T, b *inboxBench) {
	const messages, copies = 10, 4

	var fresh sync.Map
	var all sync.WaitGroup
	for copy := range copies {
		for i := range messages {
			all.Go(func() {
				key := keyFor(fmt.Sprint("m", i))
				key.IdempotencyKey = fmt.Sprint("k", i)
				outcome, err := b.deliver(t.Context(), key, nil)
				assert.NoError(t, err)
				if outcome == inbox.Fresh {
					_, twice := fresh.LoadOrStore(i, copy)
					assert.False(t, twice, "message %d ran twice: double=1", i)
				}
			})
		}
	}
	all.Wait()

	got := len(b.effects(t))
	require.Equal(t, messages, got, "lost=%d", messages-got)
}

func othersDoNotWait(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))

	b.requireOutcome(t, inbox.Fresh, inbox.Key{Consumer: "other", MessageID: "m"})
	b.requireOutcome(t, inbox.Fresh, keyFor("another"))

	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
}

func inFlight(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))

	// These deliveries time out while the first one is still running.
	for range 2 {
		second := b.start(t, keyFor("m"))
		result := testutil.Receive(t, "the second delivery", second, patiently)
		require.Equal(t, deliveryResult{outcome: inbox.InFlight, err: inbox.ErrInFlight}, result)
	}

	release <- nil
	require.Equal(t, deliveryResult{outcome: inbox.Fresh}, testutil.Receive(t, "the first delivery", first, patiently))
	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
}

// The lock wait and its timeout also apply when both deliveries find an existing dead row.
func inFlightDead(t *testing.T, b *inboxBench) {
	b.bury(t, keyFor("m"))
	first, release := b.hold(t, keyFor("m"))

	second := b.start(t, keyFor("m"))
	result := testutil.Receive(t, "the second delivery", second, patiently)
	require.Equal(t, deliveryResult{outcome: inbox.InFlight, err: inbox.ErrInFlight}, result)

	release <- nil
	require.Equal(t, deliveryResult{outcome: inbox.Fresh}, testutil.Receive(t, "the first delivery", first, patiently))
	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
}

// A lock wait timeout must leave a joined transaction usable. Implementing it with context
// cancellation would close the connection and abort the owner's transaction.
func inFlightJoined(t *testing.T, b *inboxBench) {
	_, release := b.hold(t, keyFor("m"))
	owners := keyFor("of the owner")

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		if b.LockTimeout {
			require.NoError(t, b.exec(ctx, `SET LOCAL lock_timeout = '1234ms'`))
		}

		_, err := b.store.TryBegin(ctx, owners)
		require.NoError(t, err)

		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)

		err = b.work.Join(uow.Detach(ctx), conn.Native(), func(ctx context.Context) error {
			outcome, err := b.store.TryBegin(ctx, keyFor("m"))
			require.NoError(t, err)
			require.Equal(t, inbox.InFlight, outcome)
			return inbox.ErrInFlight
		})
		require.ErrorIs(t, err, inbox.ErrInFlight)

		if b.LockTimeout {
			b.requireLockTimeout(t, ctx, "1234ms")
		}

		return b.effect(ctx, effectName(owners))
	}))

	release <- errPlanned
	b.requireEffects(t, effectName(owners))
}

func (b *inboxBench) requireLockTimeout(t *testing.T, ctx context.Context, want string) {
	t.Helper()
	got, err := query[string](ctx, b.work, `SELECT current_setting('lock_timeout')`)
	require.NoError(t, err)
	require.Equal(t, []string{want}, got)
}

func lockTimeoutUntouched(t *testing.T, b *inboxBench) {
	for _, kind := range []struct {
		key  inbox.Key
		bury bool
		want inbox.Outcome
	}{
		{key: keyFor("m"), want: inbox.Fresh},
		{key: keyFor("m"), want: inbox.Duplicate},
		{key: keyFor("dead"), bury: true, want: inbox.Fresh},
	} {
		if kind.bury {
			b.bury(t, kind.key)
		}

		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, b.exec(ctx, `SET LOCAL lock_timeout = '1234ms'`))
			outcome, err := b.store.TryBegin(ctx, kind.key)
			require.NoError(t, err)
			require.Equal(t, kind.want, outcome)
			b.requireLockTimeout(t, ctx, "1234ms")

			if outcome == inbox.Duplicate {
				return nil
			}

			return b.effect(ctx, effectName(kind.key))
		}))
	}

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		b.requireLockTimeout(t, ctx, "0") // the setting does not leak into the next transaction
		return nil
	}))
}

func uniqueViolation(t *testing.T, b *inboxBench) {
	b.do(t, `INSERT INTO storetest_unique (name) VALUES ('taken')`)
	insert := func(ctx context.Context) error {
		return b.exec(ctx, `INSERT INTO storetest_unique (name) VALUES ('taken')`)
	}

	t.Run("the handler returns it", func(t *testing.T) {
		outcome, err := b.deliver(t.Context(), keyFor("m"), insert)
		require.Equal(t, inbox.Fresh, outcome)
		require.Error(t, err, "a duplicate would be acked, and the handler's work lost")
		require.Equal(t, dialect.Other, b.work.Class(err), "a retry cannot fix it: %v", err)
		b.requireFresh(t, keyFor("m"))
	})

	t.Run("the handler recovers with a savepoint", func(t *testing.T) {
		outcome, err := b.deliver(t.Context(), keyFor("m"), func(ctx context.Context) error {
			if b.work.Do(ctx, insert) == nil {
				return errors.New("the name was taken")
			}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
	})
}

// Another delivery commits the inbox row after this transaction's first read. At Read Committed,
// the outcome is Duplicate. At higher isolation levels the transaction cannot see the row, so it
// gets a retryable error, and the retry finds the duplicate.
func behindSnapshot(t *testing.T, b *inboxBench) {
	try := func(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
		_, err := query[string](ctx, b.work, `SELECT name FROM storetest_effects`) // takes the snapshot
		require.NoError(t, err)

		if outcome, err := b.deliver(uow.Detach(ctx), key, nil); err != nil {
			return outcome, err
		}
		return b.store.TryBegin(ctx, key)
	}

	check := func(outcome inbox.Outcome, err error) {
		t.Helper()
		if b.usesSnapshots() {
			require.Equal(t, dialect.Retryable, b.work.Class(err), "%v", err)
			return
		}
		require.NoError(t, err)
		require.Equal(t, inbox.Duplicate, outcome)
	}

	runs := 0
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		runs++
		outcome, err := try(ctx, keyFor("own"))
		if runs == 1 {
			check(outcome, err)
			return err
		}
		require.Equal(t, inbox.Duplicate, outcome)
		return err
	}, uow.Retry(5)))

	require.Equal(t, b.usesSnapshots(), runs > 1, "runs: %d", runs)

	// A joined transaction cannot be retried here, so the error is returned to its owner.
	var outcome inbox.Outcome
	err := b.work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)
		return b.work.Join(uow.Detach(ctx), conn.Native(), func(ctx context.Context) (err error) {
			outcome, err = try(ctx, keyFor("joined"))
			return err
		})
	})
	check(outcome, err)
}
