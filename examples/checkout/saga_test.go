package main

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestPaymentConfirmsOrderAndCancelsTimeout(t *testing.T) {
	f := newFixture(t)
	f.place("1", cardGood)

	require.NoError(t, f.Advance(2*paymentTimeout))
	f.expect("1", confirmed, chargedOnce, 1)
	require.Empty(t, f.Published(topicTimeout))
}

func TestDeclineReleasesStock(t *testing.T) {
	f := newFixture(t)
	f.place("1", cardDeclined)

	require.NoError(t, f.Advance(2*paymentTimeout))
	f.expect("1", declined, payment{status: statusDeclined}, 0)
	require.Empty(t, f.Published(topicTimeout))
}

func TestUnsafeOrderIDIsRejected(t *testing.T) {
	f := newFixture(t)
	for _, id := range []string{
		"1 ",  // HTTP trims the header, so this order would share the payment of order "1"
		"1\n", // not a valid header, so the order could be neither charged nor reversed
		strings.Repeat("1", inbox.MaxID-len(topicTimeout+"/")), // too long only for the reversal's ID
	} {
		o := order{ID: id, Customer: "customer-1", Item: "lamp", Card: cardGood, Cents: price}
		assert.ErrorContains(t, f.shop.place(t.Context(), o), "order ID", "%q", id)
	}

	require.Zero(t, f.reserved())
}

func TestRejectedOrderLeavesNothingBehind(t *testing.T) {
	f := newFixture(t)
	_, err := f.DB.Exec(`UPDATE stock SET available = 0`)
	require.NoError(t, err)

	o := order{ID: "1", Customer: "customer-1", Item: "lamp", Card: cardGood}
	require.ErrorContains(t, f.shop.place(t.Context(), o), "positive amount")
	o.Cents = price
	require.ErrorIs(t, f.shop.place(t.Context(), o), errSoldOut)

	var orders int
	require.NoError(t, f.DB.QueryRow(`SELECT count(*) FROM orders`).Scan(&orders))
	require.Zero(t, orders)
	require.Empty(t, f.Published(topicCharge))
}

func TestPausedChargesContinueOrTimeOut(t *testing.T) {
	f := newFixture(t)
	f.pause("charge")
	f.place("old", cardGood)
	require.NoError(t, f.Advance(paymentTimeout-time.Minute))
	f.place("new", cardGood)
	f.expect("old", pending, payment{}, 2)

	require.NoError(t, f.Advance(2*time.Minute))
	f.expect("old", canceled, voided, 1)
	require.Empty(t, f.Dead())

	f.resume("charge")
	require.NoError(t, f.Advance(0))
	f.expect("old", canceled, voided, 1)
	f.expect("new", confirmed, chargedOnce, 1)
	require.Equal(t, requestsPerCharge, f.net.charges)
}

func TestChargeAfterTimeoutIsRefunded(t *testing.T) {
	f := newFixture(t)
	f.pause("reverse")
	f.placeWithDelayedCharge("1")
	require.NoError(t, f.Advance(paymentTimeout))
	f.expect("1", reversing, payment{}, 0)

	f.net.flush()
	require.NoError(t, f.Deliver(topicChargeResult, encode(topicChargeResult, payload{Order: "1", Status: statusCharged})))
	f.expect("1", reversing, chargedOnce, 0) // the lamp may already belong to another order

	f.resume("reverse")
	require.NoError(t, f.Advance(0))
	f.expect("1", refunded, refundedOnce, 0)
}

func TestTimeoutThatWasNotCanceledInTimeIsIgnored(t *testing.T) {
	f := newFixture(t)
	f.pause("charge")
	f.pause("timeout")
	f.place("1", cardGood)

	require.NoError(t, f.Advance(paymentTimeout))
	require.Len(t, f.Published(topicTimeout), 1)

	f.resume("charge")
	require.NoError(t, f.Advance(0))
	f.resume("timeout")
	require.NoError(t, f.Advance(0))
	f.expect("1", confirmed, chargedOnce, 1)
}

func TestRetryAfterLostResponseChargesOnce(t *testing.T) {
	f := newFixture(t)
	f.net.fault = loseResponse
	f.place("1", cardGood)
	require.ErrorIs(t, f.Advance(0), errNetwork)
	f.expect("1", pending, chargedOnce, 1)

	f.net.fault = healthy
	require.NoError(t, f.Advance(backoff[0]))
	f.expect("1", confirmed, chargedOnce, 1)
}

func TestProviderOutageEndsWithoutACharge(t *testing.T) {
	for name, test := range map[string]struct {
		fault fault
		want  state
		paid  payment
	}{
		"requests are lost":                  {loseRequest, canceled, voided},
		"responses are lost":                 {loseResponse, refunded, refundedOnce},
		"requests arrive after the reversal": {delayRequest, canceled, voided},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.net.fault = test.fault
			f.place("1", cardGood)

			// The dead hook releases the stock before the timeout. The reversal outlasts the outage.
			require.ErrorIs(t, f.Advance(paymentTimeout/2), errNetwork)
			require.Equal(t, reversing, f.state("1"))
			require.Zero(t, f.reserved())
			require.Len(t, f.Dead(), 1)

			f.net.fault = healthy
			require.NoError(t, f.Advance(paymentTimeout))
			f.net.flush()
			f.expect("1", test.want, test.paid, 0)
			require.Empty(t, f.Published(topicTimeout))

			charges := f.net.charges
			f.replayDead()
			require.Empty(t, f.Dead())
			require.Equal(t, charges, f.net.charges, "a replay must not charge an ended order")
		})
	}
}

func TestDuplicatesChangeNothing(t *testing.T) {
	f := newFixture(t)
	f.place("paid", cardGood)
	f.place("paid", cardGood)
	require.NoError(t, f.Advance(0))
	require.Equal(t, requestsPerCharge, f.net.charges)

	f.pause("reverse")
	f.placeWithDelayedCharge("late")
	require.NoError(t, f.Advance(paymentTimeout))
	f.net.flush()
	f.resume("charge")
	f.resume("reverse")
	charges := f.net.charges

	f.place("paid", cardGood)
	f.place("late", cardGood)

	for _, topic := range topics {
		published := f.Published(topic)
		require.NotEmpty(t, published, topic)
		for _, msg := range published {
			// The inbox skips the first copy. The second has a new ID, so it reaches the handler.
			require.NoError(t, f.Deliver(topic, msg, message.NewMessage(watermill.NewULID(), msg.Payload)))
		}
	}

	f.expect("paid", confirmed, chargedOnce, 1)
	f.expect("late", refunded, refundedOnce, 1)
	require.Equal(t, charges, f.net.charges)
}

func TestMalformedChargeRequestIsDead(t *testing.T) {
	f := newFixture(t)
	require.ErrorContains(t, f.Deliver(topicCharge, message.NewMessage("1", []byte("{"))), "decode the payload")
	require.Len(t, f.Dead(), 1)
}

func TestEraseRemovesCardAndOrderStillEnds(t *testing.T) {
	for name, test := range map[string]struct {
		fault    fault
		want     state
		paid     payment
		reserved int
	}{
		"before the charge": {loseRequest, canceled, voided, 1},
		"after the charge":  {loseResponse, confirmed, chargedOnce, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.net.fault = test.fault
			f.place("erased", "card-secret")
			f.place("other", cardGood)
			require.ErrorIs(t, f.Advance(0), errNetwork)
			require.Equal(t, 2, f.storedCopies("card-secret"), "the published request and its retry")

			require.NoError(t, f.shop.erase(t.Context(), "customer-erased"))
			require.Zero(t, f.storedCopies("card-secret"))
			require.Equal(t, 2, f.storedCopies(cardGood))

			f.net.fault = healthy
			require.NoError(t, f.Advance(paymentTimeout))
			f.expect("erased", test.want, test.paid, test.reserved)
			f.expect("other", confirmed, chargedOnce, test.reserved)
		})
	}
}

// storedCopies counts the messages in the inbox and the outbox whose payload contains text.
func (f *fixture) storedCopies(text string) (copies int) {
	f.t.Helper()
	require.NoError(f.t, f.DB.QueryRow(`
		SELECT count(*) FROM (SELECT payload FROM inbox_stored UNION ALL SELECT payload FROM outbox_messages)
		WHERE instr(CAST(payload AS text), $1)`, text).Scan(&copies))
	return copies
}
