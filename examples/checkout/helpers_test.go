package main

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

const (
	lamps = 100
	price = 2500

	// The fixture rehearses, so a handler that succeeds runs twice, and sends its request twice.
	requestsPerCharge = 2
)

var (
	backoff    = []time.Duration{10 * time.Second, time.Minute}
	errNetwork = errors.New("network error")

	chargedOnce  = payment{status: statusCharged, charged: price}
	refundedOnce = payment{status: statusRefunded, charged: price, refunded: price}
	voided       = payment{status: statusVoided}
)

type fault int

const (
	healthy fault = iota
	loseRequest
	loseResponse
	delayRequest // the client gets an error, and the request waits for network.flush
)

// network passes requests to the provider, with the selected fault. It needs no lock, because the
// harness runs one handler at a time.
type network struct {
	provider *fakeProvider
	fault    fault
	charges  int // the number of charge requests sent
	delayed  []*http.Request
}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}

	request := httptest.NewRequest(r.Method, r.URL.Path, bytes.NewReader(body))
	request.Header = r.Header

	if r.URL.Path == "/charges" {
		n.charges++
	}

	response := httptest.NewRecorder()
	switch n.fault {
	case healthy:
		n.provider.ServeHTTP(response, request)
		return response.Result(), nil
	case loseResponse:
		n.provider.ServeHTTP(response, request)
	case delayRequest:
		n.delayed = append(n.delayed, request)
	}

	return nil, errNetwork
}

func (n *network) flush() {
	for _, request := range n.delayed {
		n.provider.ServeHTTP(httptest.NewRecorder(), request)
	}
	n.delayed = nil
}

type fixture struct {
	*routertest.Harness
	t    *testing.T
	shop *shop
	net  *network
}

func newFixture(t *testing.T) *fixture {
	t.Helper()

	h := routertest.New(t)
	h.Rehearse()

	_, err := h.DB.Exec(schema)
	require.NoError(t, err)
	_, err = h.DB.Exec(`INSERT INTO stock VALUES ('lamp', $1)`, lamps)
	require.NoError(t, err)

	net := &network{provider: newFakeProvider()}
	s := &shop{
		db: h.DB, work: h.Work, inbox: h.Inbox, outbox: h.Outbox,
		payments: paymentClient{url: "http://provider.test", http: &http.Client{Transport: net}},
	}

	s.addHandlers(h.Router, h.Subscriber, backoff)
	return &fixture{Harness: h, t: t, shop: s, net: net}
}

// place commits an order of the customer "customer-ID". The next call of the harness handles it.
func (f *fixture) place(id, card string) {
	f.t.Helper()
	o := order{ID: id, Customer: "customer-" + id, Item: "lamp", Card: card, Cents: price}
	require.NoError(f.t, f.shop.place(f.t.Context(), o))
}

// placeWithDelayedCharge places an order whose charge reaches the provider at network.flush. It
// pauses the consumer "charge", so that no retry arrives earlier.
func (f *fixture) placeWithDelayedCharge(id string) {
	f.t.Helper()
	f.net.fault = delayRequest
	f.place(id, cardGood)
	require.ErrorIs(f.t, f.Advance(0), errNetwork)
	f.pause("charge")
	f.net.fault = healthy
}

func (f *fixture) pause(consumer string) {
	f.t.Helper()
	_, err := f.Inbox.Pause(f.t.Context(), inbox.Pause{Name: consumer})
	require.NoError(f.t, err)
}

func (f *fixture) resume(consumer string) {
	f.t.Helper()
	_, err := f.Inbox.Resume(f.t.Context(), consumer)
	require.NoError(f.t, err)
}

func (f *fixture) replayDead() {
	f.t.Helper()
	for _, dead := range f.Dead() {
		_, err := f.Inbox.ReplayDead(f.t.Context(), dead.Seq)
		require.NoError(f.t, err)
	}
}

func (f *fixture) state(id string) state {
	f.t.Helper()
	current, _, err := f.shop.status(f.t.Context(), id)
	require.NoError(f.t, err)
	return current
}

func (f *fixture) reserved() int {
	f.t.Helper()
	var available int
	require.NoError(f.t, f.DB.QueryRow(`SELECT available FROM stock`).Scan(&available))
	return lamps - available
}

// expect checks an order's state, its payment at the provider, and the number of reserved lamps.
func (f *fixture) expect(id string, want state, paid payment, reserved int) {
	f.t.Helper()
	require.Equal(f.t, want, f.state(id))
	require.Equal(f.t, paid, f.net.provider.payment(id))
	require.Equal(f.t, reserved, f.reserved(), "reserved lamps")
}
