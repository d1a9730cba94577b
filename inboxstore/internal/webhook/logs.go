package webhook

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

var (
	logWebhookAcceptFailed = logline.Error{
		Event:   "webhook_accept_failed",
		Message: "Event could not be accepted",
		Detail:  "The webhook could not store the event. It responds with 503 so that the sender retries.",
		Remedy:  "Check the database. If the sender does not retry, resend the event.",
	}
	// The field "status" is the response's status, and "reason" is its cause. The line has no part of the body, and no
	// error of Verify, Split or ID. Lines with the same reason are summarized like repeated errors.
	logWebhookRequestRejected = logline.Info{
		Event:   "webhook_request_rejected",
		Message: "WARNING: webhook rejected a request",
		Detail:  "Nothing was stored. If the request was a real event, it is lost unless its sender resends it.",
		Remedy:  "If your sender reports failed deliveries, correct the cause and resend them. See docs/behavior/webhooks.md#statuses.",
	}
	logWebhookChangedBodyRejected = logline.Error{
		Event:   "webhook_changed_body_rejected",
		Message: "Event came again with another body",
		Detail:  "The inbox already has an event with this ID and a different body. This event is stored as a dead letter, and the webhook responds with 409.",
		Remedy:  "Ask the sender to use a unique ID for each event.",
	}
	logWebhookChangedBodyIgnored = logline.Info{
		Event:   "webhook_changed_body_ignored",
		Message: "Event came again with another body",
		Detail:  "The inbox already has an event with this ID and a different body. This event is stored as a dead letter, and the webhook responds with 200.",
		Remedy:  "Discard the dead letter if it is a duplicate, or else replay it by its row number. If the sender changes the bodies of resends, set an idempotency key in WebhookConfig.Describe.",
	}
	logWebhookBodyConsumed = logline.Error{
		Event:   "webhook_body_consumed",
		Message: "Request body was read before the webhook",
		Detail:  "Other code, such as a middleware that parses forms, has read the body. The webhook stores nothing, and responds with 500 so that the sender retries.",
		Remedy:  "Remove that middleware from the route, or make it restore Request.Body. A middleware that changes the body must update Request.ContentLength.",
	}
)
