package testutil

import (
	"os"
	"testing"
)

// Extended marks a test that "make test" leaves to a later tier. It skips the test if the -short
// flag is set.
func Extended(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs in .ci/run")
	}
}

// RequireServersVariable is the environment variable that the tiers and the matrix set, so that a missing server
// cannot hide a failure.
const RequireServersVariable = "WATERMILL_INBOX_REQUIRE_SERVERS"

// MissingServer ends a test that lacks a server. The test fails in a tier, and is skipped in a plain "go test".
func MissingServer(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv(RequireServersVariable) != "" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}
