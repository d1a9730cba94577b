package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// A broker can deliver a message whose ID already has a retrying or dead row. This file reads that row, and
// decides whether the delivery replaces it, leaves it unchanged, or needs a separate row.

// compare returns the stored row with the ID of r, or nil, and the verdict on storing r in it; see
// [record.compare]. It also lets r inherit that row's keys; see [record.inheritKey].
//
// If no row has the ID, compare inserts one and then compares the row that exists, because a concurrent
// transaction may have inserted the ID first.
func (s *inPlaceTransitions) compare(ctx context.Context, r *record, text textFunc) (*record, ident.Verdict, error) {
	if r.direct {
		return nil, ident.Replace, nil
	}

	known, err := s.readKnown(ctx, r)
	if err != nil {
		return nil, ident.Replace, err
	}

	// The statement behind inserts the row if it is missing, so that two concurrent deliveries cannot both find the
	// ID free. A failed message whose ID and key are final can skip that step, because it would replace the other's
	// row anyway.
	failedAndIdentified := r.lastError.Valid && r.origin.KeyConfirmed && r.ids != delivery.IDsChanged
	if known == nil && !failedAndIdentified {
		if _, err := s.db.Exec(ctx, "behind", append(r.content(text), r.keyColumns()...)...); err != nil {
			return nil, ident.Replace, err
		}

		known, err = s.readKnown(ctx, r) // nil if the message has been processed in the meantime
		if err != nil {
			return nil, ident.Replace, err
		}
	}
	if known == nil {
		return nil, ident.Replace, nil
	}

	verdict, err := r.compare(known)
	if err != nil {
		return known, verdict, err
	}

	r.inheritKey(known)
	return known, verdict, nil
}

// isNew reports whether the store lacks a retrying or dead row with the content of r.
func (s *inPlaceTransitions) isNew(ctx context.Context, r *record) (bool, error) {
	known, err := s.readKnown(ctx, r)
	return !r.isUnchanged(known), err
}

// readKnown returns the retrying or dead message with the ID of r, or nil.
func (s *inPlaceTransitions) readKnown(ctx context.Context, r *record) (*record, error) {
	// A retrying row can become dead between the two statements, and the second then misses it. One more round
	// finds the dead row.
	for range 2 {
		seq, state, err := s.findRetryingOrDead(ctx, r)
		if err != nil {
			return nil, err
		}
		if seq == 0 {
			return nil, nil
		}

		known, err := s.readContent(ctx, r, seq, state)
		if err != nil {
			return known, err
		}
		if known != nil {
			return known, nil
		}
	}

	return nil, nil // the row is no longer listed
}

// findRetryingOrDead returns the sequence number and state of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *inPlaceTransitions) findRetryingOrDead(ctx context.Context, r *record) (seq int64, state string, err error) {
	seq, state, err = s.rows.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil {
		return seq, state, err
	}
	if state != "" {
		return seq, state, nil
	}

	// Dead rows are in the consumer's own queue.
	seq, state, err = s.rows.findRecord(ctx, r.key.Consumer, r.key.MessageID)
	if state != recordDead {
		return 0, "", err
	}
	return seq, state, nil
}

// readContent returns the message in row seq, which is the retrying or dead row with the ID of r.
// It returns nil if that row is no longer listed.
func (s *inPlaceTransitions) readContent(
	ctx context.Context,
	r *record,
	seq int64,
	state string,
) (known *record, err error) {
	row := &record{queue: r.key.Consumer, state: state, key: r.key}

	// Both statements return the first matching row from seq on, which may be another row.
	statement := "list_dead"
	args := []any{anyConsumer, anyTopic, anyError, int64(anyAge), seq - 1, oneRow, withPayload}
	if state != recordDead {
		row.queue = r.queue
		statement = "list_postponed"
		args = append([]any{rowformat.RetrySuffix}, args...)
	}

	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var (
			key      *string
			payload  []byte
			metadata string
			dueAt    *int64 // the time of occurrence in a dead row
			skip     any    // both statements have the other columns in the same places
		)

		err := scan(&row.seq, &skip, &skip, &skip, &row.key.Tenant, &key, &skip, &payload, &metadata,
			&skip, &skip, &dueAt, &row.attempts, &skip, &skip)
		if err != nil {
			return err
		}
		if row.seq != seq {
			return nil
		}

		known = row
		known.key.IdempotencyKey = deref(key)
		known.message, known.origin = rowformat.Parse(row.queue, r.key.MessageID, payload, metadata)
		if state != recordDead && dueAt != nil {
			known.dueAt = time.UnixMicro(*dueAt)
		}
		return nil
	})
	return known, err
}
