// Package tier assigns tests to make test or make test-extended.
package tier

import "testing"

// Deferred is the skip message of an extended test. The test runner accepts no other skip.
const Deferred = "runs in make test-extended"

// Extended skips the test under -short, which make test sets.
func Extended(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip(Deferred)
	}
}
