package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// asReusedRow returns r under its "reused-" ID. r must have its payload.
//
// Like every such row, the result counts as an accepted message, so that its replay runs under the new ID.
func (r *record) asReusedRow() *record {
	key := r.asCopy().KeyWithDigest()
	if key.Digest == 0 { // an earlier release has stored the row, and only its edited content is left
		key.Digest = knownid.Digest(key.MessageID, r.message.Payload, r.message.Metadata)
	}

	// The key of an accepted message is final, so an estimate could make the replay a duplicate.
	key.IdempotencyKey = r.confirmedKey().IdempotencyKey

	moved := *r
	moved.key = key
	moved.key.MessageID = ident.ReusedID(key)
	moved.origin = rowformat.Origin{Intake: r.origin.Intake.WithoutRow()}

	cause := fmt.Sprintf("a different message has taken the ID %s", key.MessageID)
	if r.lastError.String != "" {
		cause += "; last error: " + r.lastError.String
	}
	moved.setFailure(cause, r.attempts)

	return &moved
}

// moveToReusedID gives row seq its "reused-" ID, and returns the row as it is then. The row keeps its number, queue and
// state. It returns [inbox.ErrInFlight] if the row is missing or leased.
//
// That ID can already have a row, which holds the same message. If that row is dead, it is replaced. Otherwise an
// operator has replayed the message, so row seq is deleted, and the result is nil.
func (s *storedTable) moveToReusedID(ctx context.Context, seq int64) (*record, error) {
	locked, err := s.lockUnleased(ctx, seq)
	if err != nil {
		return nil, err
	}
	if locked == nil {
		return nil, inbox.ErrInFlight
	}

	r, err := s.readRecord(ctx, seq)
	if err != nil {
		return nil, err
	}
	moved := r.asReusedRow()

	otherSeq, otherState, err := s.findRecord(ctx, r.key.Consumer, moved.key.MessageID)
	if err != nil {
		return nil, err
	}
	found := otherState != ""
	if found && otherState != storedDead {
		return nil, s.deleteRow(ctx, seq)
	}
	if found {
		if _, err := s.deleteDead(ctx, otherSeq); err != nil {
			return nil, err
		}
	}

	return moved, s.saveIdentity(ctx, moved)
}

// saveIdentity writes the ID, idempotency key, metadata, error and digest of r to its row, which the caller has locked.
func (s *storedTable) saveIdentity(ctx context.Context, r *record) error {
	// The database's encoding may lack a character that decoding the metadata has unescaped.
	metadata := storage.EscapeASCII(r.metadata())

	_, err := s.db.Exec(ctx, "set_stored_identity", r.seq, r.key.MessageID, nullable(r.key.IdempotencyKey), metadata,
		r.lastError.String, knownid.Arg(r.key.Digest))
	return err
}
