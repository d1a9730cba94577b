package inboxstore

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file decides what Accept does with a message whose ID has a dead letter. The new message replaces that row,
// unless the dead message is compensated, which means that its dead hook has committed.
//
// The append statement cannot decide that, because it may wait for the transaction that runs the hook, and would not
// see its result. It therefore inserts only the inbox row of such a message, and reports a duplicate without content.
// That row locks the ID, so the message cannot die again during the steps below.

// appendOverDead appends envelopes to the consumer's queue, and then resolves those whose IDs have dead letters.
func (s *sqlQueue) appendOverDead(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	results, err := s.forConsumer(consumer).Append(ctx, envelopes...)
	if err != nil {
		return nil, err
	}

	deadIDs, err := s.findUnstoredIDs(ctx, consumer, results)
	if err != nil {
		return nil, err
	}
	if len(deadIDs) == 0 {
		return results, nil
	}

	var repeated []int
	err = s.db.WithoutScansThenRestore(func(ctx context.Context) (err error) {
		repeated, err = s.resolveDead(ctx, consumer, deadIDs, envelopes, results)
		return err
	})(ctx)
	if err != nil {
		return nil, err
	}

	remaining := make([]outboxstore.Envelope, len(repeated))
	for n, i := range repeated {
		remaining[n] = envelopes[i]
	}

	appended, err := s.forConsumer(consumer).Append(ctx, remaining...)
	for n, result := range appended {
		results[repeated[n]] = result
	}

	return results, err
}

// findUnstoredIDs returns the IDs for which an append has inserted only an inbox row, because it has found a dead row.
func (s *sqlQueue) findUnstoredIDs(ctx context.Context, consumer string, results []outboxstore.Result) (ids []string, err error) {
	for _, r := range results {
		id := r.Envelope.Message.UUID
		if r.Seq != 0 || slices.Contains(ids, id) {
			continue
		}

		unstored, err := s.isAcceptedButUnstored(ctx, consumer, id)
		if err != nil {
			return nil, err
		}
		if unstored {
			ids = append(ids, id)
		}
	}

	return ids, nil
}

// isAcceptedButUnstored reports whether id has an accepted inbox row, but no row that a subscriber would deliver. The
// dead row that the append has found need not exist, because an operator may have discarded it since.
func (s *sqlQueue) isAcceptedButUnstored(ctx context.Context, consumer, id string) (bool, error) {
	inboxState, err := s.dedup.inboxState(ctx, consumer, id)
	if err != nil || inboxState != inboxAccepted {
		return false, err
	}

	var storedState string
	_, err = s.db.Row(ctx, "find_unprocessed", []any{consumer, id}, new(int64), &storedState, new([]byte), new(string))
	if err != nil {
		return false, err
	}
	if storedState != "" {
		return storedState == storedDead, nil
	}

	// The row is also missing if another transaction has processed the message between the two reads.
	inboxState, err = s.dedup.inboxState(ctx, consumer, id)
	return inboxState == inboxAccepted, err
}

// resolveDead deletes the new inbox rows of deadIDs. It corrects the result of each envelope that duplicates a
// compensated message, and deletes the other dead rows. It returns the positions of the envelopes to append again.
func (s *sqlQueue) resolveDead(
	ctx context.Context,
	consumer string,
	deadIDs []string,
	envelopes []outboxstore.Envelope,
	results []outboxstore.Result,
) (repeated []int, err error) {
	compensated := map[string]*ident.Compensated{}
	removed := map[string]bool{}
	for _, id := range deadIDs {
		compensated[id], err = s.deleteUnlessCompensated(ctx, consumer, id)
		if err != nil {
			return nil, err
		}
		removed[id] = compensated[id] == nil
	}

	// A result has the ID of the envelope's original, so the envelopes that repeat another one follow it.
	for i, r := range results {
		id := r.Envelope.Message.UUID
		if dead := compensated[id]; dead != nil {
			results[i], err = s.skipCompensated(ctx, dead, envelopes[i])
			if err != nil {
				return nil, err
			}
			continue
		}

		// A message that is appended again gets a later row number. The new messages that follow it must keep their
		// order, so they are appended again too.
		wouldOvertake := len(repeated) > 0 && r.Outcome == outboxstore.Enqueued && r.Envelope.OrderingKey != ""
		if wouldOvertake {
			if err := s.deleteAccepted(ctx, consumer, id); err != nil {
				return nil, err
			}
			removed[id] = true
		}

		if removed[id] {
			repeated = append(repeated, i)
		}
	}

	return repeated, nil
}

// deleteUnlessCompensated deletes the new inbox row of a dead message's ID. It returns the dead letter if that message
// is compensated, and otherwise deletes it too.
func (s *sqlQueue) deleteUnlessCompensated(ctx context.Context, consumer, id string) (*ident.Compensated, error) {
	var noClaim *rowClaim
	dead, err := s.dedup.readCompensated(ctx, inbox.Key{Consumer: consumer, MessageID: id}, noClaim)
	if err != nil {
		return nil, err
	}
	if dead == nil {
		return nil, s.deleteAccepted(ctx, consumer, id)
	}

	_, err = s.db.Exec(ctx, stmtDeleteInboxRow, consumer, id)
	return dead, err
}

// deleteAccepted deletes a message's inbox row, and its row in the consumer's own queue.
func (s *sqlQueue) deleteAccepted(ctx context.Context, consumer, id string) error {
	if _, err := s.db.Exec(ctx, stmtDeleteInboxRow, consumer, id); err != nil {
		return err
	}

	_, err := s.db.Exec(ctx, stmtDeleteStoredRow, consumer, id)
	return err
}

// skipCompensated returns the result of an envelope that has the ID or idempotency key of a compensated message. If
// the envelope is a different message, skipCompensated stores it as a "reused-" dead letter.
func (s *sqlQueue) skipCompensated(ctx context.Context, dead *ident.Compensated, e outboxstore.Envelope) (outboxstore.Result, error) {
	result := compensatedResult(ctx, dead, e)
	if !result.Conflict {
		return result, nil
	}
	return result, s.storeReused(ctx, dead.Key.Consumer, e)
}

// storeReused stores e as a "reused-" dead letter, in the transaction of ctx.
func (s *sqlQueue) storeReused(ctx context.Context, consumer string, e outboxstore.Envelope) error {
	err := s.insertDead(ctx, reusedLetter(consumer, e), delivery.Details{UUID: e.Message.UUID})
	if errors.Is(err, delivery.ErrDuplicate) { // an operator has replayed the same dead letter
		return nil
	}
	return err
}

// compensatedResult returns the Accept result for an envelope that duplicates a compensated message. Its Conflict is
// set if the envelope is a different message with the same ID. compensatedResult also reports the original through
// [delivery.FirstsIn].
func compensatedResult(ctx context.Context, dead *ident.Compensated, e outboxstore.Envelope) outboxstore.Result {
	key := envelopeKey(dead.Key.Consumer, e)
	delivery.FirstsIn(ctx).Add(key, dead.AsFirst())

	result := duplicateWithoutContent(dead.Key)
	result.Envelope.Message.Payload = dead.Payload
	result.Seq = dead.Seq
	result.Conflict = dead.IsIDReusedBy(key, e.Message.Payload)

	return result
}

// reusedLetter returns the dead letter for an envelope whose ID belongs to a compensated message.
func reusedLetter(consumer string, e outboxstore.Envelope) inbox.Dead {
	return inbox.Dead{
		Consumer:       consumer,
		MessageID:      ident.ReusedID(envelopeKey(consumer, e), e.Message.Payload),
		Tenant:         e.Tenant,
		IdempotencyKey: e.IdempotencyKey,
		Topic:          e.Topic,
		Payload:        slices.Clone(e.Message.Payload),
		Metadata:       e.Message.Metadata,
		Error:          ident.ErrReusedCompensatedID.Error(),
		Attempts:       1,
	}
}

// envelopeKey returns the key under which consumer deduplicates e.
func envelopeKey(consumer string, e outboxstore.Envelope) inbox.Key {
	return inbox.Key{Consumer: consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
}
