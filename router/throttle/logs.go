package throttle

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var logTenantRuleFailed = logline.Error{
	Event:   "throttle_tenant_rule_failed",
	Message: "Tenant has no valid throttle rule",
	Detail:  "throttle.Config.PerTenant panicked or returned an invalid rule. This tenant's messages wait, and other tenants continue.",
	Remedy:  "Return a valid rule for this tenant.",
}

// An intake keeps the order unless the application accepts this event. The line is then logged once for each intake,
// at its first message without an ordering key.
var logOrderNotKept = logline.Advisory{
	Event:   "intake_order_not_kept",
	Message: "WARNING: intake does not keep the order",
	Detail:  "The intake's subscriber delivers in order, but the envelope has no ordering key, and the application has accepted this event. The throttled consumer can run such messages concurrently and out of order.",
	Remedy:  "To keep the order, remove this event from AcceptWarnings, or set e.OrderingKey in the function that you pass to throttle.Intake.",
}

var logSkippedUnverified = logline.Advisory{
	Event:   "intake_duplicate_unverified",
	Message: "WARNING: intake skipped a possibly different message",
	Detail:  "The throttled consumer already has this ID. An earlier release has recorded the original without a digest, so the messages cannot be compared.",
	Remedy:  "If several intakes share the consumer, prefix their IDs and keys; see docs/throttling.md#share-a-limit. If this message must run, send it again with a new ID and key.",
}
