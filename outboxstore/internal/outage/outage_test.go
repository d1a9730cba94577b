package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var testConfig = Config{
	MinRetry:       5 * time.Second,
	MaxRetry:       5 * time.Minute,
	MaxBackoff:     30 * time.Second,
	Poll:           time.Second,
	WriteAllowance: 50 * time.Millisecond,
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
			s := &scenario{
				now:      time.Unix(1e9, 0),
				detector: NewDetector(testConfig),
				breakers: NewBreakers(testConfig),
				throttle: NewThrottle(testConfig),
			}
			for i, step := range steps {
				s.Assertions = require.New(stepT{TestingT: t, number: i + 1})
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

// firstAttempt returns a row of the topic "orders" that has been claimed once.
func firstAttempt(seq int64) Row { return Row{Seq: seq, Topic: "orders", Attempt: 1} }

func TestStateIsLimited(t *testing.T) {
	now := time.Unix(1e9, 0)
	b := NewBreakers(testConfig)
	th := NewThrottle(testConfig)
	th.topics["orders"] = &topicThrottle{untriedBreaker: failureBreaker{openUntil: now.Add(time.Second)}}

	for seq := range int64(maxRows + 1) {
		th.ScheduleIfThrottled(firstAttempt(maxRows+1+seq), testWorkers, now)
	}

	for seq := range int64(maxRows + 1) {
		row := Row{Seq: seq, Topic: fmt.Sprint(seq), Attempt: 1}
		b.Open(row.Topic, now)
		b.Defer(row, failed, now)
		th.RecordFailure(row, now, now)
	}

	require.LessOrEqual(t, max(len(b.topics), len(th.topics)), maxTopics)
	require.LessOrEqual(t, max(len(b.deferredAttempts), len(th.successesAtFailure), len(th.delayedUntried)), maxRows)
}
