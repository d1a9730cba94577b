package jobs

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// Webhook returns an HTTP handler that stores each POSTed body as a job, unchanged. It is an [inboxstore.Webhook] with
// the default limits and the router's logger.
//
// verify authenticates the request. If it returns an error, the response is 401. describe returns the job's options,
// which must include the event's ID. It can be called more than once per request, so it must be pure. The response is
// 400 if the ID is empty, or if the body is not JSON.
//
// If some of the body does not fit T, describe gets the rest, and its IdempotencyKey is ignored. The job is stored, and
// fails until a release can decode it.
//
// Like [http.Handle], Webhook panics if an argument is nil. It also panics if j is nil, or with the error of an invalid
// setting.
func (j *Job[T]) Webhook(verify func(r *http.Request, body []byte) error, describe func(r *http.Request, event T) Options) http.Handler {
	if err := j.check(); err != nil {
		panic(err)
	}
	if verify == nil {
		panic("jobs: Webhook: verify is nil, so anyone could post jobs; pass a function that checks the sender's signature")
	}
	if describe == nil {
		panic("jobs: Webhook: describe is nil; pass a function that returns the event's ID in Options.ID")
	}

	optionsOf := func(r *http.Request, body []byte) (Options, error) {
		var event T
		decodeErr := json.Unmarshal(body, &event)
		if decodeErr != nil && !json.Valid(body) {
			return Options{}, decodeErr
		}

		opts := describe(r, event)
		if decodeErr != nil {
			// A key from a field that did not fit would make all such events duplicates.
			opts.IdempotencyKey = ""
		}
		return opts, nil
	}

	handler, err := inboxstore.Webhook(j.store, inboxstore.WebhookConfig{
		Consumers: []string{j.consumer},
		Verify:    verify,
		ID: func(r *http.Request, body []byte) (string, error) {
			opts, err := optionsOf(r, body)
			return opts.ID, err
		},
		Describe: func(r *http.Request, e *inboxstore.Envelope) {
			opts, _ := optionsOf(r, e.Message.Payload) // ID has decoded the same body
			opts.applyTo(&e.Envelope)
			backend.Set(&e.Envelope, knownid.Rules{Type: payloadType[T]{}})
		},
		Logger: j.logger,
	})
	if err != nil {
		panic(fmt.Errorf("jobs: Webhook: %w", err)) // the checks above leave no invalid setting
	}

	return handler
}
