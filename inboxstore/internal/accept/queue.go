package accept

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/hookrecord"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/queueapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Queue stores accepted messages.
type Queue struct {
	db        *sqlrun.Runner
	stored    *sqlqueue.InboxTable
	appender  queueapi.Appender
	records   *record.Table
	dedup     *dedup.Table
	hooks     *hookrecord.Table
	intakes   *intake.Rows
	listeners *wakeup.Listeners
	retries   *retries.Transitions
}

// Parts are the components on which a [Queue] builds.
type Parts struct {
	Stored    *sqlqueue.InboxTable
	Appender  queueapi.Appender
	Records   *record.Table
	Dedup     *dedup.Table
	Hooks     *hookrecord.Table
	Intakes   *intake.Rows
	Listeners *wakeup.Listeners
	Retries   *retries.Transitions
}

// NewQueue returns a [Queue] that loads its statements from files.
func NewQueue(files *sqlrun.Loader, parts Parts) *Queue {
	db := files.Load("inbox_accept.sql")
	return &Queue{
		db:        db,
		stored:    parts.Stored,
		appender:  parts.Appender,
		records:   parts.Records,
		dedup:     parts.Dedup,
		hooks:     parts.Hooks,
		intakes:   parts.Intakes,
		listeners: parts.Listeners,
		retries:   parts.Retries,
	}
}

// Validate validates envelopes for Append. It stores nothing.
func (s *Queue) Validate(envelopes []outboxstore.Envelope) error {
	return s.appender.CheckEnvelopes(envelopes)
}

// Append inserts the stored rows and inbox rows of accepted messages, in the transaction of ctx.
func (s *Queue) Append(
	ctx context.Context,
	consumer string,
	envelopes []outboxstore.Envelope,
) (results []outboxstore.Result, err error) {
	if former := s.dedup.FormerNameWithRows(consumer); former != "" {
		results, err = s.appendRenamed(ctx, consumer, former, envelopes)
	} else {
		results, err = s.appendOverDead(ctx, consumer, envelopes)
	}
	if err != nil {
		return nil, inboxtx.Wrap("accept", err)
	}

	return results, nil
}

// appendRenamed implements Accept for a renamed consumer. A message that the consumer processed
// under its former name is a duplicate or a conflict, and the others are accepted as usual.
//
// A Store on which LinkFormerName was not called does not know the former name. It stores those
// duplicates, and the router skips them on delivery.
func (s *Queue) appendRenamed(
	ctx context.Context,
	consumer, former string,
	envelopes []outboxstore.Envelope,
) ([]outboxstore.Result, error) {
	results := make([]outboxstore.Result, len(envelopes))
	var fresh []outboxstore.Envelope
	var positions []int // the position in envelopes of each element of fresh
	for i, e := range envelopes {
		result, err := s.lookUpFormer(ctx, consumer, former, e)
		if err != nil {
			return nil, err
		}

		if result.Outcome == outboxstore.AlreadyEnqueued {
			results[i] = result
		} else {
			fresh = append(fresh, e)
			positions = append(positions, i)
		}
	}

	appended, err := s.appendOverDead(ctx, consumer, fresh)
	for i, result := range appended {
		results[positions[i]] = result
	}

	return results, err
}

// lookUpFormer returns the result of e if the consumer has processed its ID or idempotency key under its former name.
// Otherwise the result has no Outcome.
func (s *Queue) lookUpFormer(ctx context.Context, consumer, former string, e outboxstore.Envelope) (outboxstore.Result, error) {
	row, err := s.dedup.FindFormer(ctx, EnvelopeKey(consumer, e), former)
	if err != nil {
		return outboxstore.Result{}, err
	}
	if row.State != dedup.Processed {
		return outboxstore.Result{}, nil
	}

	// The inbox row does not show a cancellation or an erasure. The queue's lookup does.
	found, err := s.appender.LookUp(ctx, s.stored.Queue(former), e)
	if err != nil {
		return outboxstore.Result{}, err
	}
	if found.Outcome != outboxstore.AlreadyEnqueued { // the row has just been purged
		return outboxstore.Result{}, nil
	}

	// The stored row is omitted, because its number and its delivery header belong to the former name.
	match := backend.Of(found)
	return withMatch(duplicateWithoutContent(match.Earlier.Key), match), nil
}
