package inboxstore

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestDeadHookDoesNotInheritStoreOptions(t *testing.T) {
	store := NewMemory(uow.NewMemory())
	var attempts int
	failAndBuryRefund := func(ctx context.Context, _ inbox.Dead) (err error) {
		for range 2 {
			attempts, err = store.Fail(ctx, inbox.Failure{Consumer: "billing", MessageID: "refund"})
			if err != nil {
				return err
			}
		}
		return store.Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: "refund"})
	}
	details := delivery.Details{UUID: "order", Grace: time.Hour, Hook: failAndBuryRefund}
	ctx := delivery.WithStoreOptions(t.Context(), details)

	require.NoError(t, store.Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: "order"}))

	refund, err := store.retries.readCopy(t.Context(), inbox.Key{Consumer: "billing", MessageID: "refund"})
	require.NoError(t, err)
	require.Equal(t, "refund", refund.Message.UUID)
	require.Equal(t, 2, attempts, "the order's grace period does not apply to the refund")
}

// A wrapper can call Bury with the context that it received for another method.
func TestBuryIgnoresOptionsOfOtherMethods(t *testing.T) {
	for id, ctx := range map[string]context.Context{
		"find":  delivery.WithStoreOptions(t.Context(), delivery.FindOptions{FailureCountOnly: true}),
		"batch": delivery.WithStoreOptions(t.Context(), delivery.BeginOptions{}),
	} {
		store := NewMemory(uow.NewMemory())
		require.NoError(t, store.Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: id}))

		dead, err := store.retries.readCopy(t.Context(), inbox.Key{Consumer: "billing", MessageID: id})
		require.NoError(t, err)
		require.Equal(t, id, dead.Message.UUID)
	}
}

func TestOtherIDsOfAHookApplyOnlyToTheirRow(t *testing.T) {
	store := NewMemory(uow.NewMemory())
	var hooks []string
	hook := func(_ context.Context, dead inbox.Dead) error {
		hooks = append(hooks, dead.MessageID)
		return nil
	}

	for _, c := range []struct{ passed, stored string }{
		{passed: "1#a", stored: "1#a"},
		{passed: "1#b", stored: "1#b"},
		{passed: "1#a", stored: "eu/1#a"},
		{passed: "1#a", stored: "us/1#a"},
	} {
		details := delivery.Details{Hook: hook, MessageID: "1", FormerID: c.passed, RowID: c.passed}
		ctx := delivery.WithStoreOptions(t.Context(), details)
		require.NoError(t, store.Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: c.stored}))
	}

	require.Equal(t, []string{"1#a", "eu/1#a", "us/1#a"}, hooks)
}
