package delivery

import (
	"sync"
	"sync/atomic"
)

// IntakeCallers tracks which consumers of an inbox store call throttle.Intake, so that only their handlers pay for a
// [WriteWatch].
//
// A watch must begin before the handler's first statement, which can precede its first call of an intake. Once the
// store has an intake, every consumer is therefore watched for its first runs, and afterward only if it has called one.
type IntakeCallers struct {
	hasIntake atomic.Bool

	mu         sync.Mutex
	byConsumer map[string]intakeCaller
}

type intakeCaller struct {
	runs        int // counted up to trialRuns
	callsIntake bool
}

// trialRuns is the number of runs for which a consumer is watched without calling an intake. It exceeds 1, because a
// handler can filter its messages.
const trialRuns = 1000

// AddIntake records that the application has created an intake for the store.
func (c *IntakeCallers) AddIntake() { c.hasIntake.Store(true) }

// RecordCall records that the handler of consumer has called an intake.
func (c *IntakeCallers) RecordCall(consumer string) {
	c.update(consumer, func(caller *intakeCaller) { caller.callsIntake = true })
}

// BeginRun counts a run of the consumer's handler, and reports whether it needs a watch.
func (c *IntakeCallers) BeginRun(consumer string) (watch bool) {
	if !c.hasIntake.Load() {
		return false
	}

	c.update(consumer, func(caller *intakeCaller) {
		onTrial := caller.runs < trialRuns
		if onTrial {
			caller.runs++
		}
		watch = onTrial || caller.callsIntake
	})
	return watch
}

func (c *IntakeCallers) update(consumer string, change func(*intakeCaller)) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byConsumer == nil {
		c.byConsumer = map[string]intakeCaller{}
	}

	caller := c.byConsumer[consumer]
	change(&caller)
	c.byConsumer[consumer] = caller
}
