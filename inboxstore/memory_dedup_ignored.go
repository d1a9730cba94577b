package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// ReadHistory implements [storeapi.Ignored].
func (m memoryProtocol) ReadHistory(_ context.Context, key inbox.Key) (delivery.History, error) {
	if err := m.requireInit(); err != nil {
		return delivery.History{}, err
	}
	return m.dedup.history(key), nil
}

// DropIgnored implements [storeapi.Ignored].
func (m memoryProtocol) DropIgnored(ctx context.Context, keys []inbox.Key, _ bool) ([]delivery.History, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}

	histories := make([]delivery.History, len(keys))
	for i, key := range keys {
		if err := m.dedup.removeAtCommit(ctx, key); err != nil {
			return nil, err
		}
		histories[i] = m.dedup.history(key)
	}
	return histories, nil
}

// removeAtCommit deletes the message's inbox row when the transaction of ctx commits. Callbacks run in reverse order,
// so that precedes the callback that unlocks the row, and no other delivery sees the message as processed.
func (d *memoryDedup) removeAtCommit(ctx context.Context, key inbox.Key) error {
	return backend.Of(d.work).AfterEnd(ctx, func(committed bool) {
		d.mu.Lock()
		defer d.mu.Unlock()

		if row := d.rows[messageIdentityOf(key)]; committed && row != nil {
			d.remove(row)
		}
	})
}

// history omits the queue of accepted messages. A running message with the ID of an accepted one is that message, whose
// claim says whether it must run.
func (d *memoryDedup) history(key inbox.Key) delivery.History {
	d.mu.Lock()
	defer d.mu.Unlock()

	id := messageIdentityOf(key)
	var entries []historyEntry
	if count := d.records.failures[id]; count != nil {
		entries = append(entries, historyEntry{state: failureCounted, mustRun: count.mustRun})
	}
	if retry := d.records.retrying[id]; retry != nil {
		entries = append(entries, historyEntry{state: storedPending, key: retry.key, mustRun: retry.mustRun})
	}
	if dead := d.records.dead[id]; dead != nil {
		entries = append(entries, historyEntry{state: storedDead, key: dead.key, mustRun: true})
	}

	return historyOf(key, entries)
}
