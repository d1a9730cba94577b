//go:build extended

package cost_test

import (
	"context"
	"fmt"
)

// addThrottles throttles the consumers of a database from [withThrottleTables].
func (f *fixture) addThrottles() {
	f.throttled = true
	if f.name != sqlite.name {
		f.analyze += ", inbox_stored_throttles, inbox_stored_rates"
	}
	f.exec("INSERT INTO inbox_stored_throttles (consumer) VALUES (" + quote(subject.consumer) + "), (" + quote(neighbor.consumer) + ")")
}

// growRates gives each throttled consumer the unexpired rates of n tenants.
func (f *fixture) growRates(n int) {
	if from := f.filled["rate-"]; f.throttled && from < n {
		f.exec(fmt.Sprintf(`INSERT INTO inbox_stored_rates (consumer, tenant_id, used, started_at, expires_at)
			SELECT consumer, CONCAT('rate-', padded), 1, 1, 9000000000000000 FROM inbox_stored_throttles, numbers WHERE i > %d AND i <= %d`, from, n))
		f.filled["rate-"] = n
	}
}

// throttleOperatorOperations run their statements directly, because a reason exempts a tenant's erasure.
var throttleOperatorOperations = []operation{
	{"throttle: show and erase", func(ctx context.Context, f *fixture) {
		f.statement(ctx, "throttle_operator.sql is_readable")
		if !f.throttled {
			return
		}

		tenant := f.id()
		f.exec("INSERT INTO inbox_stored_rates VALUES (" + quote(subject.consumer) + ", " + quote(tenant) + ", 1, 1, 1)")
		f.statement(ctx, "throttle_operator.sql list_limited_consumers", 30_000_000)
		f.statement(ctx, "inbox_erase.sql list_consumers_of_tenant", tenant)
		f.statement(ctx, "inbox_erase.sql clear_last_tenant", subject.consumer, tenant)
		f.statement(ctx, "inbox_erase.sql delete_rate", subject.consumer, tenant)
	}},
}
