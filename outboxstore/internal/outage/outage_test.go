package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var testConfig = Config{
	MinRetry: 5 * time.Second, MaxRetry: 5 * time.Minute, MaxBackoff: 30 * time.Second, Poll: time.Second, WriteAllowance: 50 * time.Millisecond,
}

// scenario is the policy of one forwarder, with a manual clock.
type scenario struct {
	*require.Assertions
	now      time.Time
	detector *Detector
	breakers *Breakers
	throttle *Throttle
}

// A step is an event or an expectation.
type step func(*scenario)

// rules maps each rule of the policy to the steps that show it.
type rules map[string][]step

func (r rules) check(t *testing.T) {
	for name, steps := range r {
		t.Run(name, func(t *testing.T) {
			s := &scenario{now: time.Unix(1e9, 0), detector: NewDetector(testConfig), breakers: NewBreakers(testConfig), throttle: NewThrottle(testConfig)}
			for i, step := range steps {
				s.Assertions = require.New(stepT{t, i + 1})
				step(s)
			}
		})
	}
}

// stepT adds the position of a step to its failures.
type stepT struct {
	require.TestingT
	number int
}

func (t stepT) Errorf(format string, args ...any) {
	t.TestingT.Errorf("step %d: %s", t.number, fmt.Sprintf(format, args...))
}

func repeat(n int, steps ...step) step {
	return func(s *scenario) {
		for _, step := range slices.Repeat(steps, n) {
			step(s)
		}
	}
}

func after(d time.Duration) step { return func(s *scenario) { s.now = s.now.Add(d) } }

// about allows for the jitter of a backoff.
func (s *scenario) about(want, got time.Duration) { s.InDelta(want, got, float64(want/5)) }

func order(seq int64, attempt int) Row { return Row{Seq: seq, Topic: "orders", Attempt: attempt} }

func TestBackoff(t *testing.T) {
	for steps, want := range map[int]struct{ from, to time.Duration }{
		-1: {80, 120}, 0: {80, 120}, 1: {160, 240}, 3: {640, 960}, 4: {800, 1000}, 1000: {800, 1000},
	} {
		var got []time.Duration
		for range 100 {
			got = append(got, Backoff(100, 1000, steps))
		}

		require.GreaterOrEqual(t, slices.Min(got), want.from, "%d steps", steps)
		require.LessOrEqual(t, slices.Max(got), want.to, "%d steps", steps)
		require.Less(t, slices.Min(got), slices.Max(got), "%d steps have no jitter", steps)
	}
}

func TestStateIsLimited(t *testing.T) {
	now := time.Unix(1e9, 0)
	b := NewBreakers(testConfig)
	th := NewThrottle(testConfig)
	th.topics["orders"] = &topicThrottle{untriedBreaker: failureBreaker{openUntil: now.Add(time.Second)}}

	for seq := range int64(maxRows + 1) {
		th.ScheduleIfThrottled(order(maxRows+1+seq, 1), testWorkers, now)
	}

	for seq := range int64(maxRows + 1) {
		row := Row{Seq: seq, Topic: fmt.Sprint(seq), Attempt: 1}
		b.Open(row.Topic, now)
		b.Defer(row, true, now)
		th.RecordFailure(row, now, now)
	}

	require.LessOrEqual(t, max(len(b.topics), len(th.topics)), maxTopics)
	require.LessOrEqual(t, max(len(b.deferredAttempts), len(th.successesAtFailure), len(th.delayedUntried)), maxRows)
}
