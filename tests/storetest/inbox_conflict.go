package storetest

import (
	"context"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
)

// These digests are extreme, so that a driver or statement that rounds them makes two of them equal.
const (
	placedDigest  = math.MaxInt64
	paidDigest    = math.MaxInt64 - 1
	shippedDigest = math.MinInt64
)

// knownIDStory lists deliveries in their order, each with the store's verdict.
var knownIDStory = []struct {
	key  inbox.Key
	want string
}{
	{key: inbox.Key{MessageID: "1", Digest: placedDigest}, want: "fresh"},
	{key: inbox.Key{MessageID: "1", Digest: paidDigest}, want: "conflict"},
	{key: inbox.Key{MessageID: "1", Digest: placedDigest}, want: "duplicate"},
	{key: inbox.Key{MessageID: "1", Digest: paidDigest}, want: "conflict"},
	{key: inbox.Key{MessageID: "1", Digest: placedDigest, Tenant: "shop", IdempotencyKey: "added"}, want: "duplicate"},

	{key: inbox.Key{MessageID: "2", Digest: shippedDigest, Tenant: "shop", IdempotencyKey: "a"}, want: "fresh"},
	{key: inbox.Key{MessageID: "2", Digest: paidDigest, Tenant: "shop", IdempotencyKey: "a"}, want: "duplicate"},
	{key: inbox.Key{MessageID: "2", Digest: shippedDigest, Tenant: "shop", IdempotencyKey: "b"}, want: "conflict"},
	{key: inbox.Key{MessageID: "2", Digest: shippedDigest, Tenant: "store", IdempotencyKey: "a"}, want: "conflict"},
	{key: inbox.Key{MessageID: "2", Digest: shippedDigest}, want: "duplicate"},

	// The key decides, although the ID belongs to yet another message.
	{key: inbox.Key{MessageID: "1", Digest: shippedDigest, Tenant: "shop", IdempotencyKey: "a"}, want: "duplicate"},

	// An earlier release has stored no digest.
	{key: inbox.Key{MessageID: "3"}, want: "fresh"},
	{key: inbox.Key{MessageID: "3", Digest: paidDigest}, want: "duplicate"},
}

func verdictOf(outcome inbox.Outcome, first delivery.First) string {
	if outcome == inbox.Duplicate && first.Conflict {
		return "conflict"
	}
	return outcome.String()
}

// beginAndJudge commits one delivery, and returns the store's verdict.
func (b *inboxBench) beginAndJudge(t *testing.T, key inbox.Key) (verdict string) {
	t.Helper()

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		ctx, firsts := delivery.WithFirsts(ctx)
		outcome, err := b.store.TryBegin(ctx, key)
		if err != nil {
			return err
		}

		verdict = verdictOf(outcome, firsts.Of(key))
		if outcome == inbox.Fresh {
			return b.effect(ctx, effectName(key))
		}
		return nil
	}))

	return verdict
}

// beginBatchAndJudge commits the deliveries as one batch, and returns the store's verdicts.
func (b *inboxBench) beginBatchAndJudge(t *testing.T, keys ...inbox.Key) (verdicts []string) {
	t.Helper()
	protocol, _ := dedupapi.Find(b.store)

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		firsts := new(delivery.Firsts)
		outcomes, err := protocol.TryBeginBatch(ctx, keys, delivery.BeginOptions{Firsts: firsts})
		if err != nil {
			return err
		}

		for i, outcome := range outcomes {
			verdicts = append(verdicts, verdictOf(outcome, firsts.Of(keys[i])))
			if outcome != inbox.Fresh {
				continue
			}
			if err := b.effect(ctx, effectName(keys[i])); err != nil {
				return err
			}
		}
		return nil
	}))

	return verdicts
}

func knownIDIsADuplicateOrAConflict(t *testing.T, b *inboxBench) {
	protocol, _ := dedupapi.Find(b.store)

	story := func(consumer string) (keys []inbox.Key, want []string) {
		for _, step := range knownIDStory {
			step.key.Consumer = consumer
			keys = append(keys, step.key)
			want = append(want, step.want)
		}
		return keys, want
	}

	t.Run("single deliveries", func(t *testing.T) {
		keys, want := story("single")
		for i, key := range keys {
			firsts := new(delivery.Firsts)
			seen, err := protocol.Seen(t.Context(), key, firsts)
			require.NoError(t, err)
			if seen { // some drivers cannot read outside a transaction
				require.Equal(t, want[i], verdictOf(inbox.Duplicate, firsts.Of(key)), "lookup %d", i)
			}

			require.Equal(t, want[i], b.beginAndJudge(t, key), "delivery %d", i)
		}
	})

	t.Run("batches of one", func(t *testing.T) {
		keys, want := story("small")
		for i, key := range keys {
			require.Equal(t, want[i:i+1], b.beginBatchAndJudge(t, key), "delivery %d", i)
		}
	})

	t.Run("one batch", func(t *testing.T) {
		keys, want := story("large")
		require.Equal(t, want, b.beginBatchAndJudge(t, keys...))
	})

	t.Run("a conflict does not take its key from a later message", func(t *testing.T) {
		first := inbox.Key{Consumer: "keyed", MessageID: "1", Digest: placedDigest}
		conflicting := inbox.Key{Consumer: "keyed", MessageID: "1", Digest: paidDigest, IdempotencyKey: "paid"}
		later := inbox.Key{Consumer: "keyed", MessageID: "2", Digest: paidDigest, IdempotencyKey: "paid"}
		require.Equal(t, "fresh", b.beginAndJudge(t, first))

		require.Equal(t, []string{"conflict", "in flight"}, b.beginBatchAndJudge(t, conflicting, later))
		require.Equal(t, "fresh", b.beginAndJudge(t, later))
	})

	t.Run("another message's row is no commit", func(t *testing.T) {
		require.Equal(t, "fresh", b.beginAndJudge(t, inbox.Key{Consumer: "abandoned", MessageID: "1", Digest: placedDigest}))

		unprocessed, err := b.store.Abandon(t.Context(), inbox.Key{Consumer: "abandoned", MessageID: "1", Digest: paidDigest})
		require.NoError(t, err)
		require.True(t, unprocessed)
	})
}
