//go:build extended

package lifecycle_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// machine applies each operation to both the system and the model.
type machine struct {
	t           *rapid.T
	ctx         context.Context
	cfg         config
	sys         *system
	model       *model
	last        snapshot
	reported    int // the number of runs in the history
	overlapping bool
	history     []string
	planned     []control // the controls that the sequence has yet to run
	counts      coverage
}

func newMachine(t *rapid.T, cfg config, db *database, counts coverage) *machine {
	m := &machine{t: t, ctx: context.Background(), cfg: cfg, counts: counts}
	m.planControls(t)
	m.sys = newSystem(&m.cfg, db)

	m.model = &model{
		cfg: &m.cfg, now: span{1, stepLength},
		handled: map[identity]bool{}, covered: map[identity]bool{}, compensated: map[identity]bool{}, applied: map[int]bool{},
		withdrawn: map[identity]bool{}, paused: map[string]bool{}, pauseEnds: map[string]pauseEnd{},
	}

	m.logf("config: %s", describe(m.cfg))
	m.must(db.clear())
	t.Cleanup(func() { m.must(m.sys.stop()) })

	m.must(m.sys.start())
	return m
}

// run applies a sequence of operations.
func (m *machine) run(t *rapid.T) {
	t.Repeat(map[string]func(*rapid.T){"step": m.step})
	for len(m.planned) > 0 {
		m.apply(t, m.control)
	}

	m.apply(t, m.downtime)

	m.drain()
	m.eraseOutput()
}

// describe prints a struct without its empty fields.
func describe(value any) string {
	var fields []string
	for field := range strings.FieldsSeq(strings.Trim(fmt.Sprintf("%+v", value), "{}")) {
		if !strings.HasSuffix(field, ":false") && !strings.HasSuffix(field, ":") {
			fields = append(fields, strings.TrimSuffix(field, ":true"))
		}
	}
	return strings.Join(fields, " ")
}

func (m *machine) logf(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

// outcome describes the last snapshot and the handler runs that are not yet in the history.
func (m *machine) outcome() string {
	text := "    =>"
	for _, run := range m.last.runs[m.reported:] {
		text += " " + idOf(run.msg) + map[bool]string{true: ":committed", false: ":failed"}[run.committed]
	}
	return text + m.last.String()
}

func (m *machine) must(err error) {
	if err != nil {
		m.t.Fatalf("%v\n%s\n%s\n", err, strings.Join(m.history, "\n"), m.outcome())
	}
}

// await waits until check succeeds. A failure shows the history of the sequence.
func (m *machine) await(what string, check func() error) {
	m.must(testutil.Poll(what, check, testutil.Within(*timeout)))
}

// settle ends a step: it waits until the system is idle and checks all invariants.
func (m *machine) settle() {
	before := m.last
	m.await("the system to become idle", func() error {
		waitAtMost(func() bool { return m.sys.app.active.Load() == 0 }) // a snapshot is expensive
		snap, err := m.sys.observe(m.ctx, m.cfg, m.model.records)
		m.must(err)
		m.last = snap
		m.must(m.model.checkPauses(before, snap))
		m.must(m.model.checkDueTimes(snap.runs[m.reported:]))
		m.must(m.model.applyRuns(snap.runs))
		return cmp.Or(m.model.checkIdle(snap), m.model.checkReceipts(snap))
	})

	m.must(m.model.checkOrder(m.last))
	m.must(m.model.checkHooks(m.last))
	m.must(m.model.checkCompensated(m.last))
	m.must(m.model.checkAttempts(before, m.last.runs[m.reported:]))
	m.must(m.checkErased())
	m.model.endStep(m.last)
	m.logf("%s", m.outcome())
	m.reported = len(m.last.runs)
}

// drain ends a sequence. Without faults, retries and replays must give every remaining message its effect.
func (m *machine) drain() {
	m.logf("clear all faults")
	for _, r := range m.model.records {
		m.sys.app.setFault(r.id, fault{})
		m.sys.app.setHookFault(r.id, 0)
	}

	m.resumeAll()
	m.resendCanceled()

	for round := 0; ; round++ {
		m.advanceScheduled()
		if len(m.last.waiting) > 0 {
			m.must(m.retryRows(m.last.waiting)())
			m.settle()
		}

		if len(m.last.dead) > 0 {
			m.must(m.replayRows(m.last.dead)())
			m.settle()
		}

		owed := m.model.owed()
		if len(owed) == 0 {
			return
		}
		if round == max(maxEvents, len(m.model.records)) {
			m.must(fmt.Errorf("stuck: retries and replays do not run %s", owed[0].id))
		}
	}
}
