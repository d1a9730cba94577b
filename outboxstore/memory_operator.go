package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// List returns one page of the rows that match filter. It does not return payloads; use
// [Memory.Read] for those. See [Store.List].
func (m *Memory) List(ctx context.Context, filter Filter) ([]Row, error) {
	rows, err := listMatching(ctx, filter, m.list)
	if err != nil {
		return nil, fmt.Errorf("outboxstore: list: %w", err)
	}
	for i := range rows {
		rows[i].Envelope.Message.Payload = nil
	}
	return rows, nil
}

// Read returns one row, including its payload. See [Store.Read].
func (m *Memory) Read(ctx context.Context, seq int64) (Row, error) {
	rows, err := m.list(ctx, Filter{After: seq - 1, Limit: 1})
	switch {
	case err != nil:
		return Row{}, err
	case len(rows) == 0 || rows[0].Seq != seq:
		return Row{}, ErrNoRow
	}
	return rows[0], nil
}

func (m *Memory) list(ctx context.Context, f Filter) ([]Row, error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}

	if err := cmp.Or(m.Validate(), ctx.Err()); err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	var found []*memoryRow
	for _, row := range m.rows {
		if row.staged == nil && row.seq > f.After && row.matches(f, now) {
			found = append(found, row)
		}
	}

	slices.SortFunc(found, func(a, b *memoryRow) int { return cmp.Compare(a.seq, b.seq) })
	found = found[:min(f.Limit, len(found))]
	rows := make([]Row, len(found))
	for i, row := range found {
		rows[i] = row.row()
	}

	return rows, nil
}

func (r *memoryRow) row() Row {
	return Row{
		Seq: r.seq, State: r.state, Envelope: r.envelope.copy(), Attempt: r.attempt, Rejections: r.rejections,
		LastError: r.lastError, Owner: r.owner, LeaseUntil: r.until.UTC(), FinishedAt: r.finished.UTC(),
		Canceled: r.canceled, Erased: r.erased,
	}.asEdited()
}

func (r *memoryRow) matches(f Filter, now time.Time) bool {
	for _, pair := range [][2]string{
		{string(f.State), string(r.state)}, {f.Topic, r.envelope.Topic}, {f.Tenant, r.envelope.Tenant}, {f.OrderingKey, r.envelope.OrderingKey},
	} {
		if pair[0] != "" && pair[0] != pair[1] {
			return false
		}
	}

	since := r.finished
	if since.IsZero() {
		since = r.due
	}

	return strings.Contains(r.lastError, f.Error) && (f.Age == 0 || !since.After(now.Add(-f.Age)))
}

// Requeue makes dead rows pending again. See [Store.Requeue].
func (m *Memory) Requeue(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, err := m.operate(ctx, seqs, func(row *memoryRow) {
		delete(m.rows, row.seq)
		m.seq++
		row.seq = m.seq
		row.state = Pending
		row.due = time.Now()
		row.finished = time.Time{}
		row.envelope.DueAt = row.due
		row.attempt = 0
		row.rejections = 0
		row.unclassified = 0
		m.rows[row.seq] = row
	})

	if changed.Changed > 0 {
		m.wake.signal()
	}

	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. See [Store.RequeueAll].
func (m *Memory) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, m.List, m.Requeue)
}

// Discard deletes dead rows. See [Store.Discard].
func (m *Memory) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.operate(ctx, seqs, m.remove)
}

// DiscardAll deletes one page of the dead rows that match filter. See [Store.DiscardAll].
func (m *Memory) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, m.List, m.Discard)
}

// operate applies fn to each of the given rows that is dead.
func (m *Memory) operate(ctx context.Context, seqs []int64, fn func(row *memoryRow)) (Changed, error) {
	seqs = distinct(seqs)
	changed := Changed{Asked: len(seqs)}
	if err := cmp.Or(m.Validate(), ctx.Err()); err != nil {
		return changed, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, seq := range seqs {
		if row := m.rows[seq]; row != nil && row.state == Dead {
			fn(row)
			changed.Changed++
		}
	}

	return changed, nil
}

// RetryNow makes scheduled and retrying rows due immediately. See [Store.RetryNow].
func (m *Memory) RetryNow(_ context.Context, seqs ...int64) (Changed, error) {
	if err := m.Validate(); err != nil {
		return Changed{}, err
	}

	seqs = distinct(seqs)
	changed := Changed{Asked: len(seqs)}
	now := time.Now()

	m.mu.Lock()

	for _, seq := range seqs {
		if row := m.rows[seq]; row != nil && row.state == Pending && row.staged == nil && row.due.After(now) {
			row.due = now
			row.envelope.DueAt = now
			changed.Changed++
		}
	}
	m.mu.Unlock()

	m.WakeUp()
	return changed, nil
}

// Purge deletes published and dead rows whose retention has expired. See [Store.Purge].
func (m *Memory) Purge(_ context.Context, policy PurgePolicy) (int64, error) {
	if err := m.Validate(); err != nil {
		return 0, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	var total int64
	for _, kind := range policy.kinds() {
		deleted := 0
		for _, row := range m.rows {
			if row.state == kind.state && kind.age > 0 && time.Since(row.finished) > kind.age && deleted < policy.chunk() {
				m.remove(row)
				deleted++
			}
		}

		total += int64(deleted)
	}

	return total, nil
}

// Stats returns the number of unpublished rows in each state. See [Store.Stats].
func (m *Memory) Stats(context.Context) (Stats, error) {
	if err := m.Validate(); err != nil {
		return Stats{}, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	var stats Stats
	for _, row := range m.rows {
		switch {
		case row.staged != nil:
		case row.state == Pending:
			stats.Pending++
			stats.OldestAge = max(stats.OldestAge, time.Since(row.due))
		case row.state == Leased:
			stats.Leased++
		case row.state == Dead:
			stats.Dead++
		}
	}

	return stats, nil
}

// Pause is like [Store.Pause].
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := checkPause(m.Validate(), p.Name); err != nil {
		return false, err
	}
	return m.pauses.Pause(ctx, p)
}

// Resume is like [Store.Resume].
func (m *Memory) Resume(ctx context.Context, topic string) (changed bool, err error) {
	if err := checkPause(m.Validate(), topic); err != nil {
		return false, err
	}
	return m.pauses.Resume(ctx, topic)
}

// Pauses is like [Store.Pauses].
func (m *Memory) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m.pauses.Pauses(ctx)
}

// Find returns the state of a message in the outbox. See [Store.Find].
func (m *Memory) Find(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), m.Validate()); err != nil {
		return nil, err
	}

	paused, err := m.pauses.Pauses(ctx)
	if err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, row := range m.rows {
		e := row.envelope
		named := e.Message.UUID == l.MessageID
		if l.MessageID == "" {
			named = e.IdempotencyKey == l.IdempotencyKey && e.Tenant == l.Tenant
		}
		if row.staged != nil || !named {
			continue
		}

		f := inbox.Finding{
			Topic: e.Topic, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey, Seq: row.seq,
			Attempts: row.rejections, LastError: row.lastError, Until: row.until, Now: time.Now(),
		}

		f.State, f.At = findingState(row.state, row.due, row.finished)
		found = append(found, f)
	}

	slices.SortFunc(found, func(a, b inbox.Finding) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Seq, b.Seq)) })
	for i, f := range found {
		found[i] = asEdited(f, m.rows[f.Seq].due)
		markFinding(&found[i], m.rows[f.Seq].mark)
	}

	msgstate.Explain(found, paused, m.isBlocked)
	return found, nil
}

// isBlocked reports whether an earlier row with the ordering key of f is unfinished. The caller holds
// the lock.
func (m *Memory) isBlocked(f inbox.Finding) bool {
	key := m.rows[f.Seq].envelope.OrderingKey
	if key == "" {
		return false
	}

	for _, row := range m.rows {
		if row.staged == nil && row.seq < f.Seq && row.envelope.OrderingKey == key && (row.state == Pending || row.state == Leased) {
			return true
		}
	}

	return false
}

// FailureGroups groups dead and retrying messages by topic and error. See [Store.FailureGroups].
func (m *Memory) FailureGroups(ctx context.Context, filter Filter) (inbox.Failures, error) {
	if err := filter.prepare(); err != nil {
		return inbox.Failures{}, err
	}

	filter = Filter{Topic: filter.Topic, Error: filter.Error, Group: filter.Group, Age: filter.Age, Limit: MaxPage}
	var groups fingerprint.Groups
	now := time.Now()
	for {
		rows, err := m.List(ctx, filter)
		if err != nil {
			return inbox.Failures{}, err
		}

		for _, row := range rows {
			filter.After = row.Seq
			if !row.failed() {
				continue
			}

			f := fingerprint.Failure{Topic: row.Envelope.Topic, MessageID: row.Envelope.Message.UUID, Error: row.LastError, Seq: row.Seq, Dead: row.State == Dead}
			f.First = row.FinishedAt
			if !f.Dead {
				f.First = slices.MinFunc([]time.Time{row.Envelope.DueAt, now}, time.Time.Compare)
			}

			f.Last = f.First
			groups.Add(f)
		}

		if len(rows) < MaxPage {
			return inbox.Failures{Groups: groups.All()}, nil
		}
	}
}

// Edit changes a dead message and requeues it. See [Store.Edit].
func (m *Memory) Edit(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := m.Validate(); err != nil {
		return Changed{}, err
	}

	if err := errors.Join(change.Validate(), m.limits.checkEdit(change)); err != nil {
		return Changed{}, err
	}

	m.mu.Lock()
	row := m.rows[seq]
	if row == nil || row.state != Dead {
		m.mu.Unlock()
		return Changed{Asked: 1}, nil
	}

	m.saveOriginal(row, change.By)
	row.envelope = row.envelope.copy()
	if change.Payload != nil {
		row.envelope.Message.Payload = slices.Clone(change.Payload)
	}
	if change.Metadata != nil {
		row.envelope.Message.Metadata = maps.Clone(change.Metadata)
	}
	m.mu.Unlock()
	return m.Requeue(ctx, seq)
}

// saveOriginal saves a copy of a dead row before it is edited. The copy's topic gets a suffix such as
// " (as it was 1)", with the first unused number, so that the copy is not a duplicate of the edited
// row. The caller must hold m.mu.
func (m *Memory) saveOriginal(row *memoryRow, by string) {
	copied := *row
	copied.envelope = row.envelope.copy()
	copied.envelope.IdempotencyKey = ""
	copied.original = true

	for n := 1; ; n++ {
		copied.envelope.Topic = row.envelope.Topic + rowformat.OriginalSuffix(n)
		if m.taken[copied.envelope.identities(copied.envelope.Topic)[0]] == nil {
			break
		}
	}

	m.seq++
	copied.seq = m.seq
	copied.state = Forwarded
	copied.due = time.Now()
	copied.finished = time.Now().Add(originalRetention)
	copied.envelope.DueAt = copied.due
	copied.lastError = rowformat.EditorLine(by) + row.lastError
	m.rows[copied.seq] = &copied
	m.taken[copied.envelope.identities(copied.envelope.Topic)[0]] = &copied
}

// originalRetention is the minimum retention of the original version of an edited message.
const originalRetention = 30 * 24 * time.Hour

// Erase removes the data of the selected messages. See [Store.Erase].
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (result inbox.EraseResult, err error) {
	if err := cmp.Or(errors.Join(e.Validate(), m.Validate()), ctx.Err()); err != nil {
		return result, err
	}

	err = m.unlocked(ctx, func() (*memoryLock, error) {
		for _, row := range m.rows {
			r := erasable{
				topic: row.envelope.Topic, id: row.envelope.Message.UUID, tenant: row.envelope.Tenant,
				state: string(row.state), original: row.original, mark: row.mark,
			}

			switch {
			case row.staged != nil || !r.selectedBy(e):
				continue
			case e.DryRun:
			case row.lock != nil:
				return row.lock, nil
			default:
				row.erase()
			}

			countErased(&result, r)
		}

		return nil, nil
	})

	if result.Canceled > 0 && !e.DryRun {
		m.wake.signal()
	}
	if err != nil {
		return result, fmt.Errorf("outboxstore: erase: %w", err)
	}

	return result, nil
}

func (r *memoryRow) erase() {
	e := &r.envelope
	e.Message = message.NewMessage(e.Message.UUID, nil)
	e.ContentType = ""
	e.Source = ""
	e.OrderingKey = ""
	editor, _, _ := strings.Cut(r.lastError, "\n")
	r.erased = true
	r.errorErased = r.lastError != ""

	r.lastError = ""
	if r.original {
		r.lastError = rowformat.EditorLine(editor)
	}

	if r.state != Forwarded {
		r.finish(Forwarded, time.Now())
		r.canceled = true
	}
}
