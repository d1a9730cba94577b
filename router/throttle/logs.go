package throttle

import "github.com/watermill-inbox/watermill-inbox/internal/base/logline"

var logTenantRuleFailed = logline.Error{
	Event:   "throttle_tenant_rule_failed",
	Message: "Tenant has no valid throttle rule",
	Detail:  "throttle.Config.PerTenant panicked or returned an invalid rule. This tenant's messages wait, and other tenants continue.",
	Remedy:  "Return a valid rule for this tenant.",
}
