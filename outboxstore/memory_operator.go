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
	if err != nil {
		return Row{}, err
	}

	if len(rows) == 0 || rows[0].Seq != seq {
		return Row{}, ErrNoRow
	}

	return rows[0], nil
}

func (m *Memory) list(ctx context.Context, f Filter) ([]Row, error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}

	if err := m.checkUsable(ctx); err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	var found []*memoryRow
	for _, row := range m.rows {
		if row.openTx == nil && row.seq > f.After && row.matches(f, now) {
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

// row returns a copy of r in its exported form.
func (r *memoryRow) row() Row {
	row := Row{
		Seq:        r.seq,
		State:      r.state,
		Envelope:   r.envelope.copy(),
		Attempt:    r.attempt,
		Rejections: r.rejections,
		LastError:  r.lastError,
		Owner:      r.owner,
		LeaseUntil: r.leaseUntil.UTC(),
		FinishedAt: r.finished.UTC(),
		Canceled:   r.canceled,
		Erased:     r.erased,
	}
	return row.asEdited()
}

// matches applies the fields of f that a database evaluates, except After and Limit.
func (r *memoryRow) matches(f Filter, now time.Time) bool {
	excludes := func(want, got string) bool { return want != "" && want != got }
	if excludes(string(f.State), string(r.state)) ||
		excludes(f.Topic, r.envelope.Topic) ||
		excludes(f.Tenant, r.envelope.Tenant) ||
		excludes(f.OrderingKey, r.envelope.OrderingKey) {
		return false
	}

	// The age of an unfinished row is measured from its due time.
	since := r.finished
	if since.IsZero() {
		since = r.due
	}
	oldEnough := f.Age == 0 || !since.After(now.Add(-f.Age))

	return strings.Contains(r.lastError, f.Error) && oldEnough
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
	return applyToDeadPage(ctx, filter, m.List, m.Requeue)
}

// Discard deletes dead rows. See [Store.Discard].
func (m *Memory) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.operate(ctx, seqs, m.remove)
}

// DiscardAll deletes one page of the dead rows that match filter. See [Store.DiscardAll].
func (m *Memory) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return applyToDeadPage(ctx, filter, m.List, m.Discard)
}

// operate applies fn to each of the given rows that is dead.
func (m *Memory) operate(ctx context.Context, seqs []int64, fn func(row *memoryRow)) (Changed, error) {
	seqs = distinct(seqs)
	changed := Changed{Asked: len(seqs)}
	if err := m.checkUsable(ctx); err != nil {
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
		row := m.rows[seq]
		if row == nil || row.openTx != nil {
			continue
		}

		if row.state == Pending && row.due.After(now) {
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
		if kind.age <= 0 { // these rows are retained indefinitely
			continue
		}

		deleted := 0
		for _, row := range m.rows {
			expired := row.state == kind.state && time.Since(row.finished) > kind.age
			if expired && deleted < policy.chunk() {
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
		case row.openTx != nil:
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
		if row.openTx != nil || !named {
			continue
		}

		f := inbox.Finding{
			Topic:          e.Topic,
			MessageID:      e.Message.UUID,
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			Seq:            row.seq,
			Attempts:       row.rejections,
			LastError:      row.lastError,
			Until:          row.leaseUntil,
			Now:            time.Now(),
		}
		f.State, f.At = findingState(row.state, row.due, row.finished)
		found = append(found, f)
	}

	slices.SortFunc(found, func(a, b inbox.Finding) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Seq, b.Seq))
	})

	// The originals of edited messages and canceled messages are stored as published rows.
	for i, f := range found {
		row := m.rows[f.Seq]
		found[i] = asEdited(f, row.due)
		markFinding(&found[i], row.mark)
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
		earlierOfKey := row.seq < f.Seq && row.envelope.OrderingKey == key
		if earlierOfKey && row.openTx == nil && row.isUnfinished() {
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

			f := fingerprint.Failure{
				Topic:     row.Envelope.Topic,
				MessageID: row.Envelope.Message.UUID,
				Error:     row.LastError,
				Seq:       row.Seq,
				Dead:      row.State == Dead,
			}

			// The time of a retrying row's last rejection is not stored, so its due time stands in.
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
	copied.envelope.IdempotencyKey = "" // keys are unique in the outbox
	copied.original = true

	var id identity
	for n := 1; ; n++ {
		copied.envelope.Topic = row.envelope.Topic + rowformat.OriginalSuffix(n)
		id = copied.envelope.identities(copied.envelope.Topic)[0]
		if m.byIdentity[id] == nil {
			break
		}
	}

	// The copy is stored as published, so that it is never claimed. Its due time is the time of the
	// edit, and a finish time in the future extends its retention.
	m.seq++
	copied.seq = m.seq
	copied.state = Forwarded
	copied.due = time.Now()
	copied.finished = time.Now().Add(originalRetention)
	copied.envelope.DueAt = copied.due
	copied.lastError = rowformat.EditorLine(by) + row.lastError

	m.rows[copied.seq] = &copied
	m.byIdentity[id] = &copied
}

// originalRetention is the minimum retention of the original version of an edited message.
const originalRetention = 30 * 24 * time.Hour

// Erase removes the data of the selected messages. See [Store.Erase].
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (result inbox.EraseResult, err error) {
	if err := errors.Join(e.Validate(), m.Validate()); err != nil {
		return result, err
	}
	if err := ctx.Err(); err != nil {
		return result, err
	}

	// After a wait for a lock, the loop starts again. Rows that it has erased are no longer selected.
	err = m.retryWhileLocked(ctx, func() (*memoryLock, error) {
		for _, row := range m.rows {
			r := erasableRow{
				topic:    row.envelope.Topic,
				id:       row.envelope.Message.UUID,
				tenant:   row.envelope.Tenant,
				state:    string(row.state),
				original: row.original,
				mark:     row.mark,
			}
			if row.openTx != nil || !r.selectedBy(e) {
				continue
			}

			if !e.DryRun {
				if row.lock != nil {
					return row.lock, nil
				}
				row.erase()
			}
			countErased(&result, r)
		}

		return nil, nil
	})

	// Canceled rows may have unblocked ordering keys, even if the erasure then failed.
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
