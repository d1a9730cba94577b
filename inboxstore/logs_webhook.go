package inboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logWebhookBodyConsumed = logline.Error{
	Event:   "webhook_body_consumed",
	Message: "Request body was read before the webhook",
	Detail:  "Other code, such as a middleware that parses forms, has read the body. The webhook stores nothing, and responds with 500 so that the sender retries.",
	Remedy:  "Remove that middleware from the route, or make it restore Request.Body. A middleware that changes the body must update Request.ContentLength.",
}
