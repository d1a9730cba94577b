package inboxkey_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

var key = inbox.Key{Consumer: "consumer", MessageID: "m", Tenant: "acme", IdempotencyKey: "order-1"}

func TestKeyComesFromTheConfiguredFunctions(t *testing.T) {
	cfg := inboxkey.Config{
		Consumer:       stagetest.ConsumerNamed("consumer"),
		IdempotencyKey: func(*message.Message) (tenant, key string) { return "acme", "order-1" },
	}
	cfg.SetDefaults()

	got, err := inboxkey.RecordFinal(message.NewMessage("m", []byte("{}")), cfg)

	require.NoError(t, err)
	want := key
	want.Digest = got.Digest
	require.Equal(t, want, got)
}

func TestChangedIDIsAPermanentError(t *testing.T) {
	cfg := inboxkey.Config{Consumer: stagetest.ConsumerNamed("consumer")}
	cfg.SetDefaults()
	msg := message.NewMessage("m", []byte("{}"))
	ids := identity.Resolver{KeyFunctions: cfg.Functions()}
	ids.Enter(msg)
	msg.UUID = "changed"

	_, err := inboxkey.RecordFinal(msg, cfg)

	require.True(t, failure.IsPermanent(err), err)
}

func TestOnlyAnEmptyMessageOfUnknownOriginIsSpurious(t *testing.T) {
	fromProducer := message.NewMessage("", nil)
	delivery.New(fromProducer, delivery.Pipeline{KnownFromProducer: true})

	require.True(t, inboxkey.IsSpurious(message.NewMessage("", nil), inbox.Key{}))
	require.False(t, inboxkey.IsSpurious(message.NewMessage("", nil), key), "a MessageID function has found an ID")
	require.False(t, inboxkey.IsSpurious(message.NewMessage("", []byte("{}")), inbox.Key{}))
	require.False(t, inboxkey.IsSpurious(fromProducer, inbox.Key{}))
}

// report calls ReportDuplicate for a new delivery whose original is first.
func report(b *stagetest.Bench, first delivery.First) (*delivery.Delivery, error) {
	msg := message.NewMessage(key.MessageID, []byte("{}"))
	d := delivery.New(msg, delivery.Pipeline{})
	firsts := new(delivery.Firsts)
	firsts.Add(key, first)

	return d, inboxkey.ReportDuplicate(msg, telemetry.NewInbox(b.Config.MeterProvider), key, firsts, b.Config.Logger)
}

func TestDuplicateIsSkipped(t *testing.T) {
	for name, c := range map[string]struct {
		first  delivery.First
		logged []string
	}{
		"by its ID":              {first: delivery.First{MessageID: "m"}, logged: []string{"duplicate_skipped"}},
		"by its key":             {first: delivery.First{MessageID: "original"}, logged: []string{"duplicate_skipped", "original", "order-1"}},
		"of an accepted message": {first: delivery.First{Accepted: true}, logged: []string{"duplicate_of_accepted_skipped"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBench(t)

			d, err := report(b, c.first)

			require.NoError(t, err)
			outcome, _ := d.Outcome()
			require.Equal(t, delivery.Duplicate, outcome)
			require.Nil(t, d.Conflict())
			require.True(t, b.Log.Has("debug", c.logged...), b.Log)
			b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.skipped": 1})
		})
	}
}

func TestConflictHaltsItsDelivery(t *testing.T) {
	b := stagetest.NewBench(t)

	d, err := report(b, delivery.First{MessageID: "m", Conflict: true})

	require.True(t, failure.IsPermanent(err), err)
	require.Equal(t, delivery.IDReused, d.Halted().Reason)
	require.Equal(t, key, d.Halted().Key)
	require.Equal(t, &key, d.Conflict())
	require.False(t, d.SkippedAsCompensated())
}

func TestConflictWithACompensatedMessageSaysSo(t *testing.T) {
	d, err := report(stagetest.NewBench(t), delivery.First{MessageID: "m", Conflict: true, DeadSeq: 7})

	require.ErrorIs(t, err, identity.ErrReusedCompensatedID)
	require.True(t, d.SkippedAsCompensated())
}

func TestAcceptedConflictIsSkippedButRecorded(t *testing.T) {
	b := stagetest.NewBench(t)
	policy := &logline.Policy{Accepted: []string{identity.LogIDReused.Event}}
	b.Config.Logger = policy.Attach(b.Log)

	d, err := report(b, delivery.First{MessageID: "m", Conflict: true})

	require.NoError(t, err)
	require.Nil(t, d.Halted())
	require.Equal(t, &key, d.Conflict())
}

// renamingStore is a wrapper that changes the key, which the protocol's operations would not do.
type renamingStore struct{ *inboxstore.Store }

func (s renamingStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	key.MessageID += "-renamed"
	return s.Store.TryBegin(ctx, key)
}

func TestWrapperOfAStoreMustNotChangeTheKey(t *testing.T) {
	b := stagetest.NewBench(t)
	begin := func(store inboxkey.Store) error {
		return b.Work.Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxkey.TryBegin(ctx, store, &key)
			return err
		})
	}

	require.Error(t, begin(renamingStore{b.Store}))
	require.NoError(t, begin(b.Store))
}
