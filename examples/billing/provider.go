package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const maxResponseBytes = 1 << 20

var errDeclined = errors.New("the card was declined")

// rateLimitError is a response with the status 429.
type rateLimitError struct{ retryAfter time.Duration }

func (rateLimitError) Error() string { return "the provider's rate limit is exceeded" }

// providerClient calls the payment provider. Only errDeclined proves that a charge has failed. After any other error,
// the card may have been charged.
type providerClient struct {
	url  string
	http *http.Client // needs a Timeout, because the router renews the lease of a handler that hangs
}

// charge charges the invoice's card, once per key.
func (c providerClient) charge(ctx context.Context, key string, inv invoice) (paymentID string, err error) {
	form := url.Values{"invoice": {inv.ID}, "card": {inv.Card}, "cents": {strconv.FormatInt(inv.Cents, 10)}}
	return c.post(ctx, "/charges", key, form)
}

// remind mails a payment link to the invoice's customer, once per key.
func (c providerClient) remind(ctx context.Context, key string, inv invoice) error {
	_, err := c.post(ctx, "/reminders", key, url.Values{"invoice": {inv.ID}, "email": {inv.Email}})
	return err
}

// post sends one request, and returns the ID of the object that it has created.
func (c providerClient) post(ctx context.Context, path, key string, form url.Values) (id string, err error) {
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

	switch response.StatusCode {
	case http.StatusOK:
		return readID(response.Body)
	case http.StatusPaymentRequired:
		return "", errDeclined
	case http.StatusTooManyRequests:
		seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // without it, PauseFor uses its minimum
		return "", rateLimitError{retryAfter: time.Duration(seconds) * time.Second}
	default:
		return "", fmt.Errorf("POST %s: status %d", path, response.StatusCode)
	}
}

func readID(body io.Reader) (string, error) {
	var created struct{ ID string }
	if err := json.NewDecoder(io.LimitReader(body, maxResponseBytes)).Decode(&created); err != nil {
		return "", fmt.Errorf("read the provider's response: %w", err)
	}
	if created.ID == "" {
		return "", errors.New("the provider's response has no ID")
	}
	return created.ID, nil
}
