package dedup

import (
	"context"
	"database/sql"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file reads the dead letter of a compensated message: one whose dead hook has committed, and whose dead letter
// still exists. The functions that take a hook's record run only if that record exists, which is rare.

// FindCompensated implements [inboxstore.protocol.FindCompensated].
func (s *Table) FindCompensated(ctx context.Context, key inbox.Key) (dead *ident.Compensated, err error) {
	if _, hasFormerHooks := s.formerNamesWithHooks.Load(key.Consumer); !hasFormerHooks {
		// Accept has already skipped a duplicate by ID.
		if key.Claim != nil && key.IdempotencyKey == "" && !s.acceptCanMissDeadRows() {
			return nil, nil
		}

		// Most messages have no record, which one query without a transaction shows.
		var hook inboxRowColumns
		if err := inboxtx.PeekRow(ctx, s.db, s.sql.find.forKey(key), findArgs(HookKeyOf(key)), hook.dest()...); err != nil {
			return nil, inboxtx.Wrap("look for a committed dead hook", err)
		}
		if !hook.state.Valid {
			return nil, nil
		}
	}

	err = s.db.InNewTx(ctx, func(ctx context.Context) (err error) {
		dead, err = s.ReadCompensated(ctx, key, rowclaim.OfDelivery(ctx))
		return err
	})
	return dead, inboxtx.Wrap("look for a committed dead hook", err)
}

// acceptCanMissDeadRows reports whether Accept can store a message beside a dead row with the same ID. That happens on
// MySQL and MariaDB, if the message became dead after the snapshot of the caller's transaction. The other databases
// have a unique index on the ID.
func (s *Table) acceptCanMissDeadRows() bool {
	return s.db.Work().Dialect().Name == dialect.MySQL.Name
}

// HookKeyOf returns the key under which the dead hook of a message is recorded.
func HookKeyOf(key inbox.Key) inbox.Key {
	key.Consumer = rowformat.DeadHookConsumer(key.Consumer)
	key.Claim = nil
	return key
}

// ReadCompensated returns the compensated message that key duplicates, with its key and payload, or nil. It locks that
// message's row in the transaction of ctx, which must have table scans disabled. claim is as for findDeadLetter.
func (s *Table) ReadCompensated(ctx context.Context, key inbox.Key, claim *rowclaim.Claim) (*ident.Compensated, error) {
	holder, err := s.Find(ctx, HookKeyOf(key))
	if err != nil {
		return nil, err
	}

	hook := hookRecord{consumer: key.Consumer, messageID: holder.Key.MessageID}
	if holder.State == "" {
		hook, err = s.findFormerHookRecord(ctx, key)
		if err != nil {
			return nil, err
		}
	}
	if hook == (hookRecord{}) {
		return nil, nil
	}

	dead, err := s.findDeadLetter(ctx, key, hook, claim)
	if err != nil {
		return nil, err
	}
	if dead == nil {
		return nil, nil
	}

	row, err := s.records.LockUnleased(ctx, dead.Seq)
	if err != nil {
		return nil, err
	}
	if row == nil || row.State != record.Dead { // an operator has replayed or discarded it since the lookup
		return nil, nil
	}

	return dead, nil
}

// findDeadLetter returns the dead letter of the message in hook, which key duplicates, or nil.
//
// claim is the lease under which the inbox delivers key, or nil. If an operator has replayed that row, it must run
// although another dead letter has its idempotency key, so findDeadLetter returns nil.
func (s *Table) findDeadLetter(ctx context.Context, key inbox.Key, hook hookRecord, claim *rowclaim.Claim) (*ident.Compensated, error) {
	// The record can belong to another message with the same idempotency key. Both messages can be dead.
	var letters []*ident.Compensated
	for _, id := range slices.Compact([]string{key.MessageID, hook.messageID}) {
		found, err := s.readDeadLetters(ctx, hook.consumer, id)
		if err != nil {
			return nil, err
		}
		letters = append(letters, found...)
	}

	letters = withoutUnrelated(letters, key)
	if len(letters) == 0 {
		var err error
		if letters, err = s.readSucceededLetters(ctx, key); err != nil {
			return nil, err
		}
	}
	if len(letters) == 0 {
		return nil, nil
	}

	replayed, err := s.isReplay(ctx, claim)
	if err != nil {
		return nil, err
	}
	if replayed {
		return nil, nil
	}

	return preferDuplicate(letters, key), nil
}

// withoutUnrelated removes the letters that have neither the ID nor the idempotency key of key. A hook's record outlasts
// its dead letter, so a different message can be dead under the ID that the record names.
func withoutUnrelated(letters []*ident.Compensated, key inbox.Key) []*ident.Compensated {
	return slices.DeleteFunc(letters, func(dead *ident.Compensated) bool {
		// An edit can have changed the key for which the hook has committed.
		return !dead.Edited && knownid.Judge(knownid.Earlier{Key: dead.Key}, key) == knownid.Unrelated
	})
}

// preferDuplicate returns the first of letters that key does not conflict with, or else the first. Several different
// messages can be dead with one ID.
func preferDuplicate(letters []*ident.Compensated, key inbox.Key) *ident.Compensated {
	for _, dead := range letters {
		if !record.Conflicts(dead.Key, key) {
			return dead
		}
	}
	return letters[0]
}

// readDeadLetters returns the dead rows of the messages with the given ID. A row has that ID, or one of the form
// "ID#DIGEST".
func (s *Table) readDeadLetters(ctx context.Context, consumer, id string) (letters []*ident.Compensated, err error) {
	copies, err := s.records.CopyIDs(ctx, consumer, id)
	if err != nil {
		return nil, err
	}

	for _, rowID := range append([]string{id}, copies...) {
		dead := &ident.Compensated{Key: inbox.Key{Consumer: consumer, MessageID: id}}
		var metadata string
		var idempotencyKey *string
		var digest sql.NullInt64

		found, err := s.db.Row(ctx, "find_dead_letter", []any{consumer, rowID},
			&dead.Seq, &dead.Payload, &metadata, &dead.Key.Tenant, &idempotencyKey, &digest)
		if err != nil {
			return nil, err
		}
		if !found {
			continue
		}

		msg, origin := rowformat.Parse(consumer, rowID, dead.Payload, metadata)
		dead.Edited = origin.Edited
		dead.Key.IdempotencyKey = inboxtx.Deref(idempotencyKey)
		dead.Key.Digest = digest.Int64
		if !digest.Valid && !origin.Edited { // an earlier release has stored the row
			dead.Key.Digest = knownid.Digest(id, msg.Payload, msg.Metadata)
		}

		letters = append(letters, dead)
	}

	return letters, nil
}

// isReplay reports whether claim, which may be nil, is the first delivery of a row since an operator replayed it. A
// replay resets the row's attempts, but leaves its last error.
func (s *Table) isReplay(ctx context.Context, claim *rowclaim.Claim) (bool, error) {
	if claim == nil || claim.FailedBefore || !claim.BelongsTo(s.db.Work()) {
		return false, nil
	}

	row, err := s.records.Lock(ctx, claim.Lease)
	return row != nil && row.LastError.Valid, err
}
