//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const maxEvents = 8

// An operation draws its arguments and updates the model. The returned call then acts on the system.
type (
	operation func(*rapid.T) call
	call      func() error
)

// step runs one of the applicable operations. Repeated entries are weights.
func (m *machine) step(t *rapid.T) {
	ops := append(m.requeueOperations(), m.send, m.send, m.send, m.send, m.send, m.send, m.overlap, m.overlap)
	if len(m.model.records) > 0 {
		ops = append(ops, m.changeFault, m.restart)
	}

	// The outbox would skip the output of a second effect while it holds the output of the first.
	if len(m.model.records) > 0 && m.model.pausedOutput == nil {
		ops = append(ops, m.purge)
	}
	if m.cfg.OrderingKeys && !m.cfg.Chain && len(m.model.records) < maxEvents {
		ops = append(ops, m.scheduleWithKey)
	}
	if len(m.last.dead) > 0 {
		ops = append(ops, m.edit, m.discard)
	}
	if len(m.planned) > 0 {
		ops = append(ops, m.control, m.control, m.control, m.control)
	}

	if len(m.model.paused) > 0 || m.model.pausedOutput != nil {
		ops = append(ops, m.resume, m.resume)
	}

	m.apply(t, pick(t, ops...))
}

func (m *machine) apply(t *rapid.T, op operation) {
	m.must(op(t)())
	m.settle()
}

func (m *machine) requeueOperations() (ops []operation) {
	if len(m.last.waiting) > 0 {
		ops = append(ops, m.retry, m.retry, m.giveUp)
	}
	if len(m.last.dead) > 0 {
		ops = append(ops, m.replay, m.replay)
	}
	return ops
}

func (m *machine) overlap(t *rapid.T) call {
	m.overlapping = true
	m.model.overlapped = true
	defer func() { m.overlapping = false }()

	point := pick(t, "before", "inside", "after")
	m.logf("overlap, pausing %s the handler {", point)

	ops := []operation{pick(t, append(m.requeueOperations(), m.send)...), m.send, m.send, m.send}[:pick(t, 2, 2, 3, 4)]
	if oneIn(t, 3) {
		slices.Reverse(ops)
	}

	var calls []call
	for _, op := range ops {
		calls = append(calls, op(t))
	}

	m.logf("}")
	return func() error { return m.sys.app.overlap(point, calls) }
}

// send delivers or accepts a new event, or repeats an earlier event.
func (m *machine) send(t *rapid.T) call {
	if n := len(m.model.records); n >= maxEvents || (n > 0 && oneIn(t, 2)) {
		return m.sendRecord(t, pick(t, m.model.records...))
	}
	return m.sendRecord(t, m.newRecord(t, m.drawEvent(t)))
}

func (m *machine) drawEvent(t *rapid.T) event {
	return drawEvent(t, m.cfg, fmt.Sprint("m", len(m.model.records)+1))
}

func (m *machine) newRecord(t *rapid.T, e event) *record {
	r := &record{event: e}
	m.model.records = append(m.model.records, r)
	f := m.drawFault(t)
	m.sys.app.setFault(r.id, f)
	m.logf("new %s (%v)", describe(r.event), f)

	if m.cfg.DeadHook && oneIn(t, 2) {
		calls := pick(t, 1, 2, -1)
		m.sys.app.setHookFault(r.id, calls)
		m.logf("fail the hook of %s (calls: %d)", r.id, calls)
	}

	return r
}

// healthyRecord returns a new message that has neither a fault nor an idempotency key.
func (m *machine) healthyRecord(t *rapid.T, order string) *record {
	r := &record{event: m.drawEvent(t)}
	r.body = body(marker(r.id))
	r.order = order
	m.model.records = append(m.model.records, r)
	m.logf("new %s", describe(r.event))
	return r
}

func (m *machine) sendRecord(t *rapid.T, r *record) call {
	// A held delivery does not end before the resume, which an overlap cannot wait for.
	held := m.model.isPaused(r) && !m.cfg.storesPaused()

	// Chain would give a broker's message its own ordering key.
	otherKey := m.cfg.Chain && m.cfg.OrderingKeys && r.order != chainOrderingKey
	if m.cfg.InboxSubscriber || oneIn(t, 3) || (held && m.overlapping) || otherKey {
		return m.accept(r, time.Time{})
	}

	// A broker with one message in flight cannot ask for a rescue while another delivery is running.
	rescue := m.cfg.Rescues && oneIn(t, 2) && (!m.cfg.Limited || !m.overlapping)
	m.logf("deliver %s (rescue: %t)", r.id, rescue)
	r.copied = r.copied || (m.model.isPaused(r) && (r.viaBroker || r.viaAccept))
	r.viaBroker = true

	// The inbox must know the key, also for a message that is paused or blocked.
	passes := !rescue && !m.sys.app.rejects(r.id) && !r.queued && !m.overlapping
	m.model.arrive(r, m.overlapping || held)

	if passes && len(r.bodies) == 1 && !m.model.duplicate(r) {
		r.keyKnown = r.open
	}

	deliver := func() error { return m.sys.brokers[r.topic].deliver(r.forBroker(m.cfg), rescue) }
	if held {
		return m.resumeDuring(r, deliver)
	}

	return deliver
}

func (m *machine) accept(r *record, due time.Time) call {
	m.logf("accept %s", r.id)

	// During an overlap, an accepted message can die first, which frees its id.
	known := m.model.handled[m.model.id(r)] || (r.accepted && !m.overlapping)

	// After Service is set, a message handled under the bare name may be accepted and then skipped.
	mustRefuse := known && m.cfg.Service == m.sys.app.cfg.Service
	sequential := !m.overlapping
	mustConflict := m.model.isJudgedAsCanceled(r) && sequential && m.cfg.Service == m.sys.app.cfg.Service
	r.viaAccept = true
	r.mainQueue = true
	r.timed = r.timed || !due.IsZero()
	m.model.arrive(r, m.overlapping || !r.accepted)

	envelope := m.envelope(r, due)
	return func() error {
		results, err := m.sys.inbox.AcceptOwn(m.ctx, envelope)
		if errors.Is(err, outboxstore.ErrConflict) {
			return m.model.checkConflict(r, results, sequential)
		}
		if err != nil {
			return err
		}

		if mustConflict {
			return fmt.Errorf("canceled: Accept reports no conflict for %s", r.id)
		}
		if results[0].Outcome != inboxstore.Accepted {
			return nil
		}

		if mustRefuse {
			return fmt.Errorf("accepted twice: %s is already accepted or handled", r.id)
		}

		if sequential {
			r.accepted = r.open
			r.keyKnown = r.open
		}

		return nil
	}
}

func (m *machine) envelope(r *record, due time.Time) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: m.cfg.consumer(r.topic),
		Topic: r.topic, Message: r.forAccept(m.sys.storesEncoded()), Tenant: r.tenant, IdempotencyKey: r.body.key(), OrderingKey: r.order,
		DueAt: due}
}

func (m *machine) drawFault(t *rapid.T) fault {
	kinds := []string{"", "", "", "error", "error", "error", "permanent", "panic", "transient", "nack"}
	if m.cfg.Rejects {
		kinds = append(kinds, "reject", "reject")
	}

	f := fault{pick(t, kinds...), pick(t, 1, 2, -1)}
	if f.kind == "nack" && f.tries < 0 { // nacks spend no attempts, so the system would never be idle
		f.tries = 3
	}

	return f
}

func (m *machine) changeFault(t *rapid.T) call {
	r := pick(t, m.model.records...)
	f := m.drawFault(t)
	m.logf("set fault of %s (%v)", r.id, f)
	return func() error { m.sys.app.setFault(r.id, f); return nil }
}

// oneOrAll selects the rows for an operator's action.
func oneOrAll(t *rapid.T, all rows) rows {
	if oneIn(t, 2) {
		return all
	}
	return rows{pick(t, all...)}
}

func (m *machine) change(name string, selected rows, method func(context.Context, ...int64) (inboxstore.Changed, error)) call {
	m.logf("%s %v", name, selected)
	return func() error {
		// No row has the number 0. It makes the store use its statements for a page even for one message.
		_, err := method(m.ctx, append(selected.seqs(), 0)...)
		return err
	}
}

func (m *machine) retry(t *rapid.T) call { return m.retryRows(oneOrAll(t, m.last.waiting)) }

func (m *machine) retryRows(selected rows) call {
	for _, row := range selected {
		m.model.record(row.id).scheduled = false
	}
	return m.change("retry", selected, m.sys.inbox.RetryNow)
}

func (m *machine) giveUp(t *rapid.T) call {
	// The model takes a dead row for its message, which the extra row of an accepted or processed message is not.
	selected := slices.DeleteFunc(slices.Clone(oneOrAll(t, m.last.waiting)), func(r row) bool { return r.extra })
	for _, row := range selected {
		m.model.record(row.id).givenUp = true
	}
	return m.change("give up", selected, m.sys.inbox.GiveUp)
}

func (m *machine) replay(t *rapid.T) call { return m.replayRows(oneOrAll(t, m.last.dead)) }

func (m *machine) replayRows(selected rows) call {
	for rank, row := range selected {
		m.model.replay(m.model.record(row.id), rank)
	}
	return m.change("replay", selected, m.sys.inbox.ReplayDead)
}

func (m *machine) discard(t *rapid.T) call {
	selected := oneOrAll(t, m.last.dead)
	m.removeDead(selected)
	return m.change("discard", selected, m.sys.inbox.DiscardDead)
}

func (m *machine) removeDead(dead rows) {
	for _, row := range dead {
		if r := m.model.record(row.id); !r.queued {
			r.close()
		}
	}
}

func (m *machine) edit(t *rapid.T) call {
	row := pick(t, m.last.dead...)
	r := m.model.record(row.id)
	key := drawKey(t, m.cfg)
	if r.viaAccept { // an accepted message keeps the key of its envelope
		key = r.body.key()
	}

	edited := body(fmt.Sprintf("%sv%d/%s", marker(r.id), len(m.history), key))
	m.logf("edit %s to %s", r.id, edited)

	return func() error {
		changed, err := m.sys.inbox.EditDead(m.ctx, row.seq, inboxstore.Edit{Payload: edited.payload(m.sys.storesEncoded()), By: "operator"})
		if changed.Changed > 0 {
			m.model.edit(r, edited)
		}
		return err
	}
}

// purge expires all handled and published messages, and sometimes the dead messages too.
func (m *machine) purge(t *rapid.T) call {
	keep := inboxstore.Retention{Processed: time.Microsecond, Stored: time.Microsecond}
	if oneIn(t, 4) {
		keep.Dead = time.Microsecond
		m.removeDead(m.last.dead)
	}

	m.logf("purge (dead messages: %t)", keep.Dead > 0)
	m.model.purge()

	// A record of the hook under the former consumer name does not wait for a message under the new name.
	m.model.purgeHooks(func(id string) bool {
		return m.last.stored(id) && keep.Dead == 0 && m.cfg.Service == m.sys.app.cfg.Service
	})

	return func() error {
		m.awaitEmptyOutbox()
		awaitClockTick()
		_, inboxErr := m.sys.inbox.Purge(m.ctx, keep, 1000)
		_, outboxErr := m.sys.outbox.Purge(m.ctx, outboxstore.PurgePolicy{Forwarded: time.Microsecond})
		return errors.Join(inboxErr, outboxErr)
	}
}

func (m *machine) awaitEmptyOutbox() {
	m.await("an empty outbox", func() error {
		stats, err := m.sys.outbox.Stats(m.ctx)
		if stats.Pending+stats.Leased+stats.Dead > 0 {
			return fmt.Errorf("output: the outbox is not empty: %+v", stats)
		}
		return err
	})
}

// awaitClockTick puts existing timestamps in the past. SQLite's clock has millisecond resolution.
func awaitClockTick() { time.Sleep(1100 * time.Microsecond) }

func (m *machine) restart(t *rapid.T) call {
	// The model's switch does not copy a pause to the new name.
	isPaused := slices.ContainsFunc(m.cfg.consumers(), func(name string) bool { return m.model.paused[name] })
	setService := !m.cfg.Service && !m.cfg.Chain && oneIn(t, 2) && !isPaused
	m.logf("restart (set Service: %t)", setService)

	return func() error {
		m.must(m.sys.stop())
		if setService {
			return m.startWithService()
		}
		return m.sys.start()
	}
}

// startWithService switches the consumers as an earlier release has. It requires that messages stored under the bare
// name stay visible there.
func (m *machine) startWithService() error {
	former := m.cfg
	m.cfg.Service = true
	awaitClockTick()

	if !m.cfg.InboxSubscriber {
		for _, consumer := range m.cfg.consumers() {
			m.must(inboxtest.RecordSwitch(m.ctx, m.sys.inbox.UnitOfWork(), consumer))
		}
	}

	if err := m.sys.start(); err != nil || m.cfg.InboxSubscriber { // a subscriber's consumer keeps its name
		return err
	}

	snap, err := m.sys.observe(m.ctx, former, m.model.records)
	if err != nil {
		return err
	}

	for _, r := range m.model.owed() {
		if !snap.stored(r.id) {
			return fmt.Errorf("lost: %s is not visible under the bare name", r.id)
		}
	}

	for _, r := range m.model.records {
		if r.open {
			m.model.strand(r)
		}
	}

	return nil
}
