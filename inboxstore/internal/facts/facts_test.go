package facts_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

func TestB8_FindReadsTheColumnsOfARow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		now := time.Now().UTC()

		f.Postpone(payment, time.Minute)
		require.Equal(t, []inbox.Finding{{
			State: inbox.StateWaiting, Consumer: consumer, Topic: inboxfixture.Topic, MessageID: "a", Tenant: "acme", IdempotencyKey: "k",
			Seq: f.Seqs()[0], At: now.Add(time.Minute), Now: now, Attempts: 1, LastError: "failed",
		}}, f.Find(payment.ID))

		f.Lease(payment)
		require.Equal(t, now.Add(time.Hour), f.Find(payment.ID)[0].Until)

		time.Sleep(2 * time.Hour)
		f.Bury(payment)
		require.Equal(t, time.Now().UTC(), f.Find(payment.ID)[0].At)
	})
}

func TestB8_RowWithoutADigestIsDisplacedOnlyByOtherContent(t *testing.T) {
	for processed, want := range map[inboxfixture.Message][]inbox.State{
		order:    {inbox.StateHandled},
		conflict: {inbox.StateHandled, inbox.StateDead},
	} {
		f := newFixture(t)
		f.Bury(order)
		f.Exec(`UPDATE inbox_stored SET digest = NULL`)

		f.Process(processed)

		require.Equal(t, want, f.States(order.ID))
	}
}

func TestB8_FindListsTheReusedRowsOfItsIDAndConsumer(t *testing.T) {
	f := newFixture(t)
	current := ident.ReusedID(conflict.Key())
	former := ident.FormerReusedID(inbox.Key{MessageID: "a"}, []byte(conflict.Payload))
	for id, owner := range map[string]string{
		current:                     consumer,
		former:                      consumer,
		ident.ReusedID(order.Key()): "shipping",
		ident.FormerReusedID(inbox.Key{MessageID: "b"}, []byte(conflict.Payload)): consumer, // only its UUID is "a"
	} {
		dead := inbox.Dead{Consumer: owner, MessageID: id, Payload: []byte(conflict.Payload)}
		require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, delivery.Details{UUID: "a"}))
	}

	var ids []string
	for _, finding := range f.Find("a") {
		ids = append(ids, finding.MessageID)
	}

	require.ElementsMatch(t, []string{current, former}, ids)

	ofAllConsumers, err := f.Store.Find(t.Context(), inbox.Lookup{MessageID: "a"})
	require.NoError(t, err)
	require.Len(t, ofAllConsumers, 3)
}

func TestF3_CancelIsTooLateForAMessageOfTheFormerName(t *testing.T) {
	f := newFixture(t)
	f.Process(order)
	f.Rename("shop/billing")
	f.Postpone(order, time.Hour)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		result, err := f.Store.Cancel(ctx, consumer, order.ID)
		require.False(t, result.InTime)
		return err
	}))
}

func TestF5_ErasureOfATenantReadsEachOfItsMessages(t *testing.T) {
	f := newFixture(t)
	f.Accept(payment)
	f.Accept(inboxfixture.Message{ID: "b", Tenant: payment.Tenant})
	f.Accept(inboxfixture.Message{ID: "c", Tenant: "other"})

	_, err := f.Store.Erase(t.Context(), inbox.Erasure{Tenant: payment.Tenant})

	require.NoError(t, err)
	require.Equal(t, []string{"a canceled", "b canceled", "c accepted"}, f.Stored())
}
