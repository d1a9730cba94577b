package record

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// asReusedRow returns r under its "reused-" ID. r must have its payload.
//
// Like every such row, the result counts as an accepted message, so that its replay runs under the new ID.
func (r *Record) asReusedRow() *Record {
	key := r.AsCopy().KeyWithDigest()
	if key.Digest == 0 { // an earlier release has stored the row, and only its edited content is left
		key.Digest = knownid.Digest(key.MessageID, r.Message.Payload, r.Message.Metadata)
	}

	// The key of an accepted message is final, so an estimate could make the replay a duplicate.
	key.IdempotencyKey = r.ConfirmedKey().IdempotencyKey

	moved := *r
	moved.Key = key
	moved.Key.MessageID = ident.ReusedID(key)
	moved.Origin = rowformat.Origin{Intake: r.Origin.Intake.WithoutRow()}

	cause := fmt.Sprintf("a different message has taken the ID %s", key.MessageID)
	if r.LastError.String != "" {
		cause += "; last error: " + r.LastError.String
	}
	moved.SetFailure(cause, r.Attempts)

	return &moved
}

// MoveToReusedID gives row seq its "reused-" ID, and returns the row as it is then. The row keeps its number, queue and
// state. It returns [inbox.ErrInFlight] if the row is missing or leased.
//
// That ID can already have a row, which holds the same message. If that row is dead, it is replaced. Otherwise an
// operator has replayed the message, so row seq is deleted, and the result is nil.
func (s *Table) MoveToReusedID(ctx context.Context, seq int64) (*Record, error) {
	locked, err := s.LockUnleased(ctx, seq)
	if err != nil {
		return nil, err
	}
	if locked == nil {
		return nil, inbox.ErrInFlight
	}

	r, err := s.Read(ctx, seq)
	if err != nil {
		return nil, err
	}
	moved := r.asReusedRow()

	otherSeq, otherState, err := s.Find(ctx, r.Key.Consumer, moved.Key.MessageID)
	if err != nil {
		return nil, err
	}
	found := otherState != ""
	if found && otherState != Dead {
		return nil, s.Delete(ctx, seq)
	}
	if found {
		if _, err := s.DeleteDead(ctx, otherSeq); err != nil {
			return nil, err
		}
	}

	return moved, s.SaveIdentity(ctx, moved)
}

// SaveIdentity writes the ID, idempotency key, metadata, error and digest of r to its row, which the caller has locked.
func (s *Table) SaveIdentity(ctx context.Context, r *Record) error {
	// The database's encoding may lack a character that decoding the metadata has unescaped.
	metadata := storage.EscapeASCII(r.Metadata())

	_, err := s.db.Exec(ctx, "set_stored_identity", r.Seq, r.Key.MessageID, inboxtx.Nullable(r.Key.IdempotencyKey), metadata,
		r.LastError.String, knownid.Arg(r.Key.Digest))
	return err
}
