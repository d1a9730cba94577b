package testutil

import (
	"testing"
	"time"
)

const startupTimeout = 3 * time.Minute

// AwaitRunning waits until a router has started. A router that fails at startup never closes its
// Running channel, so AwaitRunning fails the test if Run returns first or if startup times out.
//
// result receives the result of Run. It is nil if the caller checks that result elsewhere.
func AwaitRunning(t testing.TB, r interface{ Running() chan struct{} }, result <-chan error) {
	t.Helper()
	select {
	case <-r.Running():
	case err := <-result:
		t.Fatalf("the router did not start: Run returned %v", err)
	case <-time.After(startupTimeout):
		t.Fatalf("the router did not start within %s", startupTimeout)
	}
}
