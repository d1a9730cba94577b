package inboxstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file implements Purge for a Memory. A finished message expires in two steps: an accepted message loses its
// content after Retention.Stored, and the inbox row is deleted after Retention.Processed. An inbox row stays longer
// while a stored message still relies on it for deduplication. "The lock" is the mutex that all components of a
// Memory share.

// memoryRetention purges the old rows of a Memory.
type memoryRetention struct {
	mu      *sync.Mutex
	records *memoryRecords
	dedup   *memoryDedup
}

// Purge is like [Store.Purge], but never deletes the originals of edited messages.
func (m *Memory) Purge(_ context.Context, keep Retention, limit int) (int64, error) {
	if err := m.requireInit(); err != nil {
		return 0, err
	}
	return m.retention.purge(keep, limit), nil
}

// purge deletes expired rows and returns their number. The limit applies separately to inbox rows, to the
// content of accepted messages, and to dead messages together with failure counts.
func (rt *memoryRetention) purge(keep Retention, limit int) int64 {
	rt.mu.Lock()
	defer rt.mu.Unlock()

	// canPurge reports whether a row from the time at can be purged now. An age of zero or less keeps rows indefinitely.
	// purged is the number of rows of that kind that this call has already purged.
	canPurge := func(at time.Time, age time.Duration, purged int64) bool {
		return age > 0 && time.Since(at) > age && purged < int64(limit)
	}

	// A row in protectedRows stays whole. A row with one of protectedKeys stays too, but can lose its content.
	protectedKeys := rt.protectedIdempotencyKeys()
	protectedRows := rt.protectedInboxRows()
	var inboxRows, contents, deadOrFailures int64 // how many of each kind this call has purged
	for _, row := range rt.dedup.rows {
		if !row.isProcessed() || slices.ContainsFunc(row.ids, func(id identity) bool { return protectedRows[id] }) {
			continue
		}

		if row.accepted != nil && !row.accepted.stripped && canPurge(row.recordedAt, keep.Stored, contents) {
			row.expireContent()
			contents++
		}

		// The tenant is left out, because protectedIdempotencyKeys protects a key in all tenants.
		idempotencyKey := inbox.Key{Consumer: row.key.Consumer, IdempotencyKey: row.key.IdempotencyKey}
		if canPurge(row.recordedAt, keep.Processed, inboxRows) && !protectedKeys[idempotencyKey] {
			// The row has a map entry for its ID and one for its idempotency key, but counts once. A leftover retry
			// or dead row goes with it, because it could otherwise run the processed message again.
			for _, id := range row.ids {
				delete(rt.dedup.rows, id)
			}
			rt.records.deleteSuperseded(row.key)
			inboxRows++
		}
	}

	for id, f := range rt.records.failures {
		if canPurge(f.LastFailedAt, keep.failureCountAge(), deadOrFailures) {
			delete(rt.records.failures, id)
			deadOrFailures++
		}
	}

	for id, d := range rt.records.dead {
		if backend.Of(keep).Includes(id.consumer) && canPurge(d.diedAt, keep.Dead, deadOrFailures) {
			delete(rt.records.dead, id)
			deadOrFailures++
		}
	}

	return inboxRows + contents + deadOrFailures
}

// deleteSuperseded deletes the retry, the dead row and the failure count of a processed message. A different message
// with the same ID has not been processed, so its records stay. The caller holds the lock.
func (t *memoryRecords) deleteSuperseded(processed inbox.Key) {
	id := messageIdentityOf(processed)

	if dead := t.dead[id]; dead != nil && supersedes(processed, dead.key) {
		delete(t.dead, id)
	}
	if t.dead[id] != nil { // see [sqlRetention.moveRemainingDead]
		t.moveDeadToReusedID(id)
	}

	if retry := t.retrying[id]; retry == nil || supersedes(processed, retry.key) {
		delete(t.retrying, id)
		delete(t.failures, id)
	}
}

// supersedes reports whether the inbox row with the key processed belongs to the message that has failed.
func supersedes(processed, failed inbox.Key) bool {
	return knownid.Judge(knownid.Earlier{Key: processed}, failed) == knownid.Duplicate
}

// protectedIdempotencyKeys returns the consumer and idempotency key of each dead or retrying message that has no
// inbox row of its own. Purge keeps other messages' inbox rows with these keys, in any
// tenant, so that a later replay or retry is still recognized as a duplicate. The caller holds the
// lock.
func (rt *memoryRetention) protectedIdempotencyKeys() map[inbox.Key]bool {
	needed := map[inbox.Key]bool{}
	need := func(id identity, key inbox.Key) {
		row := rt.dedup.rows[id]
		hasOwnRow := row != nil && supersedes(row.key, key)
		if key.IdempotencyKey != "" && !hasOwnRow {
			needed[inbox.Key{Consumer: key.Consumer, IdempotencyKey: key.IdempotencyKey}] = true
		}
	}

	for id, d := range rt.records.dead {
		need(id, d.key)
	}

	for id, r := range rt.records.retrying {
		need(id, r.key)
	}

	return needed
}

// protectedInboxRows returns the IDs and idempotency keys of the inbox rows that Purge must keep for stored messages.
// Most are rows of dead hooks. A dead hook is deduplicated like a consumer, by an inbox row under a derived name. A
// stored message can become dead again, and without that row its hook would run a second time.
//
// The result also has the rows of any other IDs under which a stored message is deduplicated, as a row with a
// generated ID is; see [record.protectedKeys]. The caller holds the lock.
func (rt *memoryRetention) protectedInboxRows() map[identity]bool {
	needed := map[identity]bool{}
	protectHookRow := func(key inbox.Key) {
		key.Consumer = rowformat.DeadHookConsumer(key.Consumer)
		for _, id := range identities(key) {
			needed[id] = true
		}
	}

	protectRowsOf := func(r *record) {
		protectHookRow(r.key)
		for _, key := range r.protectedKeys() {
			needed[messageIdentityOf(key)] = true
		}
	}

	for _, d := range rt.records.dead {
		protectRowsOf(&d.record)
	}

	for _, r := range rt.records.retrying {
		protectRowsOf(&r.record)
	}

	for _, row := range rt.dedup.rows {
		if row.isAccepted() {
			protectHookRow(row.key)
		}
	}

	return needed
}

// expireContent removes the content of a finished accepted message after Retention.Stored. A canceled or erased
// message keeps an empty entry for those two flags, because Find must still report them, and ForgetProcessed must
// still keep the inbox row.
func (r *memoryRow) expireContent() {
	if a := r.accepted; a.canceled || a.erased {
		a.envelope = erasedEnvelope(a.envelope)
		a.stripped = true
		return
	}
	r.accepted = nil
}
