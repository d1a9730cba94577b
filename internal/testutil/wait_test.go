package testutil

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// failureRecorder stores a failure instead of ending the test.
type failureRecorder struct{ failure string }

func (*failureRecorder) Helper() {}

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
}

func TestFailedWaitSaysWhatItWaitedForAndSaw(t *testing.T) {
	closed := make(chan int)
	close(closed)

	for _, c := range []struct {
		name string
		wait func(TB)
		want string
	}{
		{
			name: "value",
			wait: func(t TB) { EventuallyEqual(t, "the effects", 3, func() int { return 2 }) },
			want: "waited 1m0s for the effects: got 2, want 3",
		},
		{
			name: "error",
			wait: func(t TB) {
				EventuallyNoError(t, "a ping", func() error { return errors.New("no route") }, Within(time.Second))
			},
			want: "waited 1s for a ping: no route",
		},
		{
			name: "condition",
			wait: func(t TB) {
				Eventually(t, "a warning", func() bool { return false }, Showing(func() string { return "info: started" }))
			},
			want: "waited 1m0s for a warning: the condition is still false\ninfo: started",
		},
		{
			name: "silent channel",
			wait: func(t TB) { Receive(t, "a delivery", make(chan int)) },
			want: "waited 1m0s for a delivery: nothing was sent on the channel",
		},
		{
			name: "closed channel",
			wait: func(t TB) { Receive(t, "a delivery", closed) },
			want: "waited for a delivery: the channel was closed",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var recorder failureRecorder
			synctest.Test(t, func(*testing.T) { c.wait(&recorder) })
			assert.Equal(t, c.want, recorder.failure)
		})
	}
}

func TestWaitEndsWhenItsConditionHolds(t *testing.T) {
	checks := 0
	count := func() int {
		checks++
		return checks
	}

	EventuallyEqual(t, "the third check", 3, count)

	assert.Equal(t, 3, checks)
}

// failingRouter fails at startup.
type failingRouter struct{ err error }

func (r failingRouter) Run(context.Context) error { return r.err }
func (failingRouter) Running() chan struct{}      { return nil }
func (failingRouter) Close() error                { return nil }

func TestStartReturnsTheErrorOfAFailedStartup(t *testing.T) {
	missingTable := errors.New("the table is missing")

	_, err := Start(t.Context(), failingRouter{missingTable})

	require.ErrorIs(t, err, missingTable)
}
