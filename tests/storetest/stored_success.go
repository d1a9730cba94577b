package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file tests how the store retains the success of a leased handler whose completion has not committed.

// A payment is a broker's message whose dead hook counts its refunds.
type payment struct {
	*storedBench
	t       *testing.T
	store   *inboxstore.Store
	key     inbox.Key
	origin  rowformat.Origin
	refunds int
}

func newPayment(t *testing.T, b *storedBench, id string) *payment {
	return &payment{
		storedBench: b,
		t:           t,
		store:       b.StoredStore.(*inboxstore.Store),
		key:         inbox.Key{Consumer: consumer, MessageID: id, Tenant: "acme", IdempotencyKey: "order-17"},
		origin:      rowformat.Origin{Broker: true, KeyConfirmed: true},
	}
}

func (p *payment) succeed() {
	require.NoError(p.t, storeapi.InboxOf(p.store).StoreSuccess(p.t.Context(), p.key))
}

// succeedInEarlierRelease leaves the payment retrying, with the success in its failure count.
func (p *payment) succeedInEarlierRelease() {
	p.fail()
	p.update(p.t, "UPDATE inbox_failures SET had_success = true")
}

// fail leaves the payment retrying.
func (p *payment) fail() {
	failed := delivery.Postponed{Key: p.key, UUID: p.key.MessageID, Topic: "in", Payload: []byte("charge"), Error: "failed"}
	details := delivery.Details{Origin: p.origin, UUID: p.key.MessageID}

	_, _, err := storeapi.InboxOf(p.store).Postpone(p.t.Context(), failed, retryAfter(never), details)
	require.NoError(p.t, err)
}

func (p *payment) bury(details delivery.Details) error {
	details.Origin = p.origin
	details.UUID = p.key.MessageID

	dead := inbox.Dead{
		Consumer:       consumer,
		MessageID:      p.key.MessageID,
		Tenant:         p.key.Tenant,
		IdempotencyKey: p.key.IdempotencyKey,
		Topic:          "in",
		Payload:        []byte("charge"),
		Error:          "failed",
		Attempts:       1,
	}
	return storeapi.InboxOf(p.store).Bury(p.t.Context(), dead, details)
}

func (p *payment) buryWithHook() error {
	return p.bury(delivery.Details{Hook: func(context.Context, inbox.Dead) error {
		p.refunds++
		return nil
	}})
}

// dieAfterSuccess requires that the store rejects the hook, and then marks the payment as dead without it.
func (p *payment) dieAfterSuccess() {
	p.t.Helper()
	require.ErrorIs(p.t, p.buryWithHook(), delivery.ErrHadSuccess)
	require.NoError(p.t, p.bury(delivery.Details{}))
}

func (p *payment) replay() { require.Equal(p.t, 1, p.replayRow(p.deadRows(p.t)[0].Seq)) }

func (p *payment) replayRow(seq int64) int {
	changed, err := p.store.ReplayDead(p.t.Context(), seq)
	require.NoError(p.t, err)
	return changed.Changed
}

func (p *payment) discard() {
	_, err := p.store.DiscardDead(p.t.Context(), p.deadRows(p.t)[0].Seq)
	require.NoError(p.t, err)
}

func (p *payment) cancel() inbox.ChangeResult {
	result, err := p.store.Cancel(p.t.Context(), consumer, p.key.MessageID)
	require.NoError(p.t, err)
	return result
}

// purge lets everything expire that keep does not retain indefinitely.
func (p *payment) purge(keep inboxstore.Retention) {
	p.update(p.t, "UPDATE inbox_messages SET recorded_at = "+p.longAgo())
	p.update(p.t, "UPDATE inbox_stored SET finished_at = "+p.longAgo()+" WHERE state = 'dead'")

	_, err := p.Purge(p.t.Context(), keep, 10)
	require.NoError(p.t, err)
}

func successOutlastsDeathPurgeAndReplay(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.succeed()
	p.dieAfterSuccess()

	p.purge(inboxstore.Retention{Processed: time.Hour})
	p.replay()

	require.Equal(t, inbox.ChangeResult{State: inbox.StateAccepted, Succeeded: true}, p.cancel())
	p.dieAfterSuccess()
	require.Zero(t, p.refunds)
}

// The purge deletes the hook record of a row with a generated ID, and then inserts it again.
func successOfASeparateRowOutlastsThePurge(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.key.IdempotencyKey = ""
	p.succeed()

	p.key.MessageID = "a#0123456789ABCDEFGHIJKLMNOP"
	p.origin.GeneratedID = true
	p.origin.DeliveredID = "a"
	require.NoError(t, p.bury(delivery.Details{MessageID: "a"}))

	p.purge(inboxstore.Retention{Processed: time.Hour})

	require.ErrorIs(t, newPayment(t, b, "a").buryWithHook(), delivery.ErrHadSuccess)
}

func successCoversItsIdempotencyKey(t *testing.T, b *storedBench) {
	newPayment(t, b, "a").succeed()
	twin := newPayment(t, b, "twin")
	twin.fail()

	require.Equal(t, inbox.ChangeResult{State: inbox.StateWaiting, Succeeded: true}, twin.cancel())
	twin.dieAfterSuccess()
	require.Zero(t, twin.refunds)
}

func successMarksADeadDuplicate(t *testing.T, b *storedBench) {
	twin := newPayment(t, b, "twin")
	require.NoError(t, twin.bury(delivery.Details{}))

	newPayment(t, b, "a").succeed()

	require.True(t, b.deadRows(t)[0].Succeeded)
}

func successEndsWithItsDiscard(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.succeed()
	p.dieAfterSuccess()

	p.discard()

	require.NoError(t, p.buryWithHook())
	require.Equal(t, 1, p.refunds)
}

func successEndsWithThePurgeOfItsDeadLetter(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.succeed()
	p.dieAfterSuccess()

	p.purge(inboxstore.Retention{Dead: time.Hour})
	p.fail()

	require.True(t, p.cancel().InTime)
}

func discardKeepsTheHookThatPrecededASuccess(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	require.NoError(t, p.buryWithHook())
	p.replay()
	p.succeed()
	p.dieAfterSuccess()

	p.discard()

	require.NoError(t, p.buryWithHook())
	require.Equal(t, 1, p.refunds)
}

func successOfAProcessedMessageIsNotStored(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	b.requireHandled(t, inbox.Fresh, b.StoredStore, p.key)

	p.succeed()

	found, err := p.store.Find(t.Context(), inbox.Lookup{Consumer: rowformat.DeadHookConsumer(consumer), MessageID: "a"})
	require.NoError(t, err)
	require.Empty(t, found)
}

func successOfAnEarlierReleaseOutlastsItsDeath(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.succeedInEarlierRelease()
	require.True(t, p.cancel().Succeeded)

	p.dieAfterSuccess()
	p.replay()

	p.dieAfterSuccess()
	require.Zero(t, p.refunds)
}

func successOfAnEarlierReleaseOutlastsAGiveUp(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	p.succeedInEarlierRelease()

	require.Equal(t, 1, b.giveUp(t, b.waiting(t, inboxstore.DeadFilter{})[0].Seq))
	p.replay()

	p.dieAfterSuccess()
	require.Zero(t, p.refunds)
}

func buryReleasesTheLeaseOfItsDelivery(t *testing.T, b *storedBench) {
	p := newPayment(t, b, "a")
	var lease delivery.Lease
	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = storeapi.InboxOf(p.store).TakeLease(ctx, p.key, time.Hour, nil)
		return err
	}))

	require.ErrorIs(t, p.bury(delivery.Details{Lease: delivery.Lease{Receipt: "of another delivery"}}), inbox.ErrInFlight)
	require.NoError(t, p.bury(delivery.Details{Lease: lease}))

	require.Len(t, b.deadRows(t), 1)
}
