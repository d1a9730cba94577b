package inboxstore

import (
	"bytes"
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// This file compares a delivery from a broker with the retrying or dead row that has its ID, and
// finds the other rows of a message.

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
func (s inPlace) compare(ctx context.Context, r *record, text textFunc) (ident.Verdict, error) {
	if r.direct {
		return ident.Replace, nil
	}
	known, err := s.readKnown(ctx, r)
	// An identified message that has failed needs no lock, because it replaces a concurrent copy.
	if err == nil && known == nil && (!r.lastError.Valid || !r.origin.KeyConfirmed || r.ids == delivery.IDsChanged) {
		if _, err = s.runner().Exec(ctx, "behind", append(r.content(text), r.keyColumns()...)...); err == nil {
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
func (s inPlace) isNew(ctx context.Context, r *record) (bool, error) {
	known, err := s.readKnown(ctx, r)
	return !r.isUnchanged(known), err
}

func (s *Store) readCopy(ctx context.Context, key inbox.Key) (c ident.Copy, err error) {
	err = s.runner().Own(ctx, func(ctx context.Context) error {
		known, err := s.readKnown(ctx, &record{queue: rowformat.RetryQueue(key.Consumer), key: key})
		if known != nil {
			c = known.copy()
		}
		return err
	})
	return c, err
}

func (s *Store) moveCopy(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	failed := newDeadRecord(d, callOptions{Details: details})
	move := func(ctx context.Context, text textFunc) error {
		if err := s.deleteMoved(ctx, failed.key.Consumer, failed.movedFrom); err != nil {
			return err
		}
		if err := s.bury(ctx, nil, failed, text); err != nil {
			return err
		}
		return s.recordDeath(ctx, failed, text)
	}
	return s.writeNested(ctx, move)
}

// deleteMoved implements [delivery.Details.MovedFrom].
func (s *Store) deleteMoved(ctx context.Context, consumer, id string) error {
	if id == "" {
		return nil
	}
	r := &record{queue: rowformat.RetryQueue(consumer), key: inbox.Key{Consumer: consumer, MessageID: id}}
	seq, dead, err := s.transitions.findRetryingOrDead(ctx, r)
	if err != nil || seq == 0 {
		return cmp.Or(err, inbox.ErrInFlight)
	}
	if dead {
		r.queue = consumer
	}
	if n, err := s.runner().Exec(ctx, "unpostpone", r.queue, id); err != nil || n == 0 {
		return cmp.Or(err, inbox.ErrInFlight)
	}
	return nil
}

// readKnown returns the retrying or dead message with the ID of r, or nil.
func (s *Store) readKnown(ctx context.Context, r *record) (*record, error) {
	for range 2 { // a retrying row can become dead between the two statements
		seq, dead, err := s.transitions.findRetryingOrDead(ctx, r)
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
func (s inPlace) findRetryingOrDead(ctx context.Context, r *record) (seq int64, dead bool, err error) {
	seq, state, err := s.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil || state != "" {
		return seq, false, err
	}
	if seq, state, err = s.findRecord(ctx, r.key.Consumer, r.key.MessageID); state != recordDead {
		return 0, false, err
	}
	return seq, true, nil
}

// readContent returns the message in row seq, which is the retrying or dead row with the ID of r.
// It returns nil if that row is no longer listed.
func (s *Store) readContent(ctx context.Context, r *record, seq int64, dead bool) (known *record, err error) {
	row := &record{queue: r.key.Consumer, state: recordDead, key: r.key}
	statement, args := "list_dead", []any{"", "", "", int64(0), seq - 1, 1, true} // one row, with its payload
	if !dead {
		row.queue, row.state = r.queue, recordPending
		statement, args = "list_postponed", append([]any{rowformat.RetrySuffix}, args...)
	}
	err = s.runner().Each(ctx, statement, args, func(scan func(...any) error) error {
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

// The functions below handle the rows of inbox_stored whose ID is not that of their message, such as
// rows with an ID of the form "ID#DIGEST"; see package identity.

// copyIDs returns the IDs of the "ID#DIGEST" rows that hold the consumer's message id.
func (s *Store) copyIDs(ctx context.Context, consumer, id string) (ids []string, err error) {
	if !s.has("find_copies") {
		return nil, nil
	}
	from, to := ident.CopyRange(id)
	for _, queue := range []string{consumer, rowformat.RetryQueue(consumer)} {
		err := s.runner().Each(ctx, "find_copies", []any{queue, from, to}, func(scan func(...any) error) error {
			var rowID, metadata string
			if err := scan(&rowID, &metadata); err != nil {
				return err
			}
			if _, origin := rowformat.Parse(queue, rowID, nil, metadata); ident.OfRow(rowID, origin) == id {
				ids = append(ids, rowID)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// hookedCopies returns the IDs of a message's copies for which the dead hook has committed. An earlier
// release ran the hook for each copy.
func (s *Store) hookedCopies(ctx context.Context, consumer, id string) (hooked []string, err error) {
	copies, err := s.copyIDs(ctx, consumer, id)
	for _, id := range copies {
		if state, err := s.inboxState(ctx, rowformat.DeadHookConsumer(consumer), id); err != nil {
			return nil, err
		} else if state != "" {
			hooked = append(hooked, id)
		}
	}
	return hooked, err
}
