package inboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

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

// Expired leases of stored messages.
var (
	// The field "seq" names the first of the messages.
	logLeasesExpired = logline.Info{
		Event:   "stored_leases_expired",
		Message: "Leases expired; the messages back off",
		Detail:  "Their deliveries did not finish, probably because a process crashed.",
		Remedy:  "If this repeats, run watermill-inbox failures to find the message.",
	}
	logExpiryNotRecorded = logline.Error{
		Event:   "expired_lease_not_recorded",
		Message: "Expired leases could not be recorded",
		Detail:  "The messages are delivered without a backoff.",
		Remedy:  "Check the database.",
	}
)

var (
	logSubscriptionOutcomesUnsaved = logline.Error{
		Event:   "inbox_subscription_outcomes_unsaved",
		Message: "Inbox subscription ended before everything was written back",
		Detail:  "The subscription stopped before it saved the acks and nacks of some messages to the database. Those messages can be delivered again once their leases expire.",
	}

	logHandleTimeoutExceeded = logline.Error{
		Event:   "handle_timeout_exceeded",
		Message: "Stored message ran longer than HandleTimeout",
		Detail:  "The handler may be hung. It occupies a worker, and keeps any transaction open, until it returns.",
		Remedy:  "Give its remote calls the message's context and a timeout, or raise HandleTimeout. See docs/monitoring/runbook.md#a-handler-hangs.",
	}
)

// Retries and replays need a handler for that topic on the subscriber from inboxstore.NewSubscriber.
var logRetryTopicNotSubscribed = logline.Advisory{
	Event:   "inbox_retry_topic_not_subscribed",
	Message: "WARNING: a failed message waits in the inbox, but no inbox subscriber of this process has its topic",
	Detail:  "A failed message was stored in the inbox, but this process cannot retry or replay it: its inbox subscribers for this consumer receive only other topics.",
	Remedy:  "Subscribe the inbox subscriber to the topic on which the message arrived from the broker.",
}
