package testutil

import "testing"

// The test runner (tests/internal/gotest) recognizes the skip messages of this file. By default, it
// treats any other skipped test as a failure.

// Deferred is the skip message of [Extended].
const Deferred = "runs in .ci/run or make test-release"

// Extended marks a test that "make test" leaves to a later tier. It skips the test if the -short
// flag is set.
func Extended(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip(Deferred)
	}
}

// NoVersionList is the prefix of the skip message for a module whose releases the module proxy refuses to list.
const NoVersionList = "the module proxy does not list the releases of "

// OldPostgres is the prefix of the skip message of servicetest.NeedsPostgres.
const OldPostgres = "Postgres is too old"
