package record

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// The rows that earlier releases have stored have no digest. This file computes it from their content.

// digestOfRow returns the digest of the message in the row with the given ID. It returns 0 if the row does not show the
// ID and content with which the message first arrived.
func digestOfRow(id string, msg *message.Message, origin rowformat.Origin) int64 {
	hasUnknownID := origin.GeneratedID && origin.InnerID == "" && origin.DeliveredID != ident.MessageIDOfRow(id, origin)
	if hasUnknownID || rowformat.IsReused(id) {
		return 0
	}

	stored := ident.Copy{Origin: origin, Key: inbox.Key{MessageID: id}, Message: msg}
	return stored.KeyWithDigest().Digest
}

// ComputeMissingDigest returns the digest that row seq lacks. It returns 0 if the row has one, or if it is unknown.
func (s *Table) ComputeMissingDigest(ctx context.Context, seq int64) (int64, error) {
	var queue, id, metadata string
	var payload []byte
	found, err := s.db.Row(ctx, "read_content_without_digest", []any{seq}, &queue, &id, &payload, &metadata)
	if err != nil {
		return 0, err
	}
	if !found {
		return 0, nil
	}

	msg, origin := rowformat.Parse(queue, id, payload, metadata)
	return digestOfRow(id, msg, origin), nil
}

// StoreMissingDigest is like ComputeMissingDigest, but also stores the digest. The caller has locked the row.
func (s *Table) StoreMissingDigest(ctx context.Context, seq int64) (int64, error) {
	digest, err := s.ComputeMissingDigest(ctx, seq)
	if err != nil {
		return 0, err
	}
	if digest == 0 {
		return 0, nil
	}

	_, err = s.db.Exec(ctx, "set_digest", seq, digest)
	return digest, err
}
