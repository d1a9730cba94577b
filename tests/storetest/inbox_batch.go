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
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Batcher stages the rows of several messages at once.
type Batcher = middleware.BatchStore

// deliverBatch does what the middlewares do with several deliveries: the rows first, then an effect
// for each message that is fresh, then fn if there is one, all in one transaction.
func (b *inboxBench) deliverBatch(ctx context.Context, keys []inbox.Key, fn func(ctx context.Context) error) (outcomes []inbox.Outcome, err error) {
	err = b.work.Do(ctx, func(ctx context.Context) error {
		var err error
		if outcomes, err = b.store.(Batcher).TryBeginBatch(ctx, keys); err != nil {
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

func (b *inboxBench) requireBatch(t *testing.T, keys []inbox.Key, want ...inbox.Outcome) {
	t.Helper()
	got, err := b.deliverBatch(t.Context(), keys, nil)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func business(name, tenant, key string) inbox.Key {
	k := id(name)
	k.Tenant, k.IdempotencyKey = tenant, key
	return k
}

const (
	fresh     = inbox.Fresh
	duplicate = inbox.Duplicate
)

func batch(t *testing.T, b *inboxBench) {
	none, err := b.deliverBatch(t.Context(), nil, nil)
	require.NoError(t, err)
	require.Empty(t, none)
	b.requireBatch(t, []inbox.Key{id("c"), id("a"), id("c"), id("b")}, fresh, fresh, duplicate, fresh)
	b.requireOutcome(t, duplicate, id("a"))
	b.requireOutcome(t, fresh, id("d"))
	b.requireBatch(t, []inbox.Key{id("d"), id("e"), id("a"), id("e")}, duplicate, fresh, duplicate, duplicate)

	// The idempotency key is an identity too, within the batch and across; tenants are apart.
	b.requireBatch(t, []inbox.Key{business("1", "", "k"), business("2", "", "k"), business("3", "t", "k"), business("2", "", "")},
		fresh, duplicate, fresh, fresh)
	b.requireBatch(t, []inbox.Key{business("4", "", "k"), business("5", "", "l"), business("1", "", "m")}, duplicate, fresh, duplicate)

	// Another consumer takes them once more.
	other := id("a")
	other.Consumer = "other"
	b.requireBatch(t, []inbox.Key{other}, fresh)
}

func batchFails(t *testing.T, b *inboxBench) {
	_, err := b.deliverBatch(t.Context(), []inbox.Key{id("a"), business("b", "", "k")}, func(context.Context) error { return errPlanned })
	require.ErrorIs(t, err, errPlanned)
	b.requireFresh(t, id("a"))
	b.requireFresh(t, business("c", "", "k"))
}

// Text that means something to SQL or JSON is only text, and ids are compared byte by byte.
func batchText(t *testing.T, b *inboxBench) {
	keys := []inbox.Key{
		id(`'; DROP TABLE inbox_messages; --`), id(`"quoted\"`), id("\\u0061"), id("a"), id("A"), id("a "), id("<&>"), id("\u2028\x7f"), id("\ufffd"), id("%_"),
		business("key", `"`, `'`), id("null"), id("0"), id("00"), id("1e3"), id("1000"), id("true"),
	}
	all := make([]inbox.Outcome, len(keys))
	b.requireBatch(t, keys, all...)
	for i := range all {
		all[i] = duplicate
	}
	b.requireBatch(t, keys, all...)
	for _, key := range keys {
		b.requireOutcome(t, duplicate, key)
	}
}

func batchFaults(t *testing.T, b *inboxBench) {
	store, other := b.store.(Batcher), id("b")
	_, err := store.TryBeginBatch(t.Context(), []inbox.Key{id("a")})
	require.ErrorIs(t, err, uow.ErrNoTransaction)
	other.Consumer = "other"
	for says, keys := range map[string][]inbox.Key{
		"no ID":         {id("a"), id("")},
		"two consumers": {id("a"), other},
		"at most 1000":  slices.Repeat([]inbox.Key{id("a")}, 1001),
	} {
		_, err := b.deliverBatch(t.Context(), keys, nil)
		require.ErrorContains(t, err, says)
	}
}

// Batches over the same messages in any order, and single deliveries among them: each message has
// one effect, and no deadlock reaches the caller.
func batchesAtOnce(t *testing.T, b *inboxBench) {
	const workers, rounds, messages = 4, 10, 30
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for round := range rounds {
				var keys []inbox.Key
				for range 12 {
					n := round*3 + rand.IntN(messages)
					keys = append(keys, business(fmt.Sprint("m", n), "", fmt.Sprint("k", n/2)))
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

// A batch waits for a delivery that holds one of its rows, as a single message does.
func batchWaits(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, id("m"))
	second := ask(func() answer {
		outcomes, err := b.deliverBatch(t.Context(), []inbox.Key{id("a"), id("m"), id("z")}, nil)
		if err == nil && !slices.Equal(outcomes, []inbox.Outcome{fresh, duplicate, fresh}) {
			err = fmt.Errorf("outcomes %v", outcomes)
		}
		return answer{err: err}
	})
	requireBlocked(t, b.bench, 1, second)
	release <- nil
	require.NoError(t, receive(t, first).err)
	require.NoError(t, receive(t, second).err)
}
