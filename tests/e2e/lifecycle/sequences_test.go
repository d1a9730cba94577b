//go:build extended

package lifecycle_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// Random runs rarely draw these sequences. A seed would select another sequence after any change of the generator.
func TestRareSequencesMatchModel(t *testing.T) {
	for name, sequence := range map[string]struct {
		cfg config
		run func(*machine)
	}{
		"erase a duplicate of an accepted message": {config{Unordered: true, IdempotencyKeys: true}, (*machine).eraseDuplicate},
		"resend a compensated message":             {config{Unordered: true, IdempotencyKeys: true, DeadHook: true}, (*machine).resendCompensated},
		"replay past a scheduled message":          {config{Ordered: true}, (*machine).replayPastScheduled},
		"send a rejected message twice in a pause": {config{Unordered: true, Tenants: true, Rejects: true}, (*machine).overlapRejected},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := sequence.cfg
			cfg.Mode = "transactional"
			cfg.Topics = []string{"orders"}
			cfg.Tries = 1
			cfg.MaxAttempts = 2

			db := openDatabase(t, "sqlite")
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				m := newMachine(t, cfg, db, coverage{})
				sequence.run(m)
				m.drain()
			})
		})
	}
}

func (m *machine) do(c call) {
	m.must(c())
	m.settle()
}

func (m *machine) pauseBilling() {
	m.must(m.setPause(m.sys.inbox, "billing", false, true))
	m.model.paused["billing"] = true
}

func (m *machine) eraseDuplicate() {
	first := m.drawHealthy(m.t)
	second := m.drawHealthy(m.t)
	first.body = first.body + "/k1"
	second.body = second.body + "/k1"
	second.tenant = first.tenant
	m.pauseBilling()
	m.do(m.accept(first, time.Time{}))
	m.do(m.sendRecord(m.t, second))
	m.do(func() error { return m.erase(inbox.Erasure{MessageID: second.id}, second) })
}

func (m *machine) replayPastScheduled() {
	head := m.drawHealthy(m.t)
	r := m.drawHealthy(m.t)
	m.do(m.accept(head, later()))
	m.sys.app.setFault(r.id, fault{"permanent", -1})
	m.do(m.sendRecord(m.t, r))
	r.mainQueue = true // as after an Accept that overlaps with the delivery

	if len(m.last.dead) == 0 {
		return // it was accepted, so it is blocked
	}

	m.do(m.replayRows(m.last.dead))
	if !m.last.dead.has(r.id) {
		m.t.Fatalf("the step ended before %s had run", r.id)
	}
}

func (m *machine) resendCompensated() {
	original := m.drawHealthy(m.t)
	twin := m.drawHealthy(m.t)
	original.body += "/k1"
	twin.body += "/k1"

	m.sys.app.setFault(original.id, fault{"permanent", 1})
	for _, r := range []*record{original, original, twin} {
		m.do(m.sendRecord(m.t, r))
	}

	if original.effects+twin.effects > 0 || !m.last.dead.has(original.id) {
		m.t.Fatalf("a duplicate has replaced the dead letter of %s", original.id)
	}
}

func (m *machine) overlapRejected() {
	r := m.drawHealthy(m.t)
	m.sys.app.setFault(r.id, fault{"reject", -1})
	m.pauseBilling()
	m.overlapping = true
	m.model.overlapped = true
	first := m.sendRecord(m.t, r)
	second := m.sendRecord(m.t, r)
	m.overlapping = false
	m.must(second()) // the calls of an overlap can run in any order
	m.do(first)
}
