package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
)

const (
	cardGood     = "card-good"
	cardDeclined = "card-declined"
)

// condition is the health of the fake provider.
type condition int

const (
	healthy     condition = iota
	rateLimited           // answers 429
	silent                // does the work, but never answers
)

// fakeProvider is the payment provider of the demo and the tests. It honors idempotency keys.
type fakeProvider struct {
	retryAfter int // the seconds in a 429

	mu        sync.Mutex
	condition condition
	results   map[string]result // by idempotency key
	totals    totals
}

// result is the provider's answer to all requests with one idempotency key.
type result struct {
	status int
	id     string
}

// totals is what the fake provider has seen and done.
type totals struct {
	requests  int
	rejected  int // the requests that got a 429
	repeats   int // the requests with a known idempotency key
	charges   []payment
	reminders []string // their idempotency keys
}

func newFakeProvider(retryAfterSeconds int) *fakeProvider {
	return &fakeProvider{retryAfter: retryAfterSeconds, results: map[string]result{}}
}

func (f *fakeProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// A client that is killed can leave half a request.
	if err := r.ParseForm(); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}

	answer, c := f.apply(r)
	switch c {
	case healthy:
		w.WriteHeader(answer.status)
		_, _ = fmt.Fprintf(w, `{"id":%q}`, answer.id)
	case rateLimited:
		w.Header().Set("Retry-After", strconv.Itoa(f.retryAfter))
		w.WriteHeader(http.StatusTooManyRequests)
	case silent:
		<-r.Context().Done()
	}
}

// apply carries out a request, unless its idempotency key is known. It also returns the condition that applied.
func (f *fakeProvider) apply(r *http.Request) (result, condition) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.totals.requests++
	if f.condition == rateLimited {
		f.totals.rejected++
		return result{}, f.condition
	}

	key := r.Header.Get("Idempotency-Key")
	if known, ok := f.results[key]; ok {
		f.totals.repeats++
		return known, f.condition
	}

	answer := result{status: http.StatusOK}
	switch {
	case r.URL.Path == "/reminders":
		f.totals.reminders = append(f.totals.reminders, key)
		answer.id = fmt.Sprint("mail-", len(f.totals.reminders))
	case r.FormValue("card") == cardDeclined:
		answer.status = http.StatusPaymentRequired
	default:
		cents, _ := strconv.ParseInt(r.FormValue("cents"), 10, 64)
		answer.id = fmt.Sprint("payment-", len(f.totals.charges)+1)
		f.totals.charges = append(f.totals.charges, payment{ID: answer.id, Invoice: r.FormValue("invoice"), Cents: cents})
	}

	f.results[key] = answer
	return answer, f.condition
}

func (f *fakeProvider) become(c condition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.condition = c
}

func (f *fakeProvider) soFar() totals {
	f.mu.Lock()
	defer f.mu.Unlock()

	copied := f.totals
	copied.charges = slices.Clone(copied.charges)
	copied.reminders = slices.Clone(copied.reminders)
	return copied
}

// newPaymentWebhook returns the request with which the provider reports p to url.
func newPaymentWebhook(ctx context.Context, url, secret string, p payment) (*http.Request, error) {
	body, err := json.Marshal(providerEvent{ID: "event-" + p.ID, Type: eventPaymentSucceeded, Payment: p})
	if err != nil {
		return nil, err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	request.Header.Set(signatureHeader, sign(body, secret))
	return request, nil
}
