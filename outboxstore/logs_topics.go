package outboxstore

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logFilterIgnored = logline.Info{
	Event:   "outbox_filter_ignored",
	Message: "WARNING: outbox source ignores the topic filter",
	Detail:  "A custom Source claimed messages of an excluded topic. The forwarder releases them unpublished. A backlog of such messages can block the selected topics.",
	Remedy:  "If the Source wraps a store, pass the context of Claim to that store. Otherwise use a separate outbox for each publisher.",
}
