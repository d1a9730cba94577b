package record_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestD6_RetryIsStoredWithLongTextsAndWithoutAPayload(t *testing.T) {
	f := newFixture(t)
	long := strings.Repeat("x", 2*record.MaxErrorLength)
	failed := delivery.Postponed{Key: order.Key(), Topic: long, Error: long}

	_, _, err := f.Protocol.Postpone(t.Context(), failed, inboxfixture.AnHour)

	require.NoError(t, err)
	require.Equal(t, []string{long[:inbox.MaxID] + "…"}, f.Column(`SELECT topic FROM inbox_stored`))
	require.Equal(t, []string{long[:record.MaxErrorLength] + "…"}, f.Column(`SELECT last_error FROM inbox_stored`))
}

func TestB11_DeliveryCanProtectTheRetryOfAnotherPayload(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	details := inboxtest.BrokerDetails()
	details.ProtectOtherPayload = true

	_, _, err := f.Protocol.Inbox.Postpone(t.Context(), conflict.Postponed(), inboxfixture.AnHour, details)

	require.ErrorIs(t, err, delivery.ErrSecondPayload)
}

func TestB14_OnlyAnUnleasedDeliveryOfAHookedHandlerSparesACompensatedMessage(t *testing.T) {
	for name, test := range map[string]struct {
		hookedConsumer, deliveredID, leaseToken string
		want                                    error
	}{
		"hooked":       {hookedConsumer: consumer, deliveredID: "a", want: ident.ErrCompensated},
		"leased":       {hookedConsumer: consumer, deliveredID: "a", leaseToken: "token"},
		"generated ID": {hookedConsumer: consumer, deliveredID: "other"},
		"not hooked":   {hookedConsumer: "shipping", deliveredID: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Compensate(order)
			d := &delivery.Delivery{Context: t.Context()}
			d.RecordEntry(delivery.Entry{ID: test.deliveredID})
			d.CheckHookRecords(test.hookedConsumer)
			details := inboxtest.BrokerDetails()
			details.Lease.Receipt = test.leaseToken

			_, _, err := f.Protocol.Inbox.Postpone(d, order.Postponed(), inboxfixture.AnHour, details)

			require.ErrorIs(t, err, test.want)
		})
	}
}

func TestF5_DeadRecordKnowsTheIDOfItsConflict(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	f.Erase(order.ID)
	dead, details := inboxfixture.Message{ID: ident.ReusedID(conflict.Key())}.Dead()
	details.ConflictsWith = order.ID

	require.ErrorIs(t, f.Protocol.Inbox.Bury(t.Context(), dead, details), delivery.ErrDuplicate)
}
