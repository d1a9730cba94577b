package inboxstore

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// A custom dialect without lifecycle.sql cannot turn a row of the retry queue into a dead row in
// place. The functions in this file insert a new dead row and delete the old row instead. The new
// row has no ordering key, and a replay treats it as if Accept had stored it.

// insertDead stores a message as dead in a new row, and deletes its row in the retry queue, if any.
// It is used for dialects without lifecycle.sql and, on any dialect, when the application calls
// Bury itself rather than through the middlewares.
func (s *Store) insertDead(ctx context.Context, r *record, text textFunc) error {
	if err := s.requireUnhandled(ctx, r); err != nil {
		return err
	}
	key := r.key
	r.origin.Invalid = ""
	_, err := s.exec(ctx, "bury", key.Consumer, key.MessageID, text(r.topic), r.payload(),
		text(rowformat.Encode(key.Consumer, key.MessageID, r.message, r.origin)), text(r.lastError.String), r.attempts, key.Tenant, nullable(key.IdempotencyKey))
	if err != nil {
		return err
	}
	return s.deleteRetry(ctx, key)
}

// giveUpByCopy implements Store.giveUp for dialects without lifecycle.sql.
func (s *Store) giveUpByCopy(ctx context.Context, seq int64, text textFunc) (consumer string, err error) {
	if !s.has("give_up") {
		return "", inbox.ErrInFlight
	}
	var (
		r                   record
		payload             []byte
		metadata, cause     string
		contentType, source *string
		occurred            storage.Time
	)
	found, err := s.row(ctx, "give_up", []any{seq, rowformat.RetrySuffix}, &r.queue, &r.topic, &r.key.MessageID, &r.key.Tenant, &r.key.IdempotencyKey,
		&payload, &metadata, &r.attempts, &cause, &contentType, &source, &occurred)
	if err != nil || !found {
		return "", cmp.Or(err, inbox.ErrInFlight)
	}
	r.key.Consumer = rowformat.Consumer(r.queue)
	r.message, r.origin = rowformat.Parse(r.queue, r.key.MessageID, payload, metadata)
	r.fail(cmp.Or(cause, waitsBehind), r.attempts)
	consumer, id := r.key.Consumer, r.key.MessageID
	if r.queue == consumer { // an accepted message has an inbox row, which must be deleted
		if _, err := s.exec(ctx, "unstage", consumer, id); err != nil {
			return "", err
		}
	}
	if err := s.insertDead(ctx, &r, text); err != nil {
		return "", err
	}
	occurredAt := sql.NullInt64{Int64: occurred.UTC().UnixMicro(), Valid: !occurred.UTC().IsZero()}
	if err := s.second(ctx, "describe_dead", consumer, id, contentType, source, occurredAt); err != nil {
		return "", err
	}
	_, err = s.exec(ctx, "forget", consumer, id)
	return consumer, err
}
