package main

import (
	"context"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

const (
	day        = 24 * time.Hour
	secret     = "webhook secret"
	retryAfter = 10 * time.Minute
)

var (
	goodInvoice     = invoice{ID: "good", Email: "ada@example.com", Card: cardGood, Cents: 2500}
	declinedInvoice = invoice{ID: "declined", Email: "bob@example.com", Card: cardDeclined, Cents: 4000}
	transfer        = payment{ID: "transfer-1", Invoice: declinedInvoice.ID, Cents: declinedInvoice.Cents}
)

// fixture is the service on a harness that rehearses a crash before each commit.
type fixture struct {
	*routertest.Harness
	t        *testing.T
	service  *service
	provider *fakeProvider
}

func newFixture(t *testing.T) *fixture {
	h := routertest.New(t, router.Config{Strict: true})
	h.Rehearse()

	_, err := h.DB.Exec(schema)
	require.NoError(t, err)

	f := &fixture{Harness: h, t: t, provider: newFakeProvider(int(retryAfter.Seconds()))}
	f.service = newService(h.Router, h.Work, providerClient{url: "http://provider.test", http: &http.Client{Transport: f}})
	t.Cleanup(func() { require.NoError(t, f.service.invoices.db.Close()) })

	return f
}

// RoundTrip calls the provider without a network. If the provider does not answer, it times out immediately.
func (f *fixture) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()

	timedOut, cancel := context.WithCancel(r.Context())
	cancel()

	response := httptest.NewRecorder()
	f.provider.ServeHTTP(response, r.Clone(timedOut))
	if response.Code == http.StatusOK && response.Body.Len() == 0 {
		return nil, context.DeadlineExceeded
	}
	return response.Result(), nil
}

func (f *fixture) create(inv invoice) {
	require.NoError(f.t, f.service.createInvoice(f.t.Context(), inv))
}

// post sends the webhook for p, signed with signingSecret, and returns the response's status.
func (f *fixture) post(signingSecret string, p payment) int {
	request, err := newPaymentWebhook(f.t.Context(), "/", signingSecret, p)
	require.NoError(f.t, err)

	response := httptest.NewRecorder()
	f.service.webhook(secret).ServeHTTP(response, request)
	return response.Code
}

func (f *fixture) state(inv invoice) invoiceState {
	_, state, err := f.service.invoices.get(f.t.Context(), inv.ID)
	require.NoError(f.t, err)
	return state
}

// requireChargedOnce checks that the provider has one charge, for inv, and that the service has recorded it.
func (f *fixture) requireChargedOnce(inv invoice) {
	f.t.Helper()

	want := []payment{{ID: "payment-1", Invoice: inv.ID, Cents: inv.Cents}}
	require.Equal(f.t, want, f.provider.soFar().charges)
	require.Equal(f.t, want, storedPayments(f.t, f.DB))
	require.Equal(f.t, statePaid, f.state(inv))
}

func storedPayments(t *testing.T, db *sql.DB) (all []payment) {
	rows, err := db.Query(`SELECT id, invoice_id, cents FROM payments ORDER BY id`)
	require.NoError(t, err)
	defer rows.Close()

	for rows.Next() {
		var p payment
		require.NoError(t, rows.Scan(&p.ID, &p.Invoice, &p.Cents))
		all = append(all, p)
	}
	require.NoError(t, rows.Err())
	return all
}

func TestInvoiceThatIsSentTwiceIsChargedOnce(t *testing.T) {
	f := newFixture(t)

	f.create(goodInvoice)
	f.create(goodInvoice)
	require.NoError(t, f.Advance(0))

	f.requireChargedOnce(goodInvoice)
	require.Equal(t, 1, f.provider.soFar().repeats, "the rehearsal repeats the request")
}

func TestAnotherInvoiceWithAKnownIDIsRejected(t *testing.T) {
	f := newFixture(t)
	f.create(goodInvoice)

	changed := goodInvoice
	changed.Cents++

	require.ErrorIs(t, f.service.createInvoice(t.Context(), changed), errInvoiceChanged)
}

func TestRateLimitPausesAllCharges(t *testing.T) {
	f := newFixture(t)
	f.provider.become(rateLimited)
	f.create(goodInvoice)
	require.ErrorAs(t, f.Advance(0), new(rateLimitError))

	f.provider.become(healthy)
	f.create(declinedInvoice)
	require.NoError(t, f.Advance(retryAfter/2))
	require.Equal(t, 1, f.provider.soFar().requests)

	require.NoError(t, f.Advance(retryAfter))
	f.requireChargedOnce(goodInvoice)
	require.Equal(t, statePastDue, f.state(declinedInvoice))
}

func TestChargeThatTimesOut(t *testing.T) {
	timeOut := func(t *testing.T) *fixture {
		f := newFixture(t)
		f.provider.become(silent)
		f.create(goodInvoice)

		require.ErrorIs(t, f.Advance(0), context.DeadlineExceeded)
		require.Equal(t, stateOpen, f.state(goodInvoice))

		f.provider.become(healthy)
		return f
	}

	t.Run("is recorded by its retry, and its webhook changes nothing", func(t *testing.T) {
		f := timeOut(t)

		require.NoError(t, f.Advance(time.Minute))
		f.requireChargedOnce(goodInvoice)

		f.post(secret, f.provider.soFar().charges[0])
		require.NoError(t, f.Advance(0))
		f.requireChargedOnce(goodInvoice)
	})

	t.Run("is recorded by its webhook, and its retry sends nothing", func(t *testing.T) {
		f := timeOut(t)
		before := f.provider.soFar()

		f.post(secret, before.charges[0])
		require.NoError(t, f.Advance(time.Minute))

		f.requireChargedOnce(goodInvoice)
		require.Equal(t, before.requests, f.provider.soFar().requests)
	})
}

func TestUnpaidInvoiceGetsEachReminderOnce(t *testing.T) {
	f := newFixture(t)
	f.create(declinedInvoice)

	require.NoError(t, f.Advance(3*day-time.Hour))
	require.Empty(t, f.provider.soFar().reminders)

	require.NoError(t, f.Advance(30*day))
	require.Equal(t, []string{"reminder-1-declined", "reminder-2-declined"}, f.provider.soFar().reminders)
	require.Equal(t, statePastDue, f.state(declinedInvoice))
}

func TestPaymentCancelsTheRemainingReminders(t *testing.T) {
	f := newFixture(t)
	f.create(declinedInvoice)
	require.NoError(t, f.Advance(4*day))

	f.post(secret, transfer)
	f.post(secret, transfer)
	require.NoError(t, f.Advance(30*day))

	require.Equal(t, statePaid, f.state(declinedInvoice))
	require.Equal(t, []payment{transfer}, storedPayments(t, f.DB))
	require.Equal(t, []string{"reminder-1-declined"}, f.provider.soFar().reminders)

	found, err := f.Inbox.Find(t.Context(), inbox.Lookup{MessageID: "reminder-2-declined"})
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, inbox.StateCanceled, found[0].State)
}

func TestSecondPaymentIsRecordedToo(t *testing.T) {
	f := newFixture(t)
	f.create(declinedInvoice)
	require.NoError(t, f.Advance(0))

	second := transfer
	second.ID = "transfer-2"
	f.post(secret, transfer)
	f.post(secret, second)
	require.NoError(t, f.Advance(0))

	require.Equal(t, []payment{transfer, second}, storedPayments(t, f.DB))
}

func TestWrongSignatureOrAmountPaysNothing(t *testing.T) {
	f := newFixture(t)
	f.create(declinedInvoice)
	require.NoError(t, f.Advance(0))

	require.Equal(t, http.StatusUnauthorized, f.post("wrong", transfer))

	partial := transfer
	partial.Cents = 1
	f.post(secret, partial)
	require.ErrorContains(t, f.Advance(0), "has 1 cents")

	require.Len(t, f.Dead(), 1)
	require.Equal(t, statePastDue, f.state(declinedInvoice))
	require.Empty(t, storedPayments(t, f.DB))
}
