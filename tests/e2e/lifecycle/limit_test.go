//go:build extended

package lifecycle_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// oneInFlight declares an in-flight limit of one message.
type oneInFlight struct{}

func (oneInFlight) InFlight() int { return 1 }

// withLimit adds the method InFlight to a broker, and keeps its other methods.
func withLimit(source message.Subscriber) message.Subscriber {
	if ordered, ok := source.(orderedBroker); ok {
		return struct {
			orderedBroker
			oneInFlight
		}{orderedBroker: ordered}
	}

	return struct {
		*broker
		oneInFlight
	}{broker: source.(*broker)}
}

// withdrawWaiting cancels or reschedules an accepted message while a broker's message occupies the in-flight limit. The change must
// be in time, and the handler must not start.
func (m *machine) withdrawWaiting(t *rapid.T) call {
	if !m.cfg.Limited {
		return func() error { return nil }
	}

	m.resumeAll()
	busy := m.drawHealthy(t)
	blocked := func() bool {
		return slices.ContainsFunc(m.model.records, func(other *record) bool { return (other.listed || other.copied) && m.model.sameQueue(other, busy) })
	}
	if blocked() && !m.cfg.Ordered { // which keys are blocked depends on the goroutine schedule, and the default run needs this operation
		busy.order = ""
	}

	r := m.healthyRecord(t, busy.order)
	name := pick(t, "cancel", "cancel", "postpone")
	r.topic = busy.topic

	if blocked() {
		return m.accept(r, time.Time{}) // both messages would be blocked
	}

	m.logf("deliver %s, and %s %s while it waits for the in-flight limit", busy.id, name, r.id)
	busy.viaBroker = true
	m.model.arrive(busy, false)
	accept := m.accept(r, time.Time{})

	apply := m.cancelOf(r)
	if name == "postpone" {
		apply = m.rescheduleOf(r, later())
	}

	return func() error {
		g := m.sys.app.closeGate("before")
		delivered := make(chan error, 1)
		go func() { delivered <- m.sys.brokers[busy.topic].deliver(busy.forBroker(m.cfg), false) }()

		result, err := func() (result inbox.ChangeResult, _ error) {
			defer close(g.open)

			// The ack comes first if the message is stored behind a paused backlog.
			history := testutil.Showing(func() string { return strings.Join(m.history, "\n") + "\n" + m.outcome() })
			testutil.Receive(m.t, busy.id+" to reach the middleware", g.reached, testutil.Within(*timeout), history)

			m.must(accept())
			m.awaitClaim(r)
			return apply(m.ctx)
		}()
		m.must(errors.Join(err, <-delivered))
		m.counts["withdraw at the in-flight limit"]++

		if !result.InTime {
			return fmt.Errorf("in time: it was too late to %s %s, which waited for the in-flight limit", name, r.id)
		}

		if name == "postpone" {
			r.scheduled = true
			r.postponed = true
			r.timed = true
		} else {
			m.model.cancel(r)
		}

		m.settle()
		if slices.ContainsFunc(m.last.runs, func(run run) bool { return idOf(run.msg) == r.id }) {
			return fmt.Errorf("canceled: the handler has started for %s", r.id)
		}

		return nil
	}
}

// awaitClaim waits until the subscriber has claimed a message, and then lets the delivery reach the in-flight limit.
func (m *machine) awaitClaim(r *record) {
	m.await("the claim of "+r.id, func() error {
		found, err := m.sys.inbox.Find(m.ctx, inbox.Lookup{Consumer: m.cfg.consumer(r.topic), MessageID: r.id})
		if err == nil && !slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateRunning }) {
			return fmt.Errorf("stuck: %s is not claimed", r.id)
		}
		return err
	})
	waitBriefly(nil)
}
