package routertest

import "testing"

// SetLimits lowers the limits that stop endless loops. The test must not be parallel.
func SetLimits(t *testing.T, rounds, deliveries int) {
	oldRounds, oldDeliveries := maxRounds, maxDeliveries
	maxRounds, maxDeliveries = rounds, deliveries
	t.Cleanup(func() { maxRounds, maxDeliveries = oldRounds, oldDeliveries })
}
