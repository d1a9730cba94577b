package accept

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file decides what Accept does with a message whose ID has a dead letter. A duplicate replaces that row, and
// a different message moves it to a "reused-" ID. Neither is stored if the dead message is compensated, which means
// that its dead hook has committed.
//
// The append statement cannot decide that, because it may wait for the transaction that runs the hook, and would not
// see its result. It therefore inserts only the inbox row of such a message, and reports a duplicate without content.
// That row locks the ID, so the message cannot die again during the steps below.

// appendOverDead appends envelopes to the consumer's queue, and then resolves those whose IDs have dead letters.
func (s *Queue) appendOverDead(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	results, err := s.appender.Insert(ctx, s.listeners.AcceptedQueue(consumer), envelopes)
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

	err = s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		return s.resolveDead(ctx, consumer, deadIDs, envelopes, results)
	})(ctx)
	if err != nil {
		return nil, err
	}

	return results, nil
}

// findUnstoredIDs returns the IDs for which an append has inserted only an inbox row, because it has found a dead row.
func (s *Queue) findUnstoredIDs(ctx context.Context, consumer string, results []outboxstore.Result) (ids []string, err error) {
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
func (s *Queue) isAcceptedButUnstored(ctx context.Context, consumer, id string) (bool, error) {
	inboxState, err := s.dedup.State(ctx, consumer, id)
	if err != nil || inboxState != dedup.Accepted {
		return false, err
	}

	stored, err := s.records.FindUnprocessed(ctx, consumer, id)
	if err != nil {
		return false, err
	}
	if stored != nil {
		return stored.State == record.Dead, nil
	}

	// The row is also missing if another transaction has processed the message between the two reads.
	inboxState, err = s.dedup.State(ctx, consumer, id)
	return inboxState == dedup.Accepted, err
}

// A deadID is the ID of a dead letter, for which an append has inserted only an inbox row.
type deadID struct {
	compensated *ident.Compensated // nil if the ID is free
	first       knownid.Match      // of the first envelope with the ID, and the dead letter
}

// resolveDead corrects the results of the envelopes that have one of ids, and stores those whose ID is free.
func (s *Queue) resolveDead(
	ctx context.Context,
	consumer string,
	ids []string,
	envelopes []outboxstore.Envelope,
	results []outboxstore.Result,
) error {
	dead := map[string]deadID{}
	removed := map[string]bool{}
	var repeated []int // the positions of the envelopes to append again

	// A result has the ID of the envelope's original, so the envelopes that repeat another one follow it.
	for i, r := range results {
		id := r.Envelope.Message.UUID
		later := asLater(consumer, envelopes[i])

		if _, resolved := dead[id]; !resolved && slices.Contains(ids, id) {
			found, err := s.freeUnlessCompensated(ctx, later)
			if err != nil {
				return err
			}
			dead[id] = found
			removed[id] = found.compensated == nil
		}

		if found := dead[id]; found.compensated != nil {
			results[i] = compensatedResult(ctx, found.compensated, envelopes[i], found.first.Repeat(later))
			continue
		}

		// A message that is appended again gets a later row number. The new messages that follow it must keep their
		// order, so they are appended again too.
		wouldOvertake := len(repeated) > 0 && r.Outcome == outboxstore.Enqueued && r.Envelope.OrderingKey != ""
		if wouldOvertake {
			if err := s.deleteAccepted(ctx, consumer, id); err != nil {
				return err
			}
			removed[id] = true
		}

		if removed[id] {
			repeated = append(repeated, i)
		}
	}

	remaining := make([]outboxstore.Envelope, len(repeated))
	for n, i := range repeated {
		remaining[n] = envelopes[i]
	}

	appended, err := s.appender.Insert(ctx, s.listeners.AcceptedQueue(consumer), remaining)
	if err != nil {
		return err
	}

	for n, r := range appended {
		results[repeated[n]] = r

		replacesDead := r.Outcome == outboxstore.Enqueued && dead[r.Envelope.Message.UUID].first.Verdict == knownid.Duplicate
		if replacesDead {
			if _, err := s.db.Exec(ctx, "inherit_must_run", r.Seq); err != nil {
				return err
			}
		}
	}

	return nil
}

// freeUnlessCompensated deletes the new inbox row of later, whose ID has a dead letter. Unless that message is
// compensated, it also deletes the dead letter if later duplicates it, and otherwise moves it to its "reused-" ID.
func (s *Queue) freeUnlessCompensated(ctx context.Context, later knownid.Later) (deadID, error) {
	key := later.Key

	var noClaim *rowclaim.Claim
	compensated, err := s.dedup.ReadCompensated(ctx, inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}, noClaim)
	if err != nil {
		return deadID{}, err
	}
	if compensated != nil {
		err = s.dedup.Delete(ctx, key.Consumer, key.MessageID)
		return deadID{compensated: compensated, first: compareWithCompensated(compensated, later)}, err
	}

	row, err := s.lockDead(ctx, key)
	if err != nil {
		return deadID{}, err
	}

	var match knownid.Match
	if row != nil {
		dead := row.AsCopy()
		match = knownid.Compare(knownid.Earlier{Key: dead.KeyWithDigest(), Message: dead.Message, Dead: true}, later)
	}
	if match.Verdict == knownid.BesideDead {
		if _, err := s.records.MoveToReusedID(ctx, row.Seq); err != nil {
			return deadID{}, err
		}
	}

	return deadID{first: match}, s.deleteAccepted(ctx, key.Consumer, key.MessageID)
}

// lockDead locks and returns the dead row with the ID of key. It returns nil if an operator has discarded that row
// since the append.
func (s *Queue) lockDead(ctx context.Context, key inbox.Key) (*record.Record, error) {
	seq, state, err := s.records.Find(ctx, key.Consumer, key.MessageID)
	if err != nil {
		return nil, err
	}
	if state == "" {
		return nil, nil
	}

	locked, err := s.records.LockUnleased(ctx, seq)
	if err != nil {
		return nil, err
	}
	if locked == nil {
		return nil, nil
	}

	return s.records.Read(ctx, seq)
}

// deleteAccepted deletes a message's inbox row, and its row in the consumer's own queue.
func (s *Queue) deleteAccepted(ctx context.Context, consumer, id string) error {
	if err := s.dedup.Delete(ctx, consumer, id); err != nil {
		return err
	}

	_, err := s.records.DeleteInQueue(ctx, consumer, id)
	return err
}

// compareWithCompensated judges later by a compensated message. Unlike another dead message, it keeps its ID.
func compareWithCompensated(dead *ident.Compensated, later knownid.Later) knownid.Match {
	stored := message.NewMessage(dead.Key.MessageID, dead.Payload)
	return knownid.Compare(knownid.Earlier{Key: dead.Key, Message: stored}, later)
}

// compensatedResult returns the Accept result for an envelope that has the ID or idempotency key of a compensated
// message. It also reports the original of a duplicate through [delivery.FirstsIn].
func compensatedResult(ctx context.Context, dead *ident.Compensated, e outboxstore.Envelope, match knownid.Match) outboxstore.Result {
	if match.Verdict == knownid.Duplicate {
		delivery.FirstsIn(ctx).Add(EnvelopeKey(dead.Key.Consumer, e), dead.AsFirst())
	}

	result := duplicateWithoutContent(dead.Key)
	result.Envelope.Message.Payload = dead.Payload
	result.Seq = dead.Seq
	return withMatch(result, match)
}
