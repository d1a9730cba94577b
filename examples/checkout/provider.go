package main

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"sync"
)

// The card selects the behavior of the fake provider.
const (
	cardGood     = "card-good"
	cardDeclined = "card-declined"
	cardSlow     = "card-slow"     // is charged, but the response waits for fakeProvider.releaseSlowResponses
	cardNoAnswer = "card-noanswer" // is charged, but every response is a 504
)

// A payment records the money that has moved for one idempotency key, in cents.
type payment struct {
	status            paymentStatus
	charged, refunded int
}

// fakeProvider is the payment provider of the demo and the tests.
type fakeProvider struct {
	releaseSlowResponses chan struct{} // close it to answer the requests of cardSlow

	mu       sync.Mutex
	payments map[string]payment
}

func newFakeProvider() *fakeProvider {
	return &fakeProvider{releaseSlowResponses: make(chan struct{}), payments: map[string]payment{}}
}

func (f *fakeProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	card := r.FormValue("card")
	cents, _ := strconv.Atoi(r.FormValue("cents")) // a reversal has no amount

	if r.URL.Path == "/lookups" {
		_, _ = fmt.Fprintf(w, `{"status":%q}`, cmp.Or(f.payment(key).status, statusNone))
		return
	}

	reversal := r.URL.Path == "/reversals"
	p := f.apply(key, card, cents, reversal)

	// The payment is already recorded, so these cards lose or delay only the response.
	switch card {
	case cardNoAnswer:
		w.WriteHeader(http.StatusGatewayTimeout)
		return
	case cardSlow:
		select {
		case <-f.releaseSlowResponses:
		case <-r.Context().Done():
		}
	}

	_, _ = fmt.Fprintf(w, `{"status":%q}`, p.status)
}

// apply records a charge or a reversal under its idempotency key, and returns the resulting payment.
func (f *fakeProvider) apply(key, card string, cents int, reversal bool) payment {
	f.mu.Lock()
	defer f.mu.Unlock()

	p := f.payments[key]
	switch {
	case reversal && p.status == statusCharged:
		p.status = statusRefunded
		p.refunded = p.charged
	case reversal && p.status != statusRefunded:
		p.status = statusVoided
	case p.status != "": // a known key returns its current status
	case card == cardDeclined:
		p.status = statusDeclined
	default:
		p.status = statusCharged
		p.charged = cents
	}

	f.payments[key] = p
	return p
}

func (f *fakeProvider) payment(key string) payment {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.payments[key]
}
