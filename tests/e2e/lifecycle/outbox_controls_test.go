//go:build extended

package lifecycle_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var outboxControls = map[string]func(*controlledOutbox, *rapid.T){
	"pause":                    (*controlledOutbox).pause,
	"timed pause":              (*controlledOutbox).pauseWithEnd,
	"resume":                   (*controlledOutbox).resume,
	"cancel":                   func(m *controlledOutbox, t *rapid.T) { m.cancel(t, true) },
	"cancel and roll back":     func(m *controlledOutbox, t *rapid.T) { m.cancel(t, false) },
	"reschedule":               func(m *controlledOutbox, t *rapid.T) { m.reschedule(t, pick(t, m.rows...), oneIn(t, 2), true) },
	"reschedule and roll back": func(m *controlledOutbox, t *rapid.T) { m.reschedule(t, pick(t, m.rows...), oneIn(t, 2), false) },
	"erase by id":              func(m *controlledOutbox, t *rapid.T) { m.erase(t, inbox.Erasure{MessageID: pick(t, m.rows...).id}) },
	"erase by tenant":          func(m *controlledOutbox, t *rapid.T) { m.erase(t, inbox.Erasure{Tenant: pick(t, "t1", "t2")}) },
	"dry run":                  func(m *controlledOutbox, t *rapid.T) { m.erase(t, inbox.Erasure{Tenant: "t1", DryRun: true}) },
	"requeue":                  (*controlledOutbox).requeue,
	"append again":             (*controlledOutbox).appendAgain,
}

// TestF2_F3_F5_OutboxControlsMatchModel predicts every result, row and call of the publisher. The forwarder runs only between
// the controls, so the seed fixes the whole sequence.
func TestF2_F3_F5_OutboxControlsMatchModel(t *testing.T) {
	names := slices.Sorted(maps.Keys(outboxControls))
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				require.NoError(t, db.clear())
				m := &controlledOutbox{outboxMachine{store: db.outbox, maxRejections: pick(t, 1, 2)}, db, counts, map[string]time.Duration{}}

				if engine == "postgres" && oneIn(t, 2) {
					m.commitLate(t)
				}

				for range 2 + index(t, 3) {
					m.appendDrawn(t)
				}

				for _, name := range drawDistinct(t, slices.Concat(names, []string{"pause", "cancel", "reschedule", "append again", "requeue"}), 2+index(t, 7)) {
					t.Log(name)
					counts[name]++
					outboxControls[name](m, t)

					if oneIn(t, 3) {
						m.forward(t)
						m.appendDrawn(t)
					}

					if engine == "postgres" && oneIn(t, 8) {
						m.commitLate(t)
					}
				}

				for _, writer := range delayWriters { // these come last, because they block most ordering keys
					m.appendDelayed(t, writer)
				}

				outboxControls[pick(t, names...)](m, t)
				m.forward(t)
				m.drain(t)
			})

			required := slices.Concat(names, delaySources, delayWriters, []string{"in time", "too late", "append a conflict", "append a duplicate", "a pause reaches its end"})
			if engine == "postgres" {
				required = append(required, "below the key mark")
			}

			counts.require(t, required...)
		})
	}
}

type controlledOutbox struct {
	outboxMachine
	db           *database
	counts       coverage
	pauseLengths map[string]time.Duration // by the name of the pause
}

func (m *outboxMachine) paused(topic string) bool {
	return slices.ContainsFunc(m.pauses, func(name string) bool {
		prefix, isPrefix := strings.CutSuffix(name, "*")
		return name == topic || (isPrefix && strings.HasPrefix(topic, prefix))
	})
}

func drawOutboxRow(t *rapid.T) *outboxRow {
	return &outboxRow{
		topic: pick(t, "orders", "orders.eu", "mail"), tenant: pick(t, "t1", "t2", ""), key: pick(t, "a", "a", "b", ""),
		fault: pick(t, nil, nil, errUnknown, errTooLarge), hasKey: oneIn(t, 3),
	}
}

func (m *controlledOutbox) appendDrawn(t *rapid.T) {
	r := drawOutboxRow(t)
	if oneIn(t, 5) {
		r.due = later()
	}
	m.append(t, r)
}

func drawPause(t *rapid.T) string { return pick(t, "orders", "orders*", "mail", "*") }

func (m *controlledOutbox) pause(t *rapid.T) {
	m.requestPause(t, drawPause(t), noEnd)
	m.forward(t)
}

func (m *controlledOutbox) resume(t *rapid.T) {
	name := pick(t, slices.Concat(m.pauses, []string{drawPause(t)})...)
	changed, err := m.store.Resume(t.Context(), name)
	require.NoError(t, err)
	require.Equal(t, slices.Contains(m.pauses, name), changed)
	m.removePause(name)
}

// request makes a change and checks its result. It reports whether the change took effect.
func (m *controlledOutbox) request(t *rapid.T, r *outboxRow, inTime, commit bool, apply change) bool {
	result, err := transact(t, m.store, commit, apply)(t.Context())
	require.NoError(t, err)
	require.Equal(t, inTime, result.InTime, "%+v for %+v", result, *r)
	m.counts[map[bool]string{true: "in time", false: "too late"}[inTime]]++
	return inTime && commit
}

func (m *controlledOutbox) cancel(t *rapid.T, commit bool) {
	r := pick(t, m.rows...)
	cancel := func(ctx context.Context) (inbox.ChangeResult, error) { return m.store.Cancel(ctx, r.topic, r.id) }
	if m.request(t, r, r.attempts == 0, commit, cancel) {
		r.state = outboxstore.Forwarded
		r.canceled = true
	}
}

func (m *controlledOutbox) reschedule(t *rapid.T, r *outboxRow, postpone, commit bool) {
	due := time.Now().Add(-time.Hour)
	if postpone {
		due = later()
	}

	reschedule := func(ctx context.Context) (inbox.ChangeResult, error) {
		return m.store.Reschedule(ctx, r.topic, r.id, due)
	}
	if m.request(t, r, r.attempts == 0 && !r.canceled, commit, reschedule) {
		r.due = due
	}
}

func (m *controlledOutbox) erase(t *rapid.T, e inbox.Erasure) {
	result, err := m.store.Erase(t.Context(), e)
	require.NoError(t, err)

	want := inbox.EraseResult{Errors: result.Errors, Unfinished: result.Unfinished}
	for _, r := range m.rows {
		if r.erased || (r.id != e.MessageID && (e.Tenant == "" || r.tenant != e.Tenant)) {
			continue
		}

		unfinished := r.state != outboxstore.Forwarded
		want.Messages++

		if unfinished {
			want.Canceled++
		}

		if !e.DryRun {
			r.state = outboxstore.Forwarded
			r.canceled = r.canceled || unfinished
			r.erased = true
		}
	}

	require.Equal(t, want, result)
}

// requeue asks to requeue every row. Only dead rows change, and they go last.
func (m *controlledOutbox) requeue(t *rapid.T) {
	m.compare(t)
	var seqs []int64
	var kept, dead []*outboxRow
	for i, r := range m.rows {
		seqs = append(seqs, m.listed[i].Seq)

		if r.state == outboxstore.Dead {
			r.state = outboxstore.Pending
			r.rejections = 0
			r.classified = 0
			dead = append(dead, r)
		} else {
			kept = append(kept, r)
		}
	}

	changed, err := m.store.Requeue(t.Context(), seqs...)
	require.NoError(t, err)
	require.Equal(t, len(dead), changed.Changed)

	m.rows = slices.Concat(kept, dead)
}

// appendAgain repeats a message, or a variant of it, after a purge that is within the retention. It must not add or
// revive a row, and a conflict must not keep the other message of the call from being stored.
func (m *controlledOutbox) appendAgain(t *rapid.T) {
	_, err := m.store.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: time.Hour, Dead: time.Hour})
	require.NoError(t, err)

	r := pick(t, m.rows...)
	if i := slices.IndexFunc(m.rows, func(r *outboxRow) bool { return r.canceled || r.erased }); i >= 0 && oneIn(t, 2) {
		r = m.rows[i]
	}

	again := drawVariant(t, r.sent())
	if again.id != r.id {
		again.id = r.id
		if r.hasKey { // without a key, another ID is simply a new message
			again.id = "other"
		}
	}

	conflict := r.canceled || (!r.erased && !r.sent().duplicates(again))
	t.Logf("append %s after %+v", again, *r)
	m.counts[map[bool]string{true: "append a conflict", false: "append a duplicate"}[conflict]]++

	neighbor := drawOutboxRow(t)
	m.register(neighbor)

	results, err := m.store.AppendOwn(t.Context(), r.envelopeOf(again), neighbor.envelope())
	if conflict {
		require.ErrorIs(t, err, outboxstore.ErrConflict)
	} else {
		require.NoError(t, err)
	}

	require.Len(t, results, 2)
	require.Equal(t, outboxstore.AlreadyEnqueued, results[0].Outcome)
	require.Equal(t, conflict, results[0].Conflict)
	require.Equal(t, outboxstore.Enqueued, results[1].Outcome)
	require.False(t, results[1].Conflict)
}

// drain requires that all messages are published, except the canceled messages, and that no table has erased data.
func (m *controlledOutbox) drain(t *rapid.T) {
	for len(m.pauses) > 0 {
		_, err := m.store.Resume(t.Context(), m.pauses[0])
		require.NoError(t, err)
		m.pauses = m.pauses[1:]
	}

	if slices.ContainsFunc(m.rows, func(r *outboxRow) bool { return r.late }) {
		m.wakeUp()
	}

	m.requeue(t)

	for _, r := range m.rows {
		r.fault = nil
		if r.scheduled() && r.pending() {
			m.reschedule(t, r, false, true)
		}
	}

	m.forward(t)
	require.False(t, slices.ContainsFunc(m.rows, (*outboxRow).pending))

	for i, r := range m.rows {
		if r.erased { // List omits the payload
			row, err := m.store.Read(t.Context(), m.listed[i].Seq)
			require.NoError(t, err)
			require.False(t, hasMarker(textOf(row), r.id), "the erased message %s has its data", r.id)
		}
	}

	if !slices.ContainsFunc(m.rows, func(r *outboxRow) bool { return r.erased }) {
		return
	}

	texts, err := m.db.dump("outbox_")
	require.NoError(t, err)

	for table, text := range texts {
		for _, r := range m.rows {
			require.False(t, r.erased && hasMarker(text, r.id), "%s has data of the erased message %s:\n%s", table, r.id, text)
		}
	}
}
