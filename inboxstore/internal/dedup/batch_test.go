package dedup_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// beginBatch deduplicates keys in a transaction that commits.
func (f fixture) beginBatch(ctx context.Context, opts delivery.BeginOptions, keys ...inbox.Key) (outcomes []inbox.Outcome, err error) {
	err = f.DB.Work.Do(ctx, func(ctx context.Context) (err error) {
		outcomes, err = f.Protocol.Inbox.TryBeginBatch(ctx, keys, opts)
		return err
	})
	return outcomes, err
}

func TestA1_A2_RepeatInBatchHasTheResultOfALaterDelivery(t *testing.T) {
	keyed := func(id, key string) inboxfixture.Message { return inboxfixture.Message{ID: id, IdempotencyKey: key} }

	for name, test := range map[string]struct {
		processed, leased inboxfixture.Message // before the batch, unless empty
		earlier, repeat   inboxfixture.Message
		want              inbox.Outcome
		first             delivery.First
	}{
		"copy of a new message": {earlier: order, repeat: order, want: inbox.Duplicate, first: delivery.First{MessageID: "a"}},
		"key of a new message":  {earlier: payment, repeat: resent, want: inbox.Duplicate, first: delivery.First{MessageID: "a"}},
		"ID of a new message": {
			earlier: order, repeat: conflict,
			want: inbox.Duplicate, first: delivery.First{MessageID: "a", Conflict: true},
		},
		"key of another tenant":    {earlier: payment, repeat: keyed("b", "k"), want: inbox.Fresh},
		"key that equals an ID":    {earlier: order, repeat: keyed("b", "a"), want: inbox.Fresh},
		"copy of a leased message": {leased: order, earlier: order, repeat: order, want: inbox.InFlight},
		"copy of a conflict": {
			processed: order, earlier: conflict, repeat: conflict,
			want: inbox.Duplicate, first: delivery.First{MessageID: "a", Conflict: true},
		},
		"other content with the key of a conflict": {
			processed: order,
			earlier:   inboxfixture.Message{ID: "a", Payload: "refund", IdempotencyKey: "k"},
			repeat:    inboxfixture.Message{ID: "a", Payload: order.Payload, IdempotencyKey: "k"},
			want:      inbox.Duplicate, first: delivery.First{MessageID: "a"},
		},
		"key of a duplicate": {
			processed: keyed("a", "k"), earlier: keyed("b", "k"), repeat: keyed("c", "k"),
			want: inbox.Duplicate, first: delivery.First{MessageID: "a"},
		},
		"key of a conflict":       {processed: order, earlier: payment, repeat: resent, want: inbox.InFlight},
		"ID of a skipped message": {processed: keyed("a", "k"), earlier: keyed("b", "k"), repeat: keyed("b", ""), want: inbox.InFlight},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			if test.processed.ID != "" {
				f.Process(test.processed)
			}
			if test.leased.ID != "" {
				f.Lease(test.leased)
			}

			firsts := new(delivery.Firsts)
			outcomes, err := f.beginBatch(t.Context(), delivery.BeginOptions{Firsts: firsts}, test.earlier.Key(), test.repeat.Key())

			require.NoError(t, err)
			require.Equal(t, test.want, outcomes[1])
			require.Equal(t, test.first, firsts.Of(test.repeat.Key()))
		})
	}
}

func TestB4_MixedBatchReturnsItsOutcomesInOrder(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	_, lost := f.Deliver(order)
	_, current := f.Deliver(order)

	retry := inboxfixture.Message{ID: "retry"}
	f.Postpone(retry, time.Hour)
	_, stale := f.Deliver(retry)
	f.Deliver(retry)

	processed := inboxfixture.Message{ID: "processed"}
	f.Process(processed)

	opts := delivery.BeginOptions{Claims: map[string]inbox.Claim{retry.ID: stale}}
	outcomes, err := f.beginBatch(t.Context(), opts,
		inboxfixture.Message{ID: "z"}.Key(), lost.Stored.Key, processed.Key(), current.Stored.Key, retry.Key())

	require.NoError(t, err)
	require.Equal(t, []inbox.Outcome{inbox.Fresh, inbox.InFlight, inbox.Duplicate, inbox.Fresh, inbox.InFlight}, outcomes)
	require.Equal(t, []string{"a", "processed", "z"}, f.InboxRows(consumer))
}

func TestB3_BatchInsertsByIDAndThenByTenantAndKey(t *testing.T) {
	f := newFixture(t)

	_, err := f.beginBatch(t.Context(), delivery.BeginOptions{},
		inboxfixture.Message{ID: "a", Tenant: "t2", IdempotencyKey: "k1"}.Key(),
		inboxfixture.Message{ID: "b", Tenant: "t1", IdempotencyKey: "k3"}.Key(),
		inboxfixture.Message{ID: "c", Tenant: "t1", IdempotencyKey: "k2"}.Key(),
		inboxfixture.Message{ID: "z"}.Key(),
		inboxfixture.Message{ID: "y"}.Key(),
	)

	require.NoError(t, err)
	require.Equal(t, []string{"y", "z", "c", "b", "a"}, f.Column(`SELECT message_id FROM inbox_messages ORDER BY rowid`))
}

func TestA11_InvalidBatchIsRejected(t *testing.T) {
	full := slices.Repeat([]inbox.Key{order.Key()}, dedup.MaxBatch)

	require.NoError(t, dedup.ValidateBatch(full))
	require.ErrorContains(t, dedup.ValidateBatch(append(full, order.Key())), "at most")
	require.ErrorContains(t, dedup.ValidateBatch([]inbox.Key{order.Key(), {Consumer: "other", MessageID: "b"}}), "two consumers")
	require.Error(t, dedup.ValidateBatch([]inbox.Key{{Consumer: consumer}}))
}

func TestA21_SharedTransactionIsRejectedWhereNoCommitCanBeBlocked(t *testing.T) {
	f := newFixture(t)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, _, err := f.Protocol.TryBeginShared(ctx, []inbox.Key{order.Key()})
		require.ErrorIs(t, err, errors.ErrUnsupported)
		return nil
	}))

	require.Empty(t, f.InboxRows(consumer))
}

func TestA4_EachDuplicateOfABatchGetsItsOwnOriginal(t *testing.T) {
	f := newFixture(t)
	compensated := inboxfixture.Message{ID: "compensated"}
	f.Process(order)
	f.Accept(resent)
	f.Compensate(compensated)
	keys := []inbox.Key{inboxfixture.Message{ID: "new"}.Key(), order.Key(), resent.Key(), compensated.Key()}

	firsts := new(delivery.Firsts)
	outcomes, err := f.beginBatch(withDeadHook(t.Context()), delivery.BeginOptions{Firsts: firsts}, keys...)

	require.NoError(t, err)
	require.Equal(t, []inbox.Outcome{inbox.Fresh, inbox.Duplicate, inbox.Duplicate, inbox.Duplicate}, outcomes)
	require.Equal(t, delivery.First{MessageID: "a"}, firsts.Of(order.Key()))
	require.Equal(t, delivery.First{MessageID: "b", Accepted: true}, firsts.Of(resent.Key()))
	require.Equal(t, delivery.First{MessageID: "compensated", DeadSeq: f.Seqs()[1]}, firsts.Of(compensated.Key()))
}
