package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// forgetter is a store that can delete the inbox rows of one consumer's processed messages.
type forgetter interface {
	ForgetProcessed(ctx context.Context, consumer string, progress func(forgotten int64)) (int64, error)
}

func forgottenMessagesRunAgain(t *testing.T, b *inboxBench) {
	keyed := identity{id: "keyed", tenant: "acme", key: "order-1"}.inboxKey()
	own := []inbox.Key{keyed, keyFor("plain"), keyFor(`"quoted" \ é`), keyFor("revived")}
	others := []inbox.Key{{Consumer: "Consumer", MessageID: "plain"}, {Consumer: "consumer2", MessageID: "plain"}}

	b.bury(t, keyFor("dead"))
	b.bury(t, keyFor("revived"))
	require.Equal(t, 1, b.recordFailure(t, "plain"))
	for _, key := range append(own, others...) {
		b.requireOutcome(t, inbox.Fresh, key)
	}

	n, err := b.store.(forgetter).ForgetProcessed(t.Context(), "consumer", nil)
	require.NoError(t, err)
	require.EqualValues(t, len(own), n)

	dead, _ := b.listDead(t, inboxstore.DeadFilter{})
	require.Equal(t, []string{"dead"}, dead, "a processed message does not become dead again")

	require.Equal(t, 1, b.recordFailure(t, "plain"))
	b.forgetEffects(t)

	own[0].MessageID = "same key"
	for _, key := range own {
		b.requireOutcome(t, inbox.Fresh, key)
	}

	b.requireOutcome(t, inbox.Duplicate, keyed)

	for _, key := range others {
		b.requireOutcome(t, inbox.Duplicate, key)
		// forgetEffects has deleted it.
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			return b.effect(ctx, effectName(key))
		}))
	}
}
