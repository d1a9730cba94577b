package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
)

// This file lists, replays, discards and edits the dead messages of a Memory. seq is a dead message's row number,
// by which operators refer to it. Unlike Cancel, these commands take effect immediately, and are not part of the
// caller's transaction.

// matches reports whether a message matches the filter. at is the time of its death or last failure.
func (f *DeadFilter) matches(consumer, topic, lastError string, at time.Time) bool {
	return (f.Consumer == "" || f.Consumer == consumer) &&
		(f.Topic == "" || f.Topic == topic) &&
		strings.Contains(lastError, f.Error) &&
		(f.Group == "" || fingerprint.Matches(f.Group, lastError)) &&
		time.Since(at) >= f.Age
}

// requireSupportByMemory returns an error if the filter has a field that only a SQL store applies.
func (f *DeadFilter) requireSupportByMemory() error {
	if f.Tenant == "" {
		return nil
	}
	return fmt.Errorf("inboxstore: DeadFilter.Tenant: %w in Memory; use a SQL store", errors.ErrUnsupported)
}

// ListDead behaves like [Store.ListDead], but does not support [DeadFilter.Tenant].
func (m *Memory) ListDead(_ context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.requireSupportByMemory(), m.requireInit()); err != nil {
		return nil, err
	}
	return m.operator.listDead(filter), nil
}

// listDead returns one page of the matching dead messages, without their payloads. The caller must have called
// filter.setDefaultsAndValidate, which sets the default limit.
func (o *memoryOperator) listDead(filter DeadFilter) (rows []DeadRow) {
	selected := func(d *memoryDead) bool {
		return d.seq > filter.After && filter.matches(d.key.Consumer, d.envelopeFields.Topic, d.lastError.String, d.diedAt)
	}

	for _, d := range o.deadRows(selected) {
		row := d.row()
		row.Envelope.Message.Payload = nil
		rows = append(rows, row)
	}
	return rows[:min(len(rows), filter.Limit)]
}

// ReadDead behaves like [Store.ReadDead].
func (m *Memory) ReadDead(_ context.Context, seq int64) (DeadRow, error) {
	if err := m.requireInit(); err != nil {
		return DeadRow{}, err
	}
	return m.operator.readDead(seq)
}

// readDead returns the dead row with the number seq. It returns ErrNoRow if that row is missing or out of date; see
// [memoryOperator.deadRows].
func (o *memoryOperator) readDead(seq int64) (DeadRow, error) {
	rows := o.deadRows(func(d *memoryDead) bool { return d.seq == seq })
	if len(rows) == 0 {
		return DeadRow{}, ErrNoRow
	}
	return rows[0].row(), nil
}

// deadRows returns copies of the dead messages for which selects returns true, ordered by row number.
//
// A dead message has no inbox row, so its ID can be delivered or accepted again. A committed inbox row (one without
// lockedBy) of a duplicate shows that this has happened. The dead row is then out of date, and deadRows omits it.
func (o *memoryOperator) deadRows(selects func(*memoryDead) bool) (rows []memoryDead) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for id, d := range o.records.dead {
		inboxRow := o.dedup.rows[id]
		superseded := inboxRow != nil && inboxRow.lockedBy == nil && d.duplicatesInboxRow(inboxRow.key)
		if superseded || !selects(d) {
			continue
		}

		row := *d
		row.message = copyMessage(d.message)
		rows = append(rows, row)
	}

	slices.SortFunc(rows, func(x, y memoryDead) int { return cmp.Compare(x.seq, y.seq) })
	return rows
}

// ReplayDead is like [Store.ReplayDead].
func (m *Memory) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := m.requireInit(); err != nil {
		return Changed{}, err
	}
	return m.operator.removeDeadIf(seqs, func(d memoryDead) (bool, error) { return m.retries.replay(ctx, d) })
}

// ReplayAllDead behaves like [Store.ReplayAllDead].
func (m *Memory) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return replayPage(ctx, filter, m.ListDead, m.displacedAmong, m.ReplayDead)
}

// displacedAmong returns those of the dead rows seqs whose ID a different message has taken.
func (m *Memory) displacedAmong(_ context.Context, seqs []int64) (map[int64]bool, error) {
	o := &m.operator
	isDisplaced := func(d *memoryDead) bool {
		if !slices.Contains(seqs, d.seq) {
			return false
		}

		id := messageIdentityOf(d.key)
		if inboxRow := o.dedup.rows[id]; inboxRow != nil && inboxRow.lockedBy == nil {
			return !d.duplicatesInboxRow(inboxRow.key)
		}

		retry := o.records.retrying[id]
		return retry != nil && !d.duplicates(&retry.record)
	}

	displaced := map[int64]bool{}
	for _, d := range o.deadRows(isDisplaced) {
		displaced[d.seq] = true
	}
	return displaced, nil
}

// DiscardDead behaves like [Store.DiscardDead].
func (m *Memory) DiscardDead(_ context.Context, seqs ...int64) (Changed, error) {
	if err := m.requireInit(); err != nil {
		return Changed{}, err
	}

	// A discard only deletes the dead row, which removeDeadIf does when the operation returns true.
	return m.operator.removeDeadIf(seqs, func(memoryDead) (bool, error) { return true, nil })
}

// DiscardAllDead behaves like [Store.DiscardAllDead].
func (m *Memory) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return changeMatchingPage(ctx, filter, m.ListDead, deadSeq, m.DiscardDead)
}

// removeDeadIf calls operation for each dead message in seqs. If operation returns true, it deletes the
// dead row and wakes the consumer's subscribers, which may now have a replayed message to deliver. An error does
// not stop the loop. operation gets a copy of the row, and runs without the mutex because a replay takes it.
func (o *memoryOperator) removeDeadIf(seqs []int64, operation func(memoryDead) (bool, error)) (Changed, error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := Changed{Asked: len(seqs)}
	var errs []error
	for _, row := range o.deadRows(func(d *memoryDead) bool { return slices.Contains(seqs, d.seq) }) {
		changed, err := operation(row)
		errs = append(errs, err)

		if changed {
			total.Changed++
			id := messageIdentityOf(row.key)

			o.mu.Lock()
			// Delete only the entry that was read above. If the row number differs, the message has
			// meanwhile been marked as dead again, and that new entry must stay.
			if d := o.records.dead[id]; d != nil && d.seq == row.seq {
				delete(o.records.dead, id)
			}
			o.mu.Unlock()

			o.queue.listeners.wake(row.key.Consumer)
		}
	}

	return total, errors.Join(errs...)
}

// memoryOriginal is a dead message as it was before EditDead changed it. erased is set once Erase has removed its
// content.
type memoryOriginal struct {
	EditedRow
	erased bool
}

// EditDead is like [Store.EditDead], but the saved original is never purged.
func (m *Memory) EditDead(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := errors.Join(validateEdit(ctx, m.ReadDead, seq, change), m.requireInit()); err != nil {
		return Changed{}, err
	}
	return m.operator.editDead(ctx, seq, change)
}

// editDead replays an edited copy of a dead message. It saves the original only if the replay succeeds.
func (o *memoryOperator) editDead(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	var before DeadRow
	changed, err := o.removeDeadIf([]int64{seq}, func(d memoryDead) (bool, error) {
		before = d.row()
		d.edit(change)
		return o.retries.replay(ctx, d)
	})

	// Only the copy was edited, so a message that was not replayed is unchanged and needs no saved original.
	if changed.Changed == 0 {
		return changed, err
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	// The original becomes a separate row with a new number. In an EditedRow, DiedAt is the time of the edit.
	before.Seq = o.records.nextSeq()
	before.DiedAt = time.Now()
	o.originals = append(o.originals, memoryOriginal{EditedRow: EditedRow{DeadRow: before, By: change.By}})
	return changed, err
}

// ReadEdited behaves like [Store.ReadEdited].
func (m *Memory) ReadEdited(_ context.Context, seq int64) (EditedRow, error) {
	if err := m.requireInit(); err != nil {
		return EditedRow{}, err
	}
	return m.operator.readEdited(seq)
}

// readEdited returns a copy of the original that editDead has saved under the number seq, or ErrNoRow.
func (o *memoryOperator) readEdited(seq int64) (EditedRow, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, row := range o.originals {
		if row.Seq == seq {
			row.Envelope = copyEnvelope(row.Envelope)
			return row.EditedRow, nil
		}
	}

	return EditedRow{}, ErrNoRow
}
