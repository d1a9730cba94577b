package outboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file inserts the messages of Publish and Stage. Unlike Append, those calls have no results that could show a
// skipped message, so they also reject an ID that their caller repeats with other details.

// appendPublished appends envelopes in the transaction of ctx. With [ErrConflict], it has stored the other envelopes.
func appendPublished(ctx context.Context, store *Store, envelopes []Envelope) ([]Result, error) {
	results, err := store.Append(ctx, envelopes...)
	if err != nil && !errors.Is(err, ErrConflict) {
		return nil, err
	}

	repeatErr := rejectChangedRepeats(ctx, store.UnitOfWork(), withDelays(ctx, envelopes), results)
	return results, errors.Join(err, repeatErr)
}

// rejectChangedRepeats adds the envelopes to the record of the handler run or transaction of ctx. It returns
// [ErrConflict] if that record has one of their IDs with other details. results are those of Append.
func rejectChangedRepeats(ctx context.Context, work *uow.UnitOfWork, envelopes []Envelope, results []Result) (conflict error) {
	sent := output.SentBy(ctx, work)

	for i, r := range results {
		if r.Conflict {
			continue
		}

		e := &envelopes[i]
		published := output.Published{
			To:             output.Destination{Work: work, Topic: e.Topic},
			Message:        e.Message,
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			OrderingKey:    e.OrderingKey,
			DueAt:          e.DueAt,
		}
		if r.Outcome == AlreadyEnqueued {
			stored := &r.Envelope
			published.DuplicateOf = inbox.Key{MessageID: stored.Message.UUID, Tenant: stored.Tenant, IdempotencyKey: stored.IdempotencyKey}
		}

		conflicts := published.ConflictsWithin(sent)
		if conflicts && conflict == nil {
			delivery.RecordConflict(ctx)
			conflict = fmt.Errorf("%w: topic %q, ID %q: %s", ErrConflict, e.Topic, e.Message.UUID, output.RepeatAdvice)
		}
	}

	return conflict
}

// commitPublished inserts envelopes in a new transaction, which it retries after a serialization failure or a
// deadlock. With [ErrConflict], it has committed the other envelopes.
func commitPublished(ctx context.Context, store *Store, envelopes []Envelope, site dryRunSite) error {
	var appendErr error
	err := store.UnitOfWork().Do(ctx, func(ctx context.Context) error {
		appendErr = appendLoggingSkipped(ctx, store, envelopes, site)
		if errors.Is(appendErr, ErrConflict) {
			return nil
		}
		return appendErr
	}, uow.Retry(sqlrun.MaxTxRetries))
	if err != nil {
		return err
	}

	return appendErr
}
