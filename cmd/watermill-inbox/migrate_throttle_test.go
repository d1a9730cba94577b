package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMigrateThrottleAuditsOnlyTheFirstRun(t *testing.T) {
	e := migrated(t)
	require.Contains(t, e.run(t, "migrate", "throttle").stderr, `action="migrate throttle"`)
	e.exec(t, `DELETE FROM inbox_stored_rates`)
	require.NotContains(t, e.run(t, "migrate", "throttle").stderr, "audit")
	require.NotContains(t, e.json(t, "migrate", "throttle"), "missing_indexes")
	e.ok(t, "migrate", "down", "--all", "--yes")
	require.Contains(t, e.run(t, "migrate", "throttle").stderr, "watermill-inbox migrate up")
}

func TestMigratePrintThrottle(t *testing.T) {
	e := migrated(t)
	e.exec(t, e.ok(t, "migrate", "print", "--throttle"))
	require.NotContains(t, e.json(t, "migrate", "status"), "missing_indexes")
	e.exec(t, `DROP INDEX inbox_stored_tenant_due`)
	require.Contains(t, e.ok(t, "migrate", "status"), "inbox_stored_tenant_due")
	require.Contains(t, e.ok(t, "migrate", "print", "--throttle", "--dialect", "mysql", "--schema", "app"), "`app`.`inbox_stored_rates`")
	require.Contains(t, e.run(t, "migrate", "print", "--throttle", "--after", "4").stderr, "cannot be combined")
}
