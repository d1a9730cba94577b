package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// This file skips the duplicates of a Memory's compensated messages: those whose dead hook has committed, and whose
// dead letter still exists. "The lock" is the mutex that all components of a Memory share.

// findCompensated implements [memoryProtocol.FindCompensated].
func (d *memoryDedup) findCompensated(ctx context.Context, key inbox.Key) (*ident.Compensated, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.compensated(key, deliveredRow(ctx)), nil
}

// compensated returns the compensated message that key duplicates, or nil. claim is the lease under which the inbox
// delivers key, or nil. An operator's replay is no duplicate. The caller holds the lock.
func (d *memoryDedup) compensated(key inbox.Key, claim *rowClaim) *ident.Compensated {
	hook := d.rowOf(hookKeyOf(key))
	if !hook.isProcessedOrAccepted() || d.isReplay(claim) {
		return nil
	}

	// The hook's record can belong to another message with the same idempotency key. Both messages can be dead.
	var letters []*ident.Compensated
	for _, id := range []string{key.MessageID, hook.key.MessageID} {
		rows := append([]identity{messageIdentity(key.Consumer, id)}, d.records.copiesOfID(key.Consumer, id)...)
		for _, row := range rows {
			dead := d.records.dead[row]
			if dead == nil {
				continue
			}

			found := &ident.Compensated{Seq: dead.seq, Key: dead.key, Payload: slices.Clone(dead.message.Payload)}
			found.Key.MessageID = id
			found.Edited = dead.origin.Edited
			letters = append(letters, found)
		}
	}

	letters = withoutUnrelated(letters, key)
	if len(letters) == 0 {
		return nil
	}

	return preferDuplicate(letters, key)
}

// isReplay reports whether claim, which may be nil, is the first delivery of a message since an operator replayed it.
// The caller holds the lock.
func (d *memoryDedup) isReplay(claim *rowClaim) bool {
	if claim == nil || claim.failedBefore {
		return false
	}

	id := messageIdentityOf(claim.key)
	if claim.inRetryQueue {
		retry := d.records.retrying[id]
		return retry != nil && retry.lastError.Valid
	}

	row := d.rows[id]
	return row != nil && row.accepted != nil && row.accepted.replayed
}

// undoInsertIfCompensated deletes the inbox row that the caller has just inserted for key, if the handler has a dead
// hook and key duplicates a compensated message. It then returns that message, and otherwise nil.
func (d *memoryDedup) undoInsertIfCompensated(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) *ident.Compensated {
	if !delivery.FromContext(ctx).ChecksHookRecords(key.Consumer) {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	dead := d.compensated(key, deliveredRetry(ctx, key, opts))
	if dead != nil {
		d.remove(d.rows[messageIdentityOf(key)])
	}
	return dead
}

// requireNotCompensated returns [ident.ErrCompensated] if storing r would replace the dead letter of a compensated
// message. The caller holds the lock.
func (d *memoryDedup) requireNotCompensated(r *record) error {
	if !r.sparesCompensated || d.records.dead[messageIdentityOf(r.key)] == nil {
		return nil
	}

	var noClaim *rowClaim
	if d.compensated(r.confirmedKey(), noClaim) != nil {
		return ident.ErrCompensated
	}
	return nil
}
