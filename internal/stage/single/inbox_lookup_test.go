package single_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A4: a message marked as redelivered is looked up before a transaction begins. Unmarked and unknown
// messages are passed on.
func TestA4_RedeliveryIsSkippedBeforeTheTransaction(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	marked := false
	passed := 0
	h := middleware.Seen(b.Store, b.Config, func(*message.Message) bool { return marked })(
		func(msg *message.Message) ([]*message.Message, error) {
			passed++
			return b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))(msg)
		})

	require.NoError(t, stagetest.Call(t, h, "m"))
	require.NoError(t, stagetest.Call(t, h, "m"))
	require.Equal(t, 2, passed, "not marked: the inbox decides")

	marked = true
	require.NoError(t, stagetest.Call(t, h, "m"))
	require.Equal(t, 2, passed, "skipped")

	require.NoError(t, stagetest.Call(t, h, "new"))
	require.ErrorIs(t, stagetest.Call(t, h, ""), inbox.ErrNoMessageID)
	require.Equal(t, 4, passed)
	b.RequireEffects(t, "m", "new")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 2, "watermill_inbox.skipped": 2})
	require.Equal(t, 2, b.Log.Count("debug", "skipped", "message_uuid=m"))
}

// failingSeer fails every lookup, with a result that must be ignored.
type failingSeer struct{ storeapi.Inbox }

func (failingSeer) Seen(context.Context, inbox.Key, *delivery.Firsts) (bool, error) {
	return true, stagetest.ErrPlanned
}

// A19: if the lookup fails, the message is passed to the next handler.
func TestA19_FailedLookDecidesNothing(t *testing.T) {
	plain := inboxstore.New(testdb.New(t).Work)
	store := inboxtest.WithProtocol(plain, failingSeer{storeapi.InboxOf(plain)})
	h := middleware.Seen(store, middleware.InboxConfig{}, alwaysRedelivered)(stagetest.Returning(stagetest.ErrPlanned))
	_, err := h(message.NewMessage("m", nil))

	require.ErrorIs(t, err, stagetest.ErrPlanned)
}

// anyOfStores is an application's store that queries several stores concurrently, as it might while it moves to
// another database.
type anyOfStores struct {
	middleware.InboxStore
	stores []middleware.InboxStore
}

func (a anyOfStores) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	outcomes := make([]inbox.Outcome, len(a.stores))
	errs := make([]error, len(a.stores))
	var all sync.WaitGroup
	for i, store := range a.stores {
		all.Go(func() { outcomes[i], errs[i] = store.TryBegin(ctx, key) })
	}

	all.Wait()
	return slices.Max(outcomes), errors.Join(errs...)
}

// recordingDuplicateStore reports every message as a duplicate, and records its original in the context.
type recordingDuplicateStore struct{ stagetest.NoOpStore }

func (recordingDuplicateStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	delivery.FirstsIn(ctx).Add(key, delivery.First{MessageID: "original"})
	return inbox.Duplicate, nil
}

// B8: several goroutines may query stores with the context of one delivery. A
// concurrent map write would crash the process despite Recover. The race detector finds it reliably.
func TestB8_StoreThatAsksSeveralStoresAtOnce(t *testing.T) {
	stores := slices.Repeat([]middleware.InboxStore{recordingDuplicateStore{}}, 8)
	handler := middleware.Inbox(anyOfStores{InboxStore: stores[0], stores: stores}, stagetest.FixedConsumer)(stagetest.WithoutOutput(stagetest.MustNotRun(t)))
	handler = middleware.UnitOfWork(fake.NewUnitOfWork(), middleware.UnitOfWorkConfig{})(handler)

	for range 2_000 {
		_, err := handler(message.NewMessage("m", nil))
		require.NoError(t, err)
	}
}

func alwaysRedelivered(*message.Message) bool { return true }

func TestMessageOfAFormerNameIsSkippedOnceItsLookupSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		lookups := 0
		failsOnce := func(_ context.Context, key inbox.Key, _ *delivery.Firsts) (bool, error) {
			lookups++
			if lookups == 1 {
				return false, stagetest.ErrPlanned
			}
			return key.MessageID == "old", nil
		}
		inner := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
		handler := single.SeenFormerly(failsOnce, inboxkey.Config(b.Config), nil)(inner)

		require.NoError(t, stagetest.Call(t, handler, "old"))
		require.NoError(t, stagetest.Call(t, handler, "new"))

		b.RequireEffects(t, "new")
		require.Equal(t, 1, b.Log.Count("error", "former_consumer_lookup_failed"), b.Log)
	})
}
