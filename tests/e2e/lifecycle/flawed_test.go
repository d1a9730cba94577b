//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// TestA28_B14_FlawedProgramsMatchModel runs a program whose middleware or handler has a flaw for some orders, such as
// a changed ID or a swallowed error. Each sequence deploys a corrected program at some point. After every step:
//   - The dead rows, the number of waiting rows and the committed writes are exactly those of the model.
//   - Every order is complete or has a row, unless an operator or a middleware has chosen to drop it.
//   - A write repeats only after the replay of a "reused-" row by its number, or after a purge of its record.
//   - No dead hook has run.
func TestA28_B14_FlawedProgramsMatchModel(t *testing.T) {
	t.Parallel()

	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				cfg := drawFlawedConfig(t)
				newFlawedMachine(t, db, cfg, counts, drawOrders(t, flawsOf(cfg))...).run()
			})

			required := []string{"deliver", "deliver in a pause", "accept", "restart", "purge", "replay", "replay all", "discard", "cancel", "erase"}
			for _, f := range flawsOf(flawedConfig{Mode: "transactional"}) {
				required = append(required, string(f))
			}

			counts.require(t, required...)
		})
	}
}

func drawFlawedConfig(t *rapid.T) flawedConfig {
	cfg := flawedConfig{Chain: oneIn(t, 3), Mode: "transactional", Tries: pick(t, 1, 2), OrderingKey: oneIn(t, 2)}
	if !cfg.Chain {
		// Chain stores a message after the decorators, so a new decorator would not apply to the existing rows.
		cfg.Decorator = oneIn(t, 2)
		cfg.Mode = pick(t, "transactional", "shared", "batch", "leased")
	}

	return cfg
}

func drawOrders(t *rapid.T, flaws []flaw) (orders []*order) {
	for i, f := range drawDistinct(t, flaws, 4) {
		// Accept deduplicates by the UUID, so the corrected program could not match an accepted copy with the broker's.
		o := &order{name: fmt.Sprint("o", i), flaw: f, viaBroker: true, viaAccept: f != fillsID}
		if f == changesID {
			o.viaAccept = oneIn(t, 3)
			o.viaBroker = !o.viaAccept
		}
		orders = append(orders, o)

		if f == changesID && o.viaBroker { // only the middleware tells these two apart
			orders = append(orders, &order{name: o.name + "-twin", flaw: f, viaBroker: true})
		}
	}

	return orders
}

// flawsOf returns the flaws that a program can have.
func flawsOf(cfg flawedConfig) []flaw {
	flaws := []flaw{noFlaw, changesID, fillsID, splits, splitsKeepingID, ignoresEarlyError, failsAfterCommit}
	if cfg.Mode == "leased" { // its handler has no transaction
		return flaws
	}

	flaws = append(flaws, ignoresLateError)
	if cfg.Mode != "shared" { // PostgreSQL rejects the commit of a shared transaction
		flaws = append(flaws, commitsAndFails)
	}

	return flaws
}

// flawedMachine applies each operation to both the system and the model.
type flawedMachine struct {
	t      *rapid.T
	sys    *flawedSystem
	model  *flawedModel
	counts coverage
}

func newFlawedMachine(t *rapid.T, db *database, cfg flawedConfig, counts coverage, orders ...*order) *flawedMachine {
	t.Logf("config: %s, orders: %v", describe(cfg), orders)
	m := &flawedMachine{t: t, sys: newFlawedSystem(cfg, db, orders...), model: newFlawedModel(counts), counts: counts}
	t.Cleanup(func() { require.NoError(t, m.sys.stop()) })

	require.NoError(t, db.clear())
	require.NoError(t, m.sys.start(false))

	return m
}

func (m *flawedMachine) run() {
	if oneIn(m.t, 3) {
		m.apply(m.pause)
	}
	for _, o := range m.sys.orders {
		m.apply(func() { m.sendOrder(o) })
	}

	for range 4 + index(m.t, 14) {
		m.step()
	}

	m.apply(m.upgrade)
	for range index(m.t, 8) {
		m.step()
	}

	// The corrected program completes every order that has a row.
	m.apply(m.resume)
	m.apply(m.replayAll)
	for _, r := range m.model.deadRows() {
		m.apply(func() { m.replayRows(r.String()) })
	}
	require.Empty(m.t, m.model.rows, "the replays leave rows")

	// A delivery that was still running during the last check would show now.
	m.apply(m.restart)

	// An ordinary failure shows that the dead hook was installed.
	declined := &order{name: "declined", flaw: noFlaw}
	require.NoError(m.t, m.sys.broker.deliver(declined.message(), false))
	require.EqualValues(m.t, 1, m.sys.hooks.Load())
}

// step runs one of the applicable operations. Repeated entries are weights.
func (m *flawedMachine) step() {
	ops := []func(){m.send, m.send, m.send, m.send, m.restart, m.purge, m.erase}
	if m.model.paused {
		ops = append(ops, m.resume, m.resume, m.cancel, m.cancel, m.cancel)
	} else {
		ops = append(ops, m.pause, m.pause)
	}
	if len(m.model.deadRows()) > 0 {
		ops = append(ops, m.replay, m.replay, m.replayAll, m.discard)
	}

	m.apply(pick(m.t, ops...))
}

func (m *flawedMachine) apply(op func()) {
	op()
	m.model.runWaiting()
	m.check()
}

func (m *flawedMachine) note(name string, subject ...any) {
	m.counts[name]++
	m.t.Log(append([]any{name}, subject...)...)
}

func (m *flawedMachine) send() { m.sendOrder(pick(m.t, m.sys.orders...)) }

func (m *flawedMachine) sendOrder(o *order) {
	if !o.viaBroker || (o.viaAccept && oneIn(m.t, 3)) {
		m.accept(o)
		return
	}

	if m.model.paused && m.model.staysInBroker(o) {
		m.apply(m.resume)
	}

	m.deliver(o)
}

func (m *flawedMachine) accept(o *order) {
	m.note("accept", o)
	canceled := m.model.records[o.uuid()] == inbox.StateCanceled
	m.model.accept(o)

	err := m.sys.accept(m.t.Context(), o)
	if canceled {
		require.ErrorIs(m.t, err, outboxstore.ErrConflict)
	} else {
		require.NoError(m.t, err)
	}
}

func (m *flawedMachine) deliver(o *order) {
	if m.model.paused {
		m.note("deliver in a pause", o)
	} else {
		m.note("deliver", o)
	}

	m.model.deliver(o)
	require.NoError(m.t, m.sys.broker.deliver(o.message(), false))
}

func (m *flawedMachine) pause() {
	m.note("pause")
	m.model.paused = true
	_, err := m.sys.inbox.Pause(m.t.Context(), inbox.Pause{Name: flawedConsumer})
	require.NoError(m.t, err)
}

func (m *flawedMachine) resume() {
	m.note("resume")
	m.model.paused = false
	_, err := m.sys.inbox.Resume(m.t.Context(), flawedConsumer)
	require.NoError(m.t, err)
}

func (m *flawedMachine) restart() {
	m.note("restart")
	require.NoError(m.t, m.sys.stop())
	require.NoError(m.t, m.sys.start(m.model.corrected))
}

func (m *flawedMachine) upgrade() {
	m.note("upgrade")
	m.model.corrected = true
	m.restart()
}

func (m *flawedMachine) purge() {
	m.note("purge")
	m.model.purge()

	awaitClockTick()
	_, err := m.sys.inbox.Purge(m.t.Context(), inboxstore.Retention{Processed: time.Microsecond, Stored: time.Microsecond}, 1000)
	require.NoError(m.t, err)
}

// selectDead applies change to the model's dead rows with a description, and returns the numbers of those rows. An
// operation acts on all of them, because the model does not know which has which number.
func (m *flawedMachine) selectDead(text string, change func(*flawedRow)) (seqs []int64) {
	for _, r := range m.model.deadRows() {
		if r.String() == text {
			change(r)
		}
	}

	dead, err := m.sys.listDead(m.t.Context())
	require.NoError(m.t, err)

	for _, row := range dead {
		if row.text == text {
			seqs = append(seqs, row.seq)
		}
	}

	return seqs
}

func (m *flawedMachine) replay() { m.replayRows(pick(m.t, m.model.deadRows()...).String()) }

func (m *flawedMachine) replayRows(text string) {
	m.note("replay", text)
	_, err := m.sys.inbox.ReplayDead(m.t.Context(), m.selectDead(text, m.model.replay)...)
	require.NoError(m.t, err)
}

func (m *flawedMachine) replayAll() {
	m.note("replay all")
	for _, r := range m.model.deadRows() {
		if r.form != reusedRow {
			m.model.replay(r)
		}
	}

	_, err := m.sys.inbox.ReplayAllDead(m.t.Context(), inboxstore.DeadFilter{})
	require.NoError(m.t, err)
}

func (m *flawedMachine) discard() {
	text := pick(m.t, m.model.deadRows()...).String()
	m.note("discard", text)
	_, err := m.sys.inbox.DiscardDead(m.t.Context(), m.selectDead(text, m.model.discard)...)
	require.NoError(m.t, err)
}

// drawID draws the ID under which an order is delivered or deduplicated. It prefers the orders that have a row.
func (m *flawedMachine) drawID() string {
	var ids []string
	for _, o := range m.sys.orders {
		ids = append(ids, m.model.idOf(o))
	}
	for _, r := range m.model.rows {
		ids = append(ids, r.messageID, r.messageID)
	}

	return pick(m.t, slices.DeleteFunc(ids, func(id string) bool { return id == "" })...)
}

func (m *flawedMachine) cancel() {
	id := m.drawID()
	m.note("cancel", id)
	m.model.cancel(id)

	_, err := m.sys.inbox.Cancel(m.t.Context(), flawedConsumer, id)
	require.NoError(m.t, err)
}

func (m *flawedMachine) erase() { m.eraseID(m.drawID()) }

func (m *flawedMachine) eraseID(id string) {
	m.note("erase", id)
	m.model.erase(id)

	_, err := m.sys.inbox.Erase(m.t.Context(), inbox.Erasure{MessageID: id})
	require.NoError(m.t, err)
}

// check waits until the system is in the model's state, and then checks the guarantees.
func (m *flawedMachine) check() {
	require.NoError(m.t, m.sys.await(m.t.Context(), m.model.state()))
	require.NoError(m.t, m.model.checkGuarantees(m.sys.orders))
}
