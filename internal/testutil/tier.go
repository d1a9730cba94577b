package testutil

import "testing"

// Extended and NeedsPostgres are the only reasons to skip a test that the test runner accepts.

// Deferred is the skip message of an extended test.
const Deferred = "runs in make test-extended"

// Extended skips the test under -short, which make test sets.
func Extended(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip(Deferred)
	}
}
