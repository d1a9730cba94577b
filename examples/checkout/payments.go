package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// paymentStatus is the provider's record for one idempotency key.
type paymentStatus string

const (
	statusNone     paymentStatus = "none" // the provider has no record of the key
	statusCharged  paymentStatus = "charged"
	statusDeclined paymentStatus = "declined"
	statusRefunded paymentStatus = "refunded" // reversed after a charge
	statusVoided   paymentStatus = "voided"   // reversed without a charge
)

// requestTimeout is needed because the router renews the lease of a handler that hangs.
const requestTimeout = 10 * time.Second

const maxResponseBytes = 1 << 20

// paymentClient calls the payment provider. After any error, the outcome of the call is unknown.
type paymentClient struct {
	url  string
	http *http.Client
}

// charge charges the card, unless the provider already has a status for key. It returns the status.
func (c paymentClient) charge(ctx context.Context, key, card string, cents int) (paymentStatus, error) {
	form := url.Values{"card": {card}, "cents": {strconv.Itoa(cents)}}
	return c.post(ctx, "/charges", key, form, statusCharged, statusDeclined, statusRefunded, statusVoided)
}

// lookup returns the provider's status for key, and changes nothing.
func (c paymentClient) lookup(ctx context.Context, key string) (paymentStatus, error) {
	return c.post(ctx, "/lookups", key, nil, statusNone, statusCharged, statusDeclined, statusRefunded, statusVoided)
}

// reverse refunds the charge with this key, if there is one, and blocks later charges with the key.
func (c paymentClient) reverse(ctx context.Context, key string) (paymentStatus, error) {
	return c.post(ctx, "/reversals", key, nil, statusRefunded, statusVoided)
}

// post sends one request and returns the status in its response. A status that is not among the
// valid ones is an error.
func (c paymentClient) post(
	ctx context.Context, path, key string, form url.Values, valid ...paymentStatus,
) (paymentStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}

	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Idempotency-Key", key)

	response, err := c.http.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("POST %s: status %d", path, response.StatusCode)
	}

	var body struct{ Status paymentStatus }
	if err := json.NewDecoder(io.LimitReader(response.Body, maxResponseBytes)).Decode(&body); err != nil {
		return "", fmt.Errorf("POST %s: %w", path, err)
	}

	if !slices.Contains(valid, body.Status) {
		return "", fmt.Errorf("POST %s: unexpected payment status %q", path, body.Status)
	}

	return body.Status, nil
}
