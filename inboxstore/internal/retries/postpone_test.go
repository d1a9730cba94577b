package retries_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// The states in which a subscriber can deliver order, and the rows that hold it.
var storedOrders = map[string]struct {
	store           func(fixture)
	pending, leased string
}{
	"accepted": {store: func(f fixture) { f.Accept(order) }, pending: "a accepted", leased: "a leased"},
	"retry":    {store: func(f fixture) { f.Postpone(order, time.Minute) }, pending: "retry a accepted", leased: "retry a leased"},
}

// postpone postpones m for an hour, and returns its number of attempts.
func (f fixture) postpone(ctx context.Context, m inboxfixture.Message, details delivery.Details) (attempts int, err error) {
	attempts, _, err = f.Protocol.Inbox.Postpone(ctx, m.Postponed(), inboxfixture.AnHour, details)
	return attempts, err
}

// estimatedKey has the details of a broker's message that has failed before the inbox stage.
var estimatedKey = delivery.Details{Broker: true, NoHook: true}

// copyOf returns the details of a broker's delivery that may be a copy of a stored retry.
func copyOf(m inboxfixture.Message) delivery.Details {
	details := inboxtest.BrokerDetails()
	details.BrokerMessage = new(m.Postponed())
	return details
}

func TestB6_B11_PostponeStoresTheWholeMessageUntilItsBackoffEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m := payment
		m.OrderingKey = "account"

		f.Postpone(m, time.Minute)
		f.Postpone(m, time.Hour)

		rows, err := f.Store.ListWaiting(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		require.Equal(t, 2, rows[0].Attempts)
		require.Equal(t, "failed", rows[0].LastError)
		require.Equal(t, []string{"orders payment acme k account"},
			f.Column(`SELECT concat_ws(' ', topic, payload, tenant_id, idempotency_key, ordering_key) FROM inbox_stored`))
		require.WithinDuration(t, time.Now().Add(time.Hour), f.Find(m.ID)[0].At, 0)
		require.Len(t, f.History(m), 2)
	})
}

func TestB6_PostponeWithoutBackoffOnlyCounts(t *testing.T) {
	f := newFixture(t)

	f.Postpone(order, 0)

	require.Empty(t, f.Stored())
	require.Equal(t, 1, f.FailureCount(order))
	require.Equal(t, []string{"failed"}, f.History(order))
}

func TestB6_UncountedPostponeLeavesNoHistory(t *testing.T) {
	f := newFixture(t)
	details := inboxtest.BrokerDetails()
	details.Uncounted = true

	_, err := f.postpone(t.Context(), order, details)

	require.NoError(t, err)
	require.Equal(t, []string{"retry a accepted"}, f.Stored())
	require.Empty(t, f.History(order))
}

func TestB4_OnlyTheCurrentLeasePostponesAStoredMessage(t *testing.T) {
	for name, test := range storedOrders {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				test.store(f)
				lost, _ := f.Deliver(order)
				current, claim := f.Deliver(order)
				before := f.FailureCount(order)

				_, err := f.postpone(lost, order, inboxtest.BrokerDetails())
				require.ErrorIs(t, err, inbox.ErrInFlight)
				require.Equal(t, []string{test.leased}, f.Stored())

				_, err = f.postpone(current, order, inboxtest.BrokerDetails())
				require.NoError(t, err)
				require.Equal(t, []string{test.pending}, f.Stored())
				require.Equal(t, before+1, f.Find(order.ID)[0].Attempts)
				require.WithinDuration(t, time.Now().Add(time.Hour), f.Find(order.ID)[0].At, 0)
				require.True(t, claim.IsFailureStored())
			})
		})
	}
}

func TestB12_FailedRetryGetsItsFinalKey(t *testing.T) {
	f := newFixture(t)
	f.Postpone(inboxfixture.Message{ID: payment.ID, Payload: payment.Payload}, time.Hour)
	ctx, _ := f.Deliver(payment)

	_, err := f.postpone(ctx, payment, inboxtest.BrokerDetails())

	require.NoError(t, err)
	require.Equal(t, []string{"acme k"}, f.Column(`SELECT concat_ws(' ', tenant_id, idempotency_key) FROM inbox_stored`))
}

func TestB6_MessageOfAnotherStoreIsPostponedThere(t *testing.T) {
	source, handlers := newFixture(t), newFixture(t)
	source.Accept(order)
	ctx, _ := source.Deliver(order)

	_, err := handlers.postpone(ctx, order, delivery.Details{})

	require.NoError(t, err)
	require.Equal(t, []string{"a accepted"}, source.Stored())
	require.Empty(t, handlers.Stored())
}

func TestA1_FailureUnderAProcessedIDIsCompared(t *testing.T) {
	for name, test := range map[string]struct {
		failed     inboxfixture.Message
		details    delivery.Details
		wantErr    error
		wantStored []string
	}{
		"duplicate":                          {failed: order, details: inboxtest.BrokerDetails()},
		"duplicate by another message's key": {failed: payment, details: inboxtest.BrokerDetails()},
		"conflict":                           {failed: conflict, details: inboxtest.BrokerDetails(), wantErr: delivery.ErrConflict},
		"conflict with an unused key": {
			failed:  inboxfixture.Message{ID: "a", IdempotencyKey: "unused"},
			details: inboxtest.BrokerDetails(), wantErr: delivery.ErrConflict,
		},
		"conflict without its final key": {failed: conflict, details: estimatedKey, wantStored: []string{"retry a accepted"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Process(order)
			f.Process(resent)

			_, err := f.postpone(t.Context(), test.failed, test.details)

			require.ErrorIs(t, err, test.wantErr)
			require.Equal(t, test.wantStored, f.Stored())
		})
	}
}

func TestB11_DifferentMessageDoesNotChangeTheRetryOfItsID(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	f.Postpone(order, time.Hour)
	details := inboxtest.BrokerDetails()
	details.ProtectOtherPayload = true

	for _, wait := range []time.Duration{0, time.Hour} {
		backoff := func(int) time.Duration { return wait }
		_, _, err := f.Protocol.Inbox.Postpone(t.Context(), conflict.Postponed(), backoff, details)
		require.ErrorIs(t, err, delivery.ErrSecondPayload)
	}

	details.Digest = conflict.Key().Digest
	require.Equal(t, 1, f.Fail(t.Context(), conflict, details), "known by its digest")

	details.Digest = 0
	details.BrokerMessage = new(conflict.Postponed())
	require.Equal(t, 1, f.Fail(t.Context(), conflict, details), "known by its content")

	require.Equal(t, 2, f.FailureCount(order))
	require.Equal(t, []string{"order"}, f.Column(`SELECT payload FROM inbox_stored`))
}

func TestB11_CorrectedMessageReplacesItsRow(t *testing.T) {
	for name, test := range map[string]struct {
		store   func(fixture)
		mustRun string
	}{
		"retry": {store: func(f fixture) { f.Postpone(payment, time.Hour) }, mustRun: "0"},
		"dead":  {store: func(f fixture) { f.Bury(payment) }, mustRun: "1"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.store(f)
			corrected := payment
			corrected.Payload = "corrected"

			f.Postpone(corrected, time.Hour)

			require.Equal(t, []string{"retry a accepted"}, f.Stored())
			require.Equal(t, []string{"corrected"}, f.Column(`SELECT payload FROM inbox_stored`))
			require.Equal(t, []string{test.mustRun}, f.Column(`SELECT must_run FROM inbox_stored`))
		})
	}
}

func TestB11_RedeliveryWithoutAKeyInheritsTheStoredOne(t *testing.T) {
	f := newFixture(t)
	f.Bury(payment)

	f.Postpone(inboxfixture.Message{ID: payment.ID, Payload: payment.Payload}, time.Hour)

	require.Equal(t, []string{"acme k"}, f.Column(`SELECT concat_ws(' ', tenant_id, idempotency_key) FROM inbox_stored`))
}

func TestB14_FailedDuplicateDoesNotReplaceACompensatedMessage(t *testing.T) {
	f := newFixture(t)
	f.Compensate(order)
	d := &delivery.Delivery{Context: t.Context()}
	d.RecordEntry(delivery.Entry{ID: order.ID})
	d.CheckHookRecords(consumer)

	_, err := f.postpone(d, order, inboxtest.BrokerDetails())

	require.ErrorIs(t, err, ident.ErrCompensated)
	require.Equal(t, []string{"a dead"}, f.Stored())
}

func TestB6_UnchangedCopyOfARetryIsNotCountedButRefreshesItsRow(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	details := copyOf(order)
	details.BrokerMessage.Metadata = map[string]string{"trace": "corrected"}
	details.FailedInHandler = true

	_, failErr := f.Protocol.Inbox.Fail(t.Context(), inboxfixture.FailureOf(order), details)
	_, postponeErr := f.postpone(t.Context(), order, details)

	require.ErrorIs(t, failErr, delivery.ErrAlreadyStored)
	require.ErrorIs(t, postponeErr, delivery.ErrAlreadyStored)
	require.Equal(t, 1, f.FailureCount(order))
	require.Contains(t, f.Column(`SELECT metadata FROM inbox_stored`)[0], "corrected")
	require.Equal(t, []string{"1"}, f.Column(`SELECT must_run FROM inbox_stored`))
}

func TestB6_CountInAdvanceSkipsStoredMessagesAndLeavesTheirRows(t *testing.T) {
	for name, test := range storedOrders {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.store(f)
			details := copyOf(order)
			details.BrokerMessage.Metadata = map[string]string{"trace": "corrected"}
			details.CountsInAdvance = true

			_, err := f.Protocol.Inbox.Fail(t.Context(), inboxfixture.FailureOf(order), details)

			require.ErrorIs(t, err, delivery.ErrAlreadyStored)
			require.NotContains(t, f.Column(`SELECT metadata FROM inbox_stored`)[0], "corrected")
		})
	}
}

func TestB6_FailureOfANewMessageIsCounted(t *testing.T) {
	f := newFixture(t)

	require.Equal(t, 1, f.Fail(t.Context(), order, copyOf(order)))
	require.Equal(t, 2, f.Fail(t.Context(), order, copyOf(order)))
	require.Len(t, f.History(order), 2)
}

func TestB11_ReadCopyReturnsTheRetryOfAnID(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)

	stored, err := f.Protocol.ReadCopy(t.Context(), conflict.Key())

	require.NoError(t, err)
	require.Equal(t, order.Key(), stored.Key)
}

func TestA11_InvalidKeyIsNeitherPostponedNorBuried(t *testing.T) {
	f := newFixture(t)
	invalid := inboxfixture.Message{ID: strings.Repeat("x", inbox.MaxID+1)}

	_, err := f.postpone(t.Context(), invalid, inboxtest.BrokerDetails())

	require.Error(t, err)
	require.Error(t, f.bury(t.Context(), invalid, nil))
	require.Empty(t, f.Stored())
}

func TestB6_RetryIsDeliveredWhenItIsDueWithoutAPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		messages := f.Subscribe(t.Context())

		f.Postpone(order, time.Second)

		testutil.Receive(t, "the retry", messages, testutil.Within(2*time.Second)).Ack()
	})
}

func TestB11_CopyIsNotAckedIfItsRowIsTakenDuringTheRefresh(t *testing.T) {
	for name, race := range map[string]string{
		"claimed": `UPDATE inbox_stored SET state = 'leased', lease_owner = 'other', lease_token = 'other', lease_until = 1`,
		"deleted": `DELETE FROM inbox_stored`,
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Postpone(order, time.Hour)
			f.Exec(`CREATE TRIGGER race AFTER UPDATE OF payload ON inbox_stored BEGIN ` + race + `; END`)

			_, err := f.postpone(t.Context(), order, copyOf(order))

			require.ErrorIs(t, err, delivery.ErrRowLeased)
		})
	}
}

func TestB11_FailedDeliveryDoesNotReplaceADifferentDeadMessage(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	require.NoError(t, f.bury(t.Context(), conflict, callers["from the application"]))

	f.Postpone(order, time.Hour)

	require.Equal(t, []string{"retry a accepted", "a dead"}, f.Stored())
}
