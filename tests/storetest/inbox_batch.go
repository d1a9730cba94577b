package storetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Batcher is a store that can write the inbox rows of several messages in one call.
type Batcher = middleware.BatchStore

// deliverBatch simulates the middleware for several deliveries. In one transaction, it writes the
// inbox rows, records an effect for each new message, and calls fn if it is not nil.
func (b *inboxBench) deliverBatch(
	ctx context.Context,
	keys []inbox.Key,
	fn func(ctx context.Context) error,
) (outcomes []inbox.Outcome, err error) {
	err = b.work.Do(ctx, func(ctx context.Context) error {
		var err error
		outcomes, err = b.store.(Batcher).TryBeginBatch(ctx, keys)
		if err != nil {
			return err
		}

		for i, outcome := range outcomes {
			if outcome == inbox.Fresh {
				if err := b.effect(ctx, encode(keys[i])); err != nil {
					return err
				}
			}
		}

		if fn != nil {
			return fn(ctx)
		}

		return nil
	}, uow.Retry(retries))
	return outcomes, err
}

// requireBatch delivers a batch and checks the outcome of each message.
func (b *inboxBench) requireBatch(t *testing.T, keys []inbox.Key, want ...inbox.Outcome) {
	t.Helper()
	got, err := b.deliverBatch(t.Context(), keys, nil)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// identity holds the parts of a key that differ between the messages of one consumer.
type identity struct{ id, tenant, key string }

// inboxKey returns the key, with the same consumer as [id].
func (i identity) inboxKey() inbox.Key {
	return inbox.Key{Consumer: "consumer", MessageID: i.id, Tenant: i.tenant, IdempotencyKey: i.key}
}

const (
	fresh     = inbox.Fresh
	duplicate = inbox.Duplicate
)

func batch(t *testing.T, b *inboxBench) {
	t.Run("empty batch", func(t *testing.T) {
		none, err := b.deliverBatch(t.Context(), nil, nil)
		require.NoError(t, err)
		require.Empty(t, none)
	})

	t.Run("message IDs", func(t *testing.T) {
		b.requireBatch(t, []inbox.Key{id("c"), id("a"), id("c"), id("b")}, fresh, fresh, duplicate, fresh)
		b.requireOutcome(t, duplicate, id("a"))
		b.requireOutcome(t, fresh, id("d"))
		b.requireBatch(t, []inbox.Key{id("d"), id("e"), id("a"), id("e")}, duplicate, fresh, duplicate, duplicate)
	})

	t.Run("idempotency keys", func(t *testing.T) {
		// Idempotency keys deduplicate both within one call and across calls, separately for each
		// tenant.
		b.requireBatch(t, []inbox.Key{
			identity{id: "1", key: "k"}.inboxKey(),
			identity{id: "2", key: "k"}.inboxKey(),
			identity{id: "3", tenant: "t", key: "k"}.inboxKey(),
			identity{id: "2"}.inboxKey(),
		},
			fresh, duplicate, fresh, fresh)
		b.requireBatch(t, []inbox.Key{
			identity{id: "4", key: "k"}.inboxKey(),
			identity{id: "5", key: "l"}.inboxKey(),
			identity{id: "1", key: "m"}.inboxKey(),
		}, duplicate, fresh, duplicate)
	})

	t.Run("another consumer", func(t *testing.T) {
		other := id("a")
		other.Consumer = "other"
		b.requireBatch(t, []inbox.Key{other}, fresh)
	})
}

func batchFails(t *testing.T, b *inboxBench) {
	_, err := b.deliverBatch(t.Context(), []inbox.Key{id("a"), identity{id: "b", key: "k"}.inboxKey()}, failingHandler)

	require.ErrorIs(t, err, errPlanned)

	b.requireFresh(t, id("a"))
	b.requireFresh(t, identity{id: "c", key: "k"}.inboxKey())
}

// Characters that are special in SQL or JSON are treated as data, and IDs are compared byte by
// byte.
func batchText(t *testing.T, b *inboxBench) {
	keys := []inbox.Key{
		id(`'; DROP TABLE inbox_messages; --`),
		id(`"quoted\"`),
		id("\\u0061"),
		id("a"),
		id("A"),
		id("a "),
		id("<&>"),
		id("\u2028\x7f"),
		id("\ufffd"),
		id("%_"),
		identity{id: "key", tenant: `"`, key: `'`}.inboxKey(),
		id("null"),
		id("0"),
		id("00"),
		id("1e3"),
		id("1000"),
		id("true"),
	}

	b.requireBatch(t, keys, slices.Repeat([]inbox.Outcome{fresh}, len(keys))...)

	b.requireBatch(t, keys, slices.Repeat([]inbox.Outcome{duplicate}, len(keys))...)

	for _, key := range keys {
		b.requireOutcome(t, duplicate, key)
	}
}

func batchFaults(t *testing.T, b *inboxBench) {
	_, err := b.store.(Batcher).TryBeginBatch(t.Context(), []inbox.Key{id("a")})
	require.ErrorIs(t, err, uow.ErrNoTransaction)

	other := inbox.Key{Consumer: "other", MessageID: "b"}
	for wantError, keys := range map[string][]inbox.Key{
		"no ID":         {id("a"), id("")},
		"two consumers": {id("a"), other},
		"at most 1000":  slices.Repeat([]inbox.Key{id("a")}, 1001),
	} {
		_, err := b.deliverBatch(t.Context(), keys, nil)
		require.ErrorContains(t, err, wantError)
	}
}

// Concurrent batches and single deliveries contain the same messages in random order. Each
// idempotency key must have exactly one effect, and no deadlock error may reach the caller.
func batchesAtOnce(t *testing.T, b *inboxBench) {
	const (
		workers   = 4
		rounds    = 10
		batchSize = 12
		messages  = 30
	)

	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for round := range rounds {
				var keys []inbox.Key
				for range batchSize {
					n := round*3 + rand.IntN(messages)
					message := identity{id: fmt.Sprint("m", n), key: fmt.Sprint("k", n/2)}
					keys = append(keys, message.inboxKey())
				}

				_, err := b.deliverBatch(t.Context(), keys, nil)
				assert.NoError(t, err)
				_, err = b.deliver(t.Context(), keys[0], nil)
				assert.NoError(t, err)
			}
		})
	}
	all.Wait()

	effects := map[int]int{}
	for name, times := range b.effects(t) {
		var n int
		_, err := fmt.Sscanf(decode(name).MessageID, "m%d", &n)
		require.NoError(t, err)
		effects[n/2] += times
	}

	for key, times := range effects {
		require.Equal(t, 1, times, "effects of idempotency key %d: double=%d", key, times-1)
	}
}

// Like TryBegin, TryBeginBatch waits for a concurrent delivery that has locked one of its rows.
func batchWaits(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, id("m"))

	second := ask(func() answer {
		outcomes, err := b.deliverBatch(t.Context(), []inbox.Key{id("a"), id("m"), id("z")}, nil)
		if err == nil && !slices.Equal(outcomes, []inbox.Outcome{fresh, duplicate, fresh}) {
			err = fmt.Errorf("outcomes %v", outcomes)
		}
		return answer{err: err}
	})

	requireBlocked(t, b.bench, second)

	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
	require.NoError(t, testutil.Receive(t, "the second delivery", second, patiently).err)
}
