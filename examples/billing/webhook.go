package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

const (
	signatureHeader       = "Provider-Signature"
	eventPaymentSucceeded = "payment.succeeded"
)

// providerEvent is the body of a webhook request.
type providerEvent struct {
	ID      string  `json:"id"`
	Type    string  `json:"type"`
	Payment payment `json:"payment"`
}

// webhook returns the endpoint for the provider's events. It answers once an event is stored, and skips duplicates.
func (s *service) webhook(secret string) http.Handler {
	verify := func(r *http.Request, body []byte) error {
		// Anyone could sign with an empty secret, which an unset environment variable would yield.
		if secret == "" {
			return errors.New("the webhook has no secret")
		}
		if !hmac.Equal([]byte(r.Header.Get(signatureHeader)), []byte(sign(body, secret))) {
			return errors.New("the signature is invalid")
		}
		return nil
	}
	describe := func(_ *http.Request, event providerEvent) jobs.Options { return jobs.Options{ID: event.ID} }

	return s.events.Webhook(verify, describe)
}

func sign(body []byte, secret string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}
