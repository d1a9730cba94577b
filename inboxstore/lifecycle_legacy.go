package inboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// byCopy implements [transitions] for a custom dialect that was copied before lifecycle.sql and retry.sql
// existed. It is frozen.
//
// Such a dialect cannot turn a row of the retry queue into a dead row, so byCopy inserts a new dead row and
// deletes the old row. The new row has no ordering key, and a replay treats it as if Accept had stored it.
type byCopy struct{ *Store }

func (byCopy) findRetryingOrDead(context.Context, *record) (seq int64, dead bool, err error) {
	return 0, false, nil
}

func (byCopy) compare(context.Context, *record, textFunc) (ident.Verdict, error) {
	return ident.Replace, nil
}

func (byCopy) isNew(context.Context, *record) (bool, error) { return false, nil }

func (byCopy) isExcused(context.Context, inbox.Failure, callOptions, func(int) (int, error)) (bool, error) {
	return false, nil
}

func (byCopy) keepRemainder(context.Context, *record, time.Duration) error { return nil }

func (byCopy) buryRejected(context.Context, outboxstore.Rejection) error {
	return errors.ErrUnsupported
}

func (s byCopy) enqueue(ctx context.Context, r *record, text textFunc, statement string, args ...any) error {
	_, err := s.runner().Exec(ctx, statement, slices.Concat(r.content(text), args)...)
	return err
}

func (s byCopy) reschedule(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error {
	return s.postponeAgain(ctx, held, failed, wait, text)
}

func (s byCopy) buryFromBroker(ctx context.Context, _ *claim, failed *record, text textFunc) error {
	return s.insertDead(ctx, failed, text)
}

func (s byCopy) replay(ctx context.Context, seqs []int64) (consumers []string, err error) {
	return s.replayAccepted(ctx, seqs...)
}

func (s byCopy) giveUp(ctx context.Context, seq int64, text textFunc) (consumer string, err error) {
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
	found, err := s.runner().Row(ctx, "give_up", []any{seq, rowformat.RetrySuffix}, &r.queue, &r.topic, &r.key.MessageID, &r.key.Tenant, &r.key.IdempotencyKey,
		&payload, &metadata, &r.attempts, &cause, &contentType, &source, &occurred)
	if err != nil || !found {
		return "", cmp.Or(err, inbox.ErrInFlight)
	}
	r.key.Consumer = rowformat.Consumer(r.queue)
	r.message, r.origin = rowformat.Parse(r.queue, r.key.MessageID, payload, metadata)
	r.fail(cmp.Or(cause, blockedErrorText), r.attempts)
	consumer, id := r.key.Consumer, r.key.MessageID
	if r.queue == consumer { // an accepted message has an inbox row, which must be deleted
		if _, err := s.runner().Exec(ctx, "unstage", consumer, id); err != nil {
			return "", err
		}
	}
	if err := s.insertDead(ctx, &r, text); err != nil {
		return "", err
	}
	occurredAt := sql.NullInt64{Int64: occurred.UTC().UnixMicro(), Valid: !occurred.UTC().IsZero()}
	if err := s.execIfDefined(ctx, "describe_dead", consumer, id, contentType, source, occurredAt); err != nil {
		return "", err
	}
	_, err = s.runner().Exec(ctx, "forget", consumer, id)
	return consumer, err
}
