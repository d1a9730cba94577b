package inboxstore

import (
	"context"
	"errors"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/webhook"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// Webhook returns an HTTP handler that stores POSTed events in the durable inbox, to be handled
// later. It commits the events of each request in a separate transaction before it responds.
// Duplicates are detected, so senders can safely retry.
//
// An event that has the ID of a different message becomes a "reused-" dead letter, without the dead
// hook. If a sender changes the body of a resend, set an idempotency key in [WebhookConfig.Describe].
//
// If the sender disconnects after its request was verified, the handler continues to store the
// events for up to 30 seconds. A deadline of the request's context still applies.
//
// The response is 200 without a body if the events were accepted, now or earlier, and 503 if they
// could not be committed. For the other statuses, see docs/behavior/webhooks.md#statuses.
func Webhook(store Acceptor, cfg WebhookConfig) (http.Handler, error) {
	// The store is checked first, while cfg still shows whether the application has set MaxBody.
	storeErr := checkStore(store, "webhook")
	if storeErr == nil {
		storeErr = cfg.checkMaxBodyFits(store.unwrapped())
	}

	if err := errors.Join(cfg.setDefaultsAndValidate(), storeErr); err != nil {
		return nil, err
	}
	return webhook.New(webhookAcceptor{store: store}, cfg.settings()), nil
}

// CloudEventID is a [WebhookConfig.ID] function for CloudEvents in binary or structured mode. It
// combines the event's source and id attributes, because an id is unique only within its source.
//
// A structured event can be in UTF-8, or in UTF-16 with a byte order mark. Its body
// is stored unchanged. Batches are rejected.
func CloudEventID(r *http.Request, body []byte) (string, error) {
	return webhook.CloudEventID(r, body)
}

// webhookAcceptor is the [webhook.Store] of an [Acceptor], which can be an application's wrapper of the store.
type webhookAcceptor struct{ store Acceptor }

func (a webhookAcceptor) AcceptOwn(ctx context.Context, events []webhook.Envelope) ([]webhook.Result, error) {
	envelopes := convertAll(events, func(e webhook.Envelope) Envelope { return Envelope(e) })
	results, err := a.store.AcceptOwn(ctx, envelopes...)

	return convertAll(results, func(r Result) webhook.Result {
		return webhook.Result{Seq: r.Seq, Verdict: backend.Of(r).Verdict}
	}), err
}

func (a webhookAcceptor) Bury(ctx context.Context, dead inbox.Dead, details delivery.Details) error {
	return a.store.unwrapped().protocol().Bury(ctx, dead, details)
}

// collectWebhookConflicts takes over the conflicts among results if a webhook has called Accept. It clears
// [Result.Conflict], so that the call does not fail.
func collectWebhookConflicts(ctx context.Context, envelopes []Envelope, results []Result) error {
	conflicts := webhook.ConflictsIn(ctx)
	if conflicts == nil {
		return nil
	}

	var conflicting []webhook.Envelope
	for i, e := range envelopes {
		// The field is also set for the duplicate of a canceled message, but a sender's resend is no conflict.
		results[i].Conflict = false
		if backend.Of(results[i]).Verdict == knownid.Conflict {
			conflicting = append(conflicting, webhook.Envelope(e))
		}
	}

	return conflicts.AddAfterCommit(ctx, conflicting)
}
