//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// later returns a due time that no sequence reaches, and that differs from every backoff.
func later() time.Time { return time.Now().Add(48 * time.Hour) }

// A change is a call of Cancel or Reschedule.
type change func(context.Context) (inbox.ChangeResult, error)

// transact makes a change in a transaction of the caller. A committed change may instead use a transaction of its own.
func transact(t *rapid.T, store controlledStore, commit bool, apply change) change {
	if commit && oneIn(t, 2) {
		return apply
	}

	return func(ctx context.Context) (result inbox.ChangeResult, err error) {
		err = store.UnitOfWork().Do(ctx, func(ctx context.Context) (err error) {
			if result, err = apply(ctx); err == nil && !commit {
				return errInjected
			}
			return err
		})
		if errors.Is(err, errInjected) {
			return result, nil
		}

		return result, err
	}
}

// checkDueTimes requires that no scheduled message runs early.
func (m *model) checkDueTimes(runs []run) error {
	for _, run := range runs {
		if r := m.record(idOf(run.msg)); r != nil && r.scheduled {
			return fmt.Errorf("early: %s ran before its due time", r.id)
		}
	}
	return nil
}

// findings returns what Find reports about a message, once it is not claimed. A blocked message can remain claimed for a moment
// after the failure of its predecessor.
func (m *machine) findings(r *record) (found []inbox.Finding) {
	m.await("the end of the claim of "+r.id, func() (err error) {
		found, err = m.sys.inbox.Find(m.ctx, inboxstore.Lookup{Consumer: m.cfg.consumer(r.topic), MessageID: r.id})
		if slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateRunning }) {
			return fmt.Errorf("stuck: %s is still running", r.id)
		}
		return err
	})

	for i := range found {
		found[i].Now = time.Time{}
	}

	return found
}

func (m *machine) checkUnchanged(r *record, before []inbox.Finding) error {
	if after := m.findings(r); !slices.Equal(before, after) {
		return fmt.Errorf("changed: %s went from %v to %v", r.id, before, after)
	}
	return nil
}

// request makes a change to an idle message and checks its result. It reports whether the change took effect.
func (m *machine) request(t *rapid.T, r *record, name string, commit bool, apply change) bool {
	m.logf("%s %s (commit: %t)", name, r.id, commit)
	before := m.findings(r)
	result, err := transact(t, m.sys.inbox, commit, apply)(m.ctx)
	m.must(err)
	m.logf("    %+v", result)
	m.counts[fmt.Sprintf("%s in time: %t", name, result.InTime)]++

	want := r.listed
	switch renamed := m.cfg.Service != m.sys.app.cfg.Service; {
	case r.canceled && !renamed:
		want = name == "cancel"
	case r.listed && (!r.open || m.model.duplicate(r)), !r.listed && m.model.covered[m.model.id(r)] && r.effects == 0:
		want = result.InTime // the manual leaves leftover copies and partly purged cancellations open
	}

	if result.InTime != want {
		m.must(fmt.Errorf("in time: %s of %s returned %+v, but its state was %v", name, r.id, result, before))
	}
	if !commit || !result.InTime {
		m.must(m.checkUnchanged(r, before))
	}

	return commit && result.InTime
}

func (m *machine) cancelOf(r *record) change {
	return func(ctx context.Context) (inbox.ChangeResult, error) {
		return m.sys.inbox.Cancel(ctx, m.cfg.consumer(r.topic), r.id)
	}
}

func (m *machine) rescheduleOf(r *record, due time.Time) change {
	return func(ctx context.Context) (inbox.ChangeResult, error) {
		return m.sys.inbox.Reschedule(ctx, m.cfg.consumer(r.topic), r.id, due)
	}
}

func (m *machine) cancel(t *rapid.T, commit bool) call { return m.cancelRecord(t, m.target(t), commit) }

func (m *machine) cancelRecord(t *rapid.T, r *record, commit bool) call {
	return func() error {
		if m.request(t, r, "cancel", commit, m.cancelOf(r)) && !r.canceled {
			m.noteCanceled(r)
		}
		return nil
	}
}

// noteCanceled records the cancellation of r, and that of the accepted duplicate that had its idempotency key.
func (m *machine) noteCanceled(r *record) {
	m.model.cancel(r)

	for _, other := range m.model.records {
		if other.canceled || !other.listed || !m.model.duplicate(other) {
			continue
		}

		if slices.ContainsFunc(m.findings(other), func(f inbox.Finding) bool { return f.State == inbox.StateCanceled }) {
			m.counts["cancel an accepted duplicate"]++
			m.model.cancel(other)
		}
	}
}

// cancelWithDuplicate cancels a failed message after another message with its idempotency key was scheduled. Neither may have an effect.
func (m *machine) cancelWithDuplicate(t *rapid.T) call {
	r := m.drawHealthy(t)
	if m.cfg.IdempotencyKeys {
		r.body += body("/key-" + r.id)
	}

	m.sys.app.setFault(r.id, fault{"error", -1})
	m.must(m.sendRecord(t, r)())
	m.settle()
	other := m.healthyRecord(t, r.order)
	other.topic = r.topic
	other.tenant = r.tenant
	other.body = other.body + body("/"+r.body.key())
	m.must(m.accept(other, later())())
	other.scheduled = true
	m.settle()

	return m.cancelRecord(t, r, true)
}

func (m *machine) reschedule(t *rapid.T, commit bool) call {
	r := m.target(t)
	postpone := oneIn(t, 2)
	name := "advance"
	due := time.Now().Add(-time.Hour)
	if postpone {
		due = later()
		name = "postpone"
	}

	return func() error {
		if !m.request(t, r, name, commit, m.rescheduleOf(r, due)) {
			return nil
		}

		r.scheduled = postpone
		r.postponed = postpone
		r.timed = true

		found := m.findings(r)
		if slices.ContainsFunc(found, func(f inbox.Finding) bool { return time.Until(f.At) > 24*time.Hour }) != postpone {
			return fmt.Errorf("due time: %s was rescheduled to %v, but its state is %v", r.id, due, found)
		}

		return nil
	}
}

// cancelDuringDelivery accepts either result. If the cancellation is in time, the delivery must have no effect.
func (m *machine) cancelDuringDelivery(t *rapid.T) call {
	r := m.target(t)
	point := pick(t, "before", "inside", "after")
	m.overlapping = true
	m.model.overlapped = true
	defer func() { m.overlapping = false }()

	m.logf("cancel %s %s the handler, after:", r.id, point)
	start := m.advance
	if oneIn(t, 2) {
		start = func(r *record) call { return m.sendRecord(t, r) }
	}

	deliver := start(r)
	cancel := transact(t, m.sys.inbox, true, m.cancelOf(r))
	return func() error {
		var result inbox.ChangeResult
		err := m.sys.app.overlap(point, []call{deliver, func() (err error) { result, err = cancel(m.ctx); return err }})
		m.logf("    %+v", result)
		if result.InTime && !r.canceled {
			m.noteCanceled(r)
		}
		return err
	}
}

// advance makes a message due.
func (m *machine) advance(r *record) call {
	m.logf("advance %s", r.id)
	r.scheduled = false
	r.timed = true
	return func() error {
		_, err := m.rescheduleOf(r, time.Now().Add(-time.Hour))(m.ctx)
		return err
	}
}

// advanceScheduled makes the messages due that RetryNow does not reach.
func (m *machine) advanceScheduled() {
	for _, row := range m.last.pending {
		if r := m.model.record(row.id); row.backoff && (r.postponed || !m.last.waiting.has(row.id)) {
			m.must(m.advance(r)())
			m.settle()
		}
	}
}

// resendCanceled sends each canceled message again, after a purge that is within the retention.
func (m *machine) resendCanceled() {
	for _, r := range m.model.records {
		if !r.canceled {
			continue
		}

		m.logf("purge within the retention")
		_, inboxErr := m.sys.inbox.Purge(m.ctx, inboxstore.Retention{Processed: time.Hour, Stored: time.Hour, Dead: time.Hour}, 1000)
		_, outboxErr := m.sys.outbox.Purge(m.ctx, outboxstore.PurgePolicy{Forwarded: time.Hour})
		m.must(errors.Join(inboxErr, outboxErr, m.purgePayloads(r)))
		m.must(m.sendRecord(m.t, r)())
		m.settle()
	}
}
