//go:build extended

package lifecycle_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A rowForm is the form of a stored row's ID.
type rowForm string

const (
	ownRow         rowForm = "ID"
	contentRow     rowForm = "ID#content"
	afterCommitRow rowForm = "ID#failure"
	invalidRow     rowForm = "invalid-"
	reusedRow      rowForm = "reused-"
)

// The error of a dead row contains one of these texts.
const (
	causeChangedID   = "a message must keep its ID"
	causeSwallowed   = "acknowledged although its handler had failed"
	causeAfterCommit = "a middleware failed afterward"
	causeSelfCommit  = "the handler committed its transaction and then failed"
)

// flawedRow is a waiting or dead message.
type flawedRow struct {
	order     *order
	form      rowForm
	id        string // stands for the row's ID
	messageID string // the ID from which that of the row is derived; Erase finds the row by it
	accepted  bool   // the row is deduplicated under its own ID, and reserves that while it waits
	dead      bool
	cause     string // of its last death, or empty if it has only waited
}

func (r *flawedRow) String() string { return describeRow(r.order.name, r.form, r.cause) }

func describeRow(order string, form rowForm, cause string) string {
	return fmt.Sprintf("<%s in row %s: %s>", order, form, cause)
}

// flawedModel predicts the rows and writes of a flawed program and of its correction.
type flawedModel struct {
	counts      coverage
	corrected   bool
	paused      bool
	rows        []*flawedRow
	records     map[string]inbox.State // the deduplication records by ID: accepted, handled or canceled
	writes      []string
	indexed     map[string]bool
	invalidRows int // the number of "invalid-" rows so far

	// These fields serve checkGuarantees, and do not affect the prediction.
	owed      map[*order]bool // sent, and not dropped on purpose
	withdrawn map[*order]bool // canceled or erased since the last purge, so a further delivery may be skipped
	repeats   map[*order]int  // the replays by number and the purges that allow a write to repeat
}

func newFlawedModel(counts coverage) *flawedModel {
	return &flawedModel{
		counts: counts, records: map[string]inbox.State{}, indexed: map[string]bool{},
		owed: map[*order]bool{}, withdrawn: map[*order]bool{}, repeats: map[*order]int{},
	}
}

// idOf returns the ID of a broker's message before the middlewares.
func (m *flawedModel) idOf(o *order) string {
	if m.corrected && o.viaBroker {
		return o.name
	}
	return o.uuid()
}

func (m *flawedModel) rowsWhere(match func(*flawedRow) bool) []*flawedRow {
	return slices.DeleteFunc(slices.Clone(m.rows), func(r *flawedRow) bool { return !match(r) })
}

func (m *flawedModel) deadRows() []*flawedRow {
	return m.rowsWhere(func(r *flawedRow) bool { return r.dead })
}

func (m *flawedModel) removeWhere(match func(*flawedRow) bool) {
	m.rows = slices.DeleteFunc(m.rows, match)
}

func (m *flawedModel) remove(r *flawedRow) {
	m.removeWhere(func(other *flawedRow) bool { return other == r })
}

// enqueue adds a waiting row, which replaces a dead row with its ID.
func (m *flawedModel) enqueue(r *flawedRow) {
	m.removeWhere(func(other *flawedRow) bool { return other.dead && other.id == r.id })
	r.dead = false
	m.rows = append(m.rows, r)
	if r.accepted {
		m.records[r.id] = inbox.StateAccepted
	}
}

// waitsForRetry reports whether the retry queue has a row with the ID.
func (m *flawedModel) waitsForRetry(id string) bool {
	return slices.ContainsFunc(m.rows, func(r *flawedRow) bool { return r.id == id && !r.dead && !r.accepted })
}

func (m *flawedModel) accept(o *order) {
	id := o.uuid()
	if m.records[id] != "" || m.waitsForRetry(id) {
		return
	}

	m.owed[o] = m.owed[o] || !m.withdrawn[o]
	m.enqueue(&flawedRow{order: o, form: ownRow, id: id, messageID: id, accepted: true})
}

func (m *flawedModel) deliver(o *order) {
	id := m.idOf(o)
	m.owed[o] = m.owed[o] || (m.records[id] == "" && !m.withdrawn[o])

	if !m.paused {
		m.run(m.ownRowOf(o))
		return
	}

	if r := m.pausedRowOf(o); m.records[id] == "" && !m.waitsForRetry(r.id) {
		m.enqueue(r)
	}
}

func (m *flawedModel) ownRowOf(o *order) *flawedRow {
	return &flawedRow{order: o, form: ownRow, id: m.idOf(o), messageID: m.idOf(o)}
}

// pausedRowOf returns the row in which a broker's message waits during a pause.
func (m *flawedModel) pausedRowOf(o *order) *flawedRow {
	r := m.ownRowOf(o)
	takenByTwin := slices.ContainsFunc(m.rows, func(other *flawedRow) bool { return other.id == r.id && other.order != o })
	if takenByTwin {
		return m.generatedRow(contentRow, r)
	}
	return r
}

// staysInBroker reports whether the inbox cannot store a paused message: it has no ID, or its separate row was erased.
func (m *flawedModel) staysInBroker(o *order) bool {
	r := m.pausedRowOf(o)
	return r.id == "" || (r.form == contentRow && m.records[r.id] != "")
}

// runWaiting runs the waiting rows. The accepted ones come first, because their records make other rows duplicates.
func (m *flawedModel) runWaiting() {
	if m.paused {
		return
	}

	for _, accepted := range []bool{true, false} {
		for _, r := range m.rowsWhere(func(r *flawedRow) bool { return !r.dead && r.accepted == accepted }) {
			m.remove(r)
			if r.accepted {
				delete(m.records, r.id)
			}
			m.run(r)
		}
	}
}

// run predicts a delivery. A broker's message is passed as the row in which it would wait.
func (m *flawedModel) run(r *flawedRow) {
	o := r.order
	id := m.idOf(o)
	if r.accepted {
		id = r.id
	}

	f := o.flaw
	if m.corrected {
		f = noFlaw
	}
	m.counts[string(f)]++

	record := m.records[id]
	switch f {
	case noFlaw:
		m.commit(id, o, chargeWrite, shipWrite)
		if o.flaw == failsAfterCommit {
			m.indexed[o.name] = true
		}

	case changesID, fillsID, splits:
		switch {
		case record == inbox.StateCanceled && r.form == ownRow:
		case r.accepted || r.form != ownRow:
			m.bury(r, causeChangedID)
		case id == "":
			m.buryAs(invalidRow, r, causeChangedID)
		default:
			m.buryAs(contentRow, r, causeChangedID)
		}

	case ignoresEarlyError:
		onlyWaited := !r.accepted && r.cause == ""
		if record == "" && onlyWaited {
			m.owed[o] = false
		} else if record == "" {
			m.bury(r, causeSwallowed)
		}

	case ignoresLateError:
		if record == "" {
			m.bury(r, causeSwallowed)
		}

	case splitsKeepingID:
		m.commit(id, o, chargeWrite)
		if record != inbox.StateCanceled {
			m.buryAs(reusedRow, r, causeChangedID)
		}

	case commitsAndFails:
		m.commit(id, o, chargeWrite)
		if record == "" {
			m.buryAs(reusedRow, r, causeSelfCommit)
		}

	case failsAfterCommit:
		m.commit(id, o, chargeWrite, shipWrite)
		if record != inbox.StateCanceled {
			m.buryAs(afterCommitRow, r, causeAfterCommit)
		}
	}
}

// commit makes the writes unless the ID has a record. The success supersedes a dead row with that ID.
func (m *flawedModel) commit(id string, o *order, writes ...string) {
	if m.records[id] != "" {
		return
	}

	m.records[id] = inbox.StateHandled
	m.removeWhere(func(r *flawedRow) bool { return r.dead && r.id == id })
	for _, write := range writes {
		m.writes = append(m.writes, o.name+" "+write)
	}
}

// buryAs stores the message of r as dead in a row with a generated ID.
func (m *flawedModel) buryAs(form rowForm, r *flawedRow, cause string) {
	m.bury(m.generatedRow(form, r), cause)
}

// generatedRow returns a row with a generated ID for the message of r.
func (m *flawedModel) generatedRow(form rowForm, r *flawedRow) *flawedRow {
	id := string(form) + " of " + r.order.name
	switch {
	case form == invalidRow: // nothing identifies the message, so each delivery gets a row
		m.invalidRows++
		id = fmt.Sprint(form, m.invalidRows)
	case r.form == reusedRow: // the record of the replay has taken the row's ID
		id = string(form) + " of " + r.id
	}

	return &flawedRow{order: r.order, form: form, id: id, messageID: r.messageID, accepted: form == reusedRow}
}

// bury stores r as dead, in place of any other row with its ID. The record of that ID prevents that.
func (m *flawedModel) bury(r *flawedRow, cause string) {
	if m.records[r.id] != "" {
		return
	}

	m.removeWhere(func(other *flawedRow) bool { return other.id == r.id })
	r.dead = true
	r.cause = cause
	m.rows = append(m.rows, r)
}

func (m *flawedModel) replay(r *flawedRow) {
	if m.records[r.id] != "" || m.waitsForRetry(r.id) {
		return
	}

	if r.form == reusedRow {
		m.repeats[r.order]++
	}
	m.enqueue(r)
}

func (m *flawedModel) discard(r *flawedRow) {
	m.remove(r)
	m.owed[r.order] = false
}

// withdraw deletes a row, and records its ID as canceled.
func (m *flawedModel) withdraw(r *flawedRow) {
	m.discard(r)
	m.records[r.id] = inbox.StateCanceled
	m.withdrawn[r.order] = true
}

// cancel withdraws the waiting rows that have the ID.
func (m *flawedModel) cancel(id string) {
	for _, r := range m.rowsWhere(func(r *flawedRow) bool { return r.id == id && !r.dead }) {
		m.withdraw(r)
	}
}

// erase withdraws all rows of the message with the ID.
func (m *flawedModel) erase(id string) {
	for _, r := range m.rowsWhere(func(r *flawedRow) bool { return r.messageID == id }) {
		m.withdraw(r)
	}
}

// purge deletes the records, except those that a row still needs.
func (m *flawedModel) purge() {
	maps.DeleteFunc(m.records, func(id string, _ inbox.State) bool {
		return !slices.ContainsFunc(m.rows, func(r *flawedRow) bool { return r.id == id || (r.messageID == id && r.form != reusedRow) })
	})

	clear(m.withdrawn)
	for o := range m.owed {
		if m.records[m.idOf(o)] == "" && m.countWrites(o, chargeWrite) > 0 {
			m.repeats[o]++
		}
	}
}

func (m *flawedModel) state() flawedState {
	state := flawedState{Writes: slices.Sorted(slices.Values(m.writes)), Indexed: slices.Sorted(maps.Keys(m.indexed))}
	for _, r := range m.rows {
		if r.dead {
			state.Dead = append(state.Dead, r.String())
		} else {
			state.Waiting++
		}
	}
	slices.Sort(state.Dead)

	return state
}

// checkGuarantees checks the state that the model and the system share. It keeps the model from predicting a loss or a
// repeated write.
func (m *flawedModel) checkGuarantees(orders []*order) error {
	for _, o := range orders {
		charges := m.countWrites(o, chargeWrite)
		shipments := m.countWrites(o, shipWrite)
		if max(charges, shipments) > 1+m.repeats[o] {
			return fmt.Errorf("doubled: %s has %d charges and %d shipments", o, charges, shipments)
		}

		complete := charges > 0 && shipments > 0 && (o.flaw != failsAfterCommit || m.indexed[o.name])
		hasRow := slices.ContainsFunc(m.rows, func(r *flawedRow) bool { return r.order == o })
		if m.owed[o] && !complete && !hasRow {
			return fmt.Errorf("lost: %s is incomplete, and has no row", o)
		}
	}

	return nil
}

func (m *flawedModel) countWrites(o *order, write string) (n int) {
	for _, text := range m.writes {
		if text == o.name+" "+write {
			n++
		}
	}
	return n
}
