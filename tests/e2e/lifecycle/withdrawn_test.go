//go:build extended

package lifecycle_test

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// eraseID erases a message that does not hold its idempotency key. Only its id stays in use.
func (m *model) eraseID(r *record) {
	m.withdraw(m.id(r))
	m.covered[m.id(r)] = true
	r.canceled = true
	r.touched = true
	r.close()
}

// keyAccepted reports whether another, accepted message holds the idempotency key of r. Unlike Cancel, an erasure
// of r does not withdraw that message, so it must still have its effect.
func (m *model) keyAccepted(r *record) bool {
	return len(r.bodies) == 1 && slices.ContainsFunc(m.records, func(other *record) bool {
		accepted := other.accepted || !other.viaBroker // an overlapping Accept does not set accepted
		return other != r && other.queued && accepted && m.key(other, other.body) == m.key(r, r.bodies[0])
	})
}

// eraseProcessed erases a message that may have had its effect. It then has no other, even if its consumer is forgotten.
func (m *model) eraseProcessed(r *record) {
	r.retained = r.retained || m.covered[m.id(r)] // its inbox row may have outlasted a purge
	if !m.handled[m.id(r)] || r.canceled {
		return
	}
	m.withdrawn[m.id(r)] = true
	if len(r.bodies) == 1 {
		m.withdrawn[m.key(r, r.bodies[0])] = true
	}
}

// hadKeyOf reports whether other has ever had the idempotency key with which r is sent.
func (m *model) hadKeyOf(other, r *record) bool {
	return slices.ContainsFunc(other.keys, func(key string) bool { return m.key(other, body("/"+key)) == m.key(r, r.body) })
}

// isJudgedAsCanceled reports whether Accept must find r canceled. A key is compared before an ID, so r is a duplicate if
// a message that is not canceled has taken its key.
func (m *model) isJudgedAsCanceled(r *record) bool {
	return r.canceled && !slices.ContainsFunc(m.records, func(other *record) bool { return !other.canceled && m.hadKeyOf(other, r) })
}

// checkConflict requires a reason for an ErrConflict from the Accept of r. A producer never changes a message, so its ID
// or key must have been canceled, or an operator must have changed its key. A cancellation can overlap with the call.
func (m *model) checkConflict(r *record, results []inboxstore.Result, sequential bool) error {
	if len(results) != 1 || !results[0].Conflict || results[0].Outcome == inboxstore.Accepted {
		return fmt.Errorf("conflict: the Accept of %s has the results %+v", r.id, results)
	}
	if !sequential {
		return nil
	}

	withdrawn := slices.ContainsFunc(m.records, func(other *record) bool {
		return (other.canceled || other.retained) && (other == r || m.hadKeyOf(other, r))
	})
	hadOtherKey := slices.ContainsFunc(r.keys, func(key string) bool { return bothSetAndDiffer(key, r.body.key()) })
	if !withdrawn && !hadOtherKey {
		return fmt.Errorf("conflict: Accept rejects %s, which is neither canceled nor changed", r.id)
	}

	return nil
}

// drawHealthy is like healthyRecord, with an ordering key that a broker's delivery has too.
func (m *machine) drawHealthy(t *rapid.T) *record {
	e := m.drawEvent(t)
	r := m.healthyRecord(t, e.order)
	r.topic = e.topic
	return r
}

// withdrawClaimed cancels, reschedules or erases a message that is claimed together with its predecessor, which is held before its
// handler. The change must be in time, and the handler must not start.
func (m *machine) withdrawClaimed(t *rapid.T) call {
	head := m.drawHealthy(t)
	if head.order == "" { // a successor would not wait
		return m.accept(head, time.Time{})
	}

	blocked := m.model.isPaused(head) || slices.ContainsFunc(m.model.records, func(r *record) bool { return r.listed && m.model.sameQueue(r, head) })
	r := m.healthyRecord(t, head.order)
	r.topic = head.topic
	name := pick(t, "cancel", "postpone", "erase")
	m.logf("accept %s and %s, and %s the second while the first is held", head.id, r.id, name)

	for _, each := range []*record{head, r} {
		each.viaAccept = true
		each.mainQueue = true
		m.model.arrive(each, true)
		each.accepted = true
		each.keyKnown = true
	}

	apply := m.cancelOf(r)
	if name == "postpone" {
		apply = m.rescheduleOf(r, later())
	}

	return func() error {
		g := m.sys.app.closeGate("before")
		_, err := m.sys.inbox.AcceptOwn(m.ctx, m.envelope(head, time.Time{}), m.envelope(r, time.Time{}))
		if err == nil && !blocked {
			select {
			case <-g.reached:
			case <-time.After(*timeout):
				err = fmt.Errorf("stuck: %s is not delivered", head.id)
			}
		}

		var inTime bool
		if name == "erase" {
			result, eraseErr := m.sys.inbox.Erase(m.ctx, inbox.Erasure{MessageID: r.id})
			inTime = result.Canceled == 1
			err = errors.Join(err, eraseErr)
		} else {
			result, changeErr := apply(m.ctx)
			inTime = result.InTime
			err = errors.Join(err, changeErr)
		}

		close(g.open)
		m.counts[name+" a claimed message"]++

		if err == nil && !inTime {
			err = fmt.Errorf("in time: it was too late to %s %s, which had not started", name, r.id)
		}

		if name == "postpone" {
			r.scheduled = true
			r.postponed = true
			r.timed = true
		} else {
			m.model.cancel(r)
			r.erased = name == "erase"
		}

		m.must(err)
		m.settle()

		if slices.ContainsFunc(m.last.runs, func(run run) bool { return idOf(run.msg) == r.id }) {
			return fmt.Errorf("canceled: the handler has started for %s", r.id)
		}

		return nil
	}
}

// eraseAndCorrect erases a dead message, and sends another message with its idempotency key.
func (m *machine) eraseAndCorrect(t *rapid.T) call {
	wrong := m.drawHealthy(t)
	if m.cfg.IdempotencyKeys {
		wrong.body += body("/key-" + wrong.id)
	}

	m.sys.app.setFault(wrong.id, fault{"permanent", -1})
	m.must(m.accept(wrong, time.Time{})())
	m.settle()
	m.must(m.erase(inbox.Erasure{MessageID: wrong.id}, wrong))
	m.settle()
	right := m.drawHealthy(t)
	right.topic = wrong.topic
	right.order = wrong.order
	right.tenant = wrong.tenant
	right.body = right.body + body("/"+wrong.body.key())
	m.counts["correct an erased message"]++

	return m.accept(right, time.Time{})
}

// eraseInHandler lets a handler erase its own message. The message must have its effect, and lose its data.
func (m *machine) eraseInHandler(t *rapid.T) call {
	r := m.drawHealthy(t)
	m.logf("the handler of %s erases it", r.id)

	var erase message.NoPublishHandlerFunc = func(msg *message.Message) (err error) {
		if idOf(msg) == r.id {
			_, err = m.sys.inbox.Erase(msg.Context(), inbox.Erasure{MessageID: r.id})
		}
		return err
	}

	send := m.sendRecord(t, r)
	return func() error {
		m.sys.app.inside.Store(&erase)
		defer m.sys.app.inside.Store(nil)

		m.must(send())
		m.settle()

		if r.effects == 0 { // it is paused or blocked
			return nil
		}

		m.model.eraseProcessed(r)
		m.counts["erase in the handler"]++

		if found := m.findings(r); len(found) != 1 || found[0].State != inbox.StateHandled {
			return fmt.Errorf("erased: %s has erased itself, and its state is %v", r.id, found)
		}

		return m.checkNoData([]*record{r})
	}
}

// purgePayloads requires that a canceled or erased message stays so when its content is purged.
func (m *machine) purgePayloads(r *record) error {
	marks := func() (marks [2]bool) {
		for _, f := range m.findings(r) {
			marks[0] = marks[0] || f.State == inbox.StateCanceled
			marks[1] = marks[1] || (f.Erased && f.State != inbox.StateEdited)
		}
		return marks
	}

	m.logf("purge the payloads")
	before := marks()
	awaitClockTick()

	_, err := m.sys.inbox.Purge(m.ctx, inboxstore.Retention{Processed: time.Hour, Stored: time.Microsecond}, 1000)
	if after := marks(); err == nil && after != before {
		return fmt.Errorf("canceled: the purge changed whether %s is canceled and erased from %v to %v", r.id, before, after)
	}

	return err
}
