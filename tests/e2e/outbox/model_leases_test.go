package outbox_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// distinct removes the items whose sequence number is repeated. It replaces rapid.SliceOfDistinct, whose draws
// change in rapid's replay of a failure if it has rejected many duplicates. The replay then omits the failure.
func distinct[T any](items []T, seq func(T) int64) (unique []T) {
	for _, item := range items {
		if !slices.ContainsFunc(unique, func(other T) bool { return seq(other) == seq(item) }) {
			unique = append(unique, item)
		}
	}
	return unique
}

// some draws a mix of current and stale leases. It also returns the rows of the current leases.
func (m *model) some(t *rapid.T) (leases []outboxstore.Lease, current []*modelRow) {
	if len(m.leases) == 0 {
		t.Skip("nothing was claimed")
	}

	recent := m.leases[max(0, len(m.leases)-15):]
	leases = distinct(rapid.SliceOfN(rapid.SampledFrom(recent), 1, 8).Draw(t, "leases"), func(l outboxstore.Lease) int64 { return l.Seq })
	for _, l := range leases {
		for _, row := range m.rows {
			if row.seq == l.Seq && row.state == outboxstore.Leased && row.receipt == l.Receipt {
				current = append(current, row)
			}
		}
	}

	return leases, current
}

// requireChanged checks that an update changed the current leases and reported the others as lost.
func requireChanged(t *rapid.T, leases []outboxstore.Lease, current []*modelRow, n int, err error) {
	require.Equal(t, len(current), n, "the update must change exactly the rows whose lease token is current")
	if n == len(leases) {
		require.NoError(t, err)
		return
	}
	var lost *outboxstore.LeaseLostError
	require.ErrorAs(t, err, &lost)
	require.Len(t, lost.Lost, len(leases)-n)
}

func (m *model) complete(t *rapid.T) {
	leases, current := m.some(t)
	keep := rapid.Bool().Draw(t, "keep")
	n, err := m.store.Complete(context.Background(), leases, keep)
	requireChanged(t, leases, current, n, err)

	for _, row := range current {
		row.state = outboxstore.Forwarded
		if !keep {
			delete(m.rows, row.id)
		}
	}
}

func (m *model) release(t *rapid.T) {
	leases, current := m.some(t)
	later := rapid.Bool().Draw(t, "delay")
	var releases []outboxstore.Release
	for _, l := range leases {
		r := outboxstore.Release{Lease: l}
		if later {
			r.Delay = time.Hour
		}
		releases = append(releases, r)
	}

	n, err := m.store.Release(context.Background(), releases)
	requireChanged(t, leases, current, n, err)

	for _, row := range current {
		row.state = outboxstore.Pending
		row.due = !later
	}
}

func (m *model) reject(t *rapid.T) {
	leases, current := m.some(t)
	allowed := rapid.IntRange(1, 4).Draw(t, "allowed")
	hold := rapid.IntRange(0, 3).Draw(t, "hold") == 0
	var rejections []storage.Rejection
	for _, l := range leases {
		rejections = append(rejections, storage.Rejection{Lease: l, Error: fmt.Sprint("no to ", l.Seq), Allowed: allowed, Hold: hold, Delay: time.Hour})
	}

	n, err := queuetest.Of(m.store).Reject(context.Background(), rejections)
	requireChanged(t, leases, current, n, err)

	for _, row := range current {
		row.rejections++
		row.lastError = fmt.Sprint("no to ", row.seq)

		switch {
		case row.rejections >= allowed:
			row.state = outboxstore.Dead
		case !hold:
			row.state = outboxstore.Pending
			row.due = false
		}
	}
}

func (m *model) renew(t *rapid.T) {
	leases, current := m.some(t)
	n, err := queuetest.Of(m.store).Renew(context.Background(), leases, time.Hour)
	requireChanged(t, leases, current, n, err)
	for _, row := range current {
		row.expired = false
	}
}

// expire expires all leases, as if every forwarder had crashed.
func (m *model) expire(t *rapid.T) {
	m.sql(t, "UPDATE %s SET lease_until = %p WHERE state = 'leased'")
	for _, row := range m.rows {
		row.expired = row.state == outboxstore.Leased
	}
}

// pass makes all pending rows due.
func (m *model) pass(t *rapid.T) {
	m.sql(t, "UPDATE %s SET due_at = %p WHERE state = 'pending' AND seq > 0")
	for _, row := range m.rows {
		row.due = row.due || row.state == outboxstore.Pending
	}
}

// pick draws the sequence numbers of rows in any state. It also returns the dead rows among them.
func (m *model) pick(t *rapid.T) (seqs []int64, dead []*modelRow) {
	if len(m.rows) == 0 {
		t.Skip("there is nothing")
	}

	rows := distinct(rapid.SliceOf(rapid.SampledFrom(m.ordered())).Draw(t, "rows"), func(r *modelRow) int64 { return r.seq })
	for _, row := range rows {
		seqs = append(seqs, row.seq)
		if row.state == outboxstore.Dead {
			dead = append(dead, row)
		}
	}

	return seqs, dead
}

func (m *model) requeue(t *rapid.T) {
	seqs, dead := m.pick(t)
	changed, err := m.store.Requeue(context.Background(), seqs...)
	require.NoError(t, err)
	require.Equal(t, outboxstore.Changed{Asked: len(seqs), Changed: len(dead)}, changed)
	m.requeued(t, dead)
}

// edit makes leased rows dead, and replaces their metadata, their payload or both.
func (m *model) edit(t *rapid.T) {
	_, current := m.some(t)
	for _, row := range current {
		row.lastError = "invalid"
		lease := outboxstore.Lease{Seq: row.seq, Receipt: row.receipt}
		_, err := queuetest.Of(m.store).Reject(context.Background(), []storage.Rejection{{Lease: lease, Error: row.lastError, Allowed: 1}})
		require.NoError(t, err)

		edit := outboxstore.Edit{By: "model", Payload: rapid.SampledFrom(modelPayloads).Draw(t, "payload")}
		if edit.Payload == nil || rapid.Bool().Draw(t, "metadata") {
			edit.Metadata = map[string]string{"edited": "yes"}
		}

		changed, err := m.store.Edit(context.Background(), row.seq, edit)
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)

		if edit.Payload != nil {
			row.payload = edit.Payload
		}

		m.sql(t, "DELETE FROM %s WHERE message_id = $1 AND topic <> $2", row.id, row.topic) // the original's retention ends
		m.requeued(t, []*modelRow{row})
	}
}

func (m *model) republish(t *rapid.T) {
	seqs, _ := m.pick(t)
	published := slices.DeleteFunc(m.ordered(), func(r *modelRow) bool { return r.state != outboxstore.Forwarded || !slices.Contains(seqs, r.seq) })
	changed, err := m.store.Republish(context.Background(), seqs...)
	require.NoError(t, err)
	require.Equal(t, outboxstore.Changed{Asked: len(seqs), Changed: len(published)}, changed)

	for _, row := range published {
		row.state = outboxstore.Pending
		row.due = true
		row.attempt = 0
		row.rejections = 0
	}
}

// find checks that a healthy due row is blocked exactly if an earlier row of its key is unfinished.
func (m *model) find(t *rapid.T) {
	busy := map[string]bool{}
	for _, row := range m.ordered() {
		if row.state == outboxstore.Pending && row.due && row.rejections == 0 {
			found, err := m.store.Find(context.Background(), outboxstore.Lookup{MessageID: row.id})
			require.NoError(t, err)
			require.Equal(t, busy[row.key], found[0].Blocked, row.id)
		}
		busy[row.key] = busy[row.key] || (row.key != "" && row.unfinished())
	}
}

// requeued checks that the rows moved to the end of the queue in their original order.
func (m *model) requeued(t *rapid.T, dead []*modelRow) {
	slices.SortFunc(dead, func(a, b *modelRow) int { return cmp.Compare(a.seq, b.seq) })
	last := m.newest()
	rows, err := m.store.List(context.Background(), outboxstore.Filter{After: last, Limit: outboxstore.MaxPage})
	require.NoError(t, err)
	require.Len(t, rows, len(dead))

	for i, row := range dead {
		require.Equal(t, row.id, rows[i].Envelope.Message.UUID)
		row.seq = rows[i].Seq
		row.state = outboxstore.Pending
		row.due = true
		row.attempt = 0
		row.rejections = 0
	}
}

func (m *model) discard(t *rapid.T) {
	seqs, dead := m.pick(t)
	changed, err := m.store.Discard(context.Background(), seqs...)
	require.NoError(t, err)
	require.Equal(t, outboxstore.Changed{Asked: len(seqs), Changed: len(dead)}, changed)
	for _, row := range dead {
		delete(m.rows, row.id)
	}
}

// purge checks that Purge deletes exactly the rows whose retention has expired.
func (m *model) purge(t *rapid.T) {
	state := rapid.SampledFrom([]outboxstore.State{outboxstore.Forwarded, outboxstore.Dead}).Draw(t, "state")
	policy := outboxstore.PurgePolicy{Forwarded: time.Hour, Dead: time.Hour, Chunk: 100}

	// Select by ID, because sequence numbers differ in the replay of a failure.
	m.sql(t, "UPDATE %s SET finished_at = %p WHERE state = $1 AND substr(message_id, 3) < '5'", string(state))
	n, err := m.store.Purge(context.Background(), policy)
	require.NoError(t, err)

	for id, row := range m.rows {
		if row.state == state && id[2:] < "5" {
			delete(m.rows, id)
			n--
		}
	}

	require.Zero(t, n)
}

// exit drains the outbox, to check that every delayed, leased, pending or dead row can still be forwarded.
func (m *model) exit(t *rapid.T) {
	for range 3 * 61 { // enough rounds even if each claim returns one row
		m.expire(t)
		m.pass(t)

		if dead := slices.DeleteFunc(m.ordered(), func(r *modelRow) bool { return r.state != outboxstore.Dead }); len(dead) > 0 {
			changed, err := m.store.RequeueAll(context.Background(), outboxstore.Filter{Limit: outboxstore.MaxPage})
			require.NoError(t, err)
			require.Equal(t, len(dead), changed.Changed)
			m.requeued(t, dead)
		}

		leases := m.take(t, outboxstore.New(m.work), 50, 50, true, modelFilters[0])
		if len(leases) == 0 {
			break
		}

		n, err := m.store.Complete(context.Background(), leases, true)
		require.NoError(t, err)
		require.Len(t, leases, n)

		for _, row := range m.rows {
			for _, l := range leases {
				if row.seq == l.Seq {
					row.state = outboxstore.Forwarded
				}
			}
		}
	}

	m.compare(t)
	for _, row := range m.rows {
		require.Equal(t, outboxstore.Forwarded, row.state, "%s has no way out", row.id)
	}
}
