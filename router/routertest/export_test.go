package routertest

import "testing"

// SetLimits lowers the limits that stop endless loops. The test must not be parallel.
func SetLimits(t *testing.T, rounds, deliveries int) {
	oldRounds := maxRounds
	oldDeliveries := maxDeliveries
	maxRounds = rounds
	maxDeliveries = deliveries
	t.Cleanup(func() {
		maxRounds = oldRounds
		maxDeliveries = oldDeliveries
	})
}
