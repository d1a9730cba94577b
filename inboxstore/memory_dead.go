package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fail behaves like [Store.Fail].
func (m *Memory) Fail(ctx context.Context, f inbox.Failure) (attempts int, err error) {
	return m.fail(ctx, f, optionsOf(ctx))
}

func (m *Memory) fail(ctx context.Context, f inbox.Failure, opts callOptions) (attempts int, err error) {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
	if err := errors.Join(key.Validate(), m.made()); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := identities(key)[0]
	if row := m.rows[id]; row != nil && row.accepted != nil && row.accepted.erased && mayBeErased(ctx, f.Consumer, f.MessageID, opts) {
		return 0, inbox.ErrInFlight // see Store.requireUnerased
	}
	known := m.failures[id]
	if known == nil {
		known = &Failing{Consumer: f.Consumer, MessageID: f.MessageID, FirstFailedAt: time.Now()}
		m.failures[id] = known
	}
	grace := opts.Grace
	if opts.Earliest != nil {
		grace = max(grace, opts.Earliest(known.Attempts))
	}
	if !f.Counted {
		known.Attempts++
	}
	if time.Since(known.FirstFailedAt) < grace {
		known.Attempts--
	}
	known.Attempts = max(1, known.Attempts)
	known.Topic, known.LastError, known.LastFailedAt = f.Topic, inbox.Clean(f.Error, MaxErrorLength), time.Now()
	if mayLeaveBacklog(ctx, f, opts) {
		m.leaveBacklog(id)
	}
	return known.Attempts, nil
}

// Uncount behaves like [Store.Uncount].
func (m *Memory) Uncount(_ context.Context, consumer, messageID string) error {
	if err := m.made(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := identities(inbox.Key{Consumer: consumer, MessageID: messageID})[0]
	if known := m.failures[id]; known != nil {
		if known.Attempts--; known.Attempts == 0 {
			delete(m.failures, id)
		}
	}
	return nil
}

// Forget behaves like [Store.Forget].
func (m *Memory) Forget(_ context.Context, consumer, messageID string) error {
	if err := m.made(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.failures, identities(inbox.Key{Consumer: consumer, MessageID: messageID})[0])
	return nil
}

// Failing behaves like [Store.Failing].
func (m *Memory) Failing(_ context.Context, filter DeadFilter) (found []Failing, err error) {
	if err := errors.Join(filter.prepare(), m.made()); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, f := range m.failures {
		if row := m.rows[id]; row != nil && row.processed() || !filter.fits(f.Consumer, f.Topic, f.LastError, f.LastFailedAt) {
			continue
		}
		shown := *f
		if f.FirstFailedAt.After(f.LastFailedAt) { // see Memory.extendGrace
			shown.FirstFailedAt = f.LastFailedAt
		}
		found = append(found, shown)
	}
	slices.SortFunc(found, func(x, y Failing) int { return y.LastFailedAt.Compare(x.LastFailedAt) })
	return found[:min(len(found), filter.Limit)], nil
}

func (f *DeadFilter) fits(consumer, topic, text string, at time.Time) bool {
	return (f.Consumer == "" || f.Consumer == consumer) && (f.Topic == "" || f.Topic == topic) &&
		strings.Contains(text, f.Error) && (f.Group == "" || fingerprint.Matches(f.Group, text)) && time.Since(at) >= f.Age
}

// memoryDead is a dead message.
type memoryDead struct {
	record
	details outboxstore.Envelope // without the message
	diedAt  time.Time
}

func (d *memoryDead) row() DeadRow {
	e := d.details
	e.Message = d.envelope().Message
	return DeadRow{Seq: d.seq, Consumer: d.key.Consumer, Envelope: e, Attempts: d.attempts, LastError: d.lastError.String, DiedAt: d.diedAt}
}

// ListDead behaves like [Store.ListDead].
func (m *Memory) ListDead(_ context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := errors.Join(filter.prepare(), m.made()); err != nil {
		return nil, err
	}
	var rows []DeadRow
	for _, d := range m.deadRows(func(d *memoryDead) bool {
		return d.seq > filter.After && filter.fits(d.key.Consumer, d.details.Topic, d.lastError.String, d.diedAt)
	}) {
		row := d.row()
		row.Envelope.Message.Payload = nil
		rows = append(rows, row)
	}
	return rows[:min(len(rows), filter.Limit)], nil
}

// ReadDead behaves like [Store.ReadDead].
func (m *Memory) ReadDead(_ context.Context, seq int64) (DeadRow, error) {
	if err := m.made(); err != nil {
		return DeadRow{}, err
	}
	for _, row := range m.deadRows(func(d *memoryDead) bool { return d.seq == seq }) {
		return row.row(), nil
	}
	return DeadRow{}, ErrNoRow
}

// deadRows returns copies of the dead messages for which fit returns true, ordered by row number.
// It omits a message that has a committed inbox row, because it has since been redelivered or
// accepted again.
func (m *Memory) deadRows(fit func(*memoryDead) bool) (rows []memoryDead) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, d := range m.dead {
		if row := m.rows[id]; row != nil && row.owner == nil || !fit(d) {
			continue
		}
		row := *d
		row.message = copyMessage(d.message)
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(x, y memoryDead) int { return cmp.Compare(x.seq, y.seq) })
	return rows
}

// ReplayDead is like [Store.ReplayDead]. If the application stored the dead message by calling
// [Memory.Bury] directly, the replay converts binary metadata to valid text.
func (m *Memory) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.operateDead(seqs, func(d memoryDead) (bool, error) { return m.replay(ctx, d) })
}

// ReplayAllDead behaves like [Store.ReplayAllDead].
func (m *Memory) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, m.ListDead, deadNumber, m.ReplayDead)
}

// DiscardDead behaves like [Store.DiscardDead].
func (m *Memory) DiscardDead(_ context.Context, seqs ...int64) (Changed, error) {
	return m.operateDead(seqs, func(memoryDead) (bool, error) { return true, nil })
}

// DiscardAllDead behaves like [Store.DiscardAllDead].
func (m *Memory) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, m.ListDead, deadNumber, m.DiscardDead)
}

// operateDead calls operation for each dead message in seqs, and removes the dead row if operation
// returns true.
func (m *Memory) operateDead(seqs []int64, operation func(memoryDead) (bool, error)) (Changed, error) {
	if err := m.made(); err != nil {
		return Changed{}, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := Changed{Asked: len(seqs)}
	var errs []error
	for _, row := range m.deadRows(func(d *memoryDead) bool { return slices.Contains(seqs, d.seq) }) {
		changed, err := operation(row)
		errs = append(errs, err)
		if changed {
			total.Changed++
			id := identities(row.key)[0]
			m.mu.Lock()
			// Delete only the entry that was read above. If the row number differs, the message has
			// meanwhile been marked as dead again, and that new entry must stay.
			if d := m.dead[id]; d != nil && d.seq == row.seq {
				delete(m.dead, id)
			}
			m.mu.Unlock()
			wakeConsumer(m, row.key.Consumer)
		}
	}
	return total, errors.Join(errs...)
}
