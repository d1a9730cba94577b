package inboxstore

import (
	"bytes"
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
)

// This file compares a delivery from a broker with the retrying or dead row that has its ID.

func (r *record) copy() ident.Copy {
	return ident.Copy{Origin: r.origin, Key: r.key, Message: r.message, Failed: r.attempts > 0 || r.lastError.Valid || r.state == recordDead, KeepPayloads: r.keepPayloads}
}

// compare returns the verdict on storing r in the row of known, which may be nil. It returns
// [delivery.ErrIDTaken] if r needs a separate row.
func (r *record) compare(known *record) (ident.Verdict, error) {
	if known == nil || r.direct {
		return ident.Replace, nil
	}
	verdict := ident.Compare(known.copy(), r.copy(), r.ids)
	if verdict == ident.Apart && ident.IsSecondPayload(known.copy(), r.copy()) {
		return verdict, delivery.ErrSecondPayload
	}
	if verdict == ident.Apart {
		return verdict, delivery.ErrIDTaken
	}
	return verdict, nil
}

// repeats implements [delivery.Queueing.KeepIdentical]. known may be nil.
func (r *record) repeats(known *record, how delivery.Queueing) bool {
	return how.KeepIdentical && r.isUnchanged(known) && (!how.OnlyAhead || known.origin.AheadOfOffset)
}

// isUnchanged reports whether r has the content of known, which may be nil.
func (r *record) isUnchanged(known *record) bool {
	return known != nil && ident.Unchanged(known.copy(), r.copy(), r.ids)
}

// inheritKey gives r the tenant and idempotency key of the row that it replaces, if r has none and
// the payload is unchanged. Otherwise a replay would not recognize that another message with the key
// was processed, and an erasure by tenant would miss the row. known may be nil.
func (r *record) inheritKey(known *record) {
	if known == nil || !bytes.Equal(known.message.Payload, r.message.Payload) {
		return
	}
	if r.key.IdempotencyKey != "" { // the producer may have corrected it
		return
	}
	if known.confirmedKey().IdempotencyKey == "" {
		r.key.Tenant = cmp.Or(r.key.Tenant, known.key.Tenant)
		return
	}
	r.key.Tenant, r.key.IdempotencyKey = known.key.Tenant, known.key.IdempotencyKey
	r.origin.KeyConfirmed, r.origin.RecomputeKey, r.origin.KeyFromMessage = true, false, false
}

// compare is like [record.compare], and also calls [record.inheritKey]. If no row has the ID of r,
// it inserts one and then compares the row that exists, because a concurrent transaction may have
// inserted the ID first.
func (s *inPlace) compare(ctx context.Context, r *record, text textFunc) (ident.Verdict, error) {
	if r.direct {
		return ident.Replace, nil
	}
	known, err := s.readKnown(ctx, r)
	// An identified message that has failed needs no lock, because it replaces a concurrent copy.
	if err == nil && known == nil && (!r.lastError.Valid || !r.origin.KeyConfirmed || r.ids == delivery.IDsChanged) {
		if _, err = s.db.Exec(ctx, "behind", append(r.content(text), r.keyColumns()...)...); err == nil {
			known, err = s.readKnown(ctx, r) // nil if the message has been processed in the meantime
		}
	}
	if err != nil || known == nil {
		return ident.Replace, err
	}
	verdict, err := r.compare(known)
	if err == nil {
		r.inheritKey(known)
	}
	return verdict, err
}

// isNew reports whether the store lacks a retrying or dead row with the content of r.
func (s *inPlace) isNew(ctx context.Context, r *record) (bool, error) {
	known, err := s.readKnown(ctx, r)
	return !r.isUnchanged(known), err
}

// readKnown returns the retrying or dead message with the ID of r, or nil.
func (s *inPlace) readKnown(ctx context.Context, r *record) (*record, error) {
	for range 2 { // a retrying row can become dead between the two statements
		seq, dead, err := s.findRetryingOrDead(ctx, r)
		if err != nil || seq == 0 {
			return nil, err
		}
		if known, err := s.readContent(ctx, r, seq, dead); err != nil || known != nil {
			return known, err
		}
	}
	return nil, nil // the row is no longer listed
}

// findRetryingOrDead returns the sequence number of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *inPlace) findRetryingOrDead(ctx context.Context, r *record) (seq int64, dead bool, err error) {
	seq, state, err := s.rows.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil || state != "" {
		return seq, false, err
	}
	if seq, state, err = s.rows.findRecord(ctx, r.key.Consumer, r.key.MessageID); state != recordDead {
		return 0, false, err
	}
	return seq, true, nil
}

// readContent returns the message in row seq, which is the retrying or dead row with the ID of r.
// It returns nil if that row is no longer listed.
func (s *inPlace) readContent(ctx context.Context, r *record, seq int64, dead bool) (known *record, err error) {
	row := &record{queue: r.key.Consumer, state: recordDead, key: r.key}
	statement, args := "list_dead", []any{"", "", "", int64(0), seq - 1, 1, true} // one row, with its payload
	if !dead {
		row.queue, row.state = r.queue, recordPending
		statement, args = "list_postponed", append([]any{rowformat.RetrySuffix}, args...)
	}
	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var (
			key      *string
			payload  []byte
			metadata string
			x        any // both statements have the other columns in the same places
		)
		err := scan(&row.seq, &x, &x, &x, &row.key.Tenant, &key, &x, &payload, &metadata, &x, &x, &x, &row.attempts, &x, &x)
		if err == nil && row.seq == seq {
			known, row.key.IdempotencyKey = row, deref(key)
			known.message, known.origin = rowformat.Parse(row.queue, r.key.MessageID, payload, metadata)
		}
		return err
	})
	return known, err
}
