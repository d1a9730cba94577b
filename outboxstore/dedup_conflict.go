package outboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file decides whether an envelope that Append has not inserted is a duplicate or a conflict, and builds the error
// for the conflicts of a call.

// matchHandle gives the library the comparison behind a [Result].
type matchHandle = backend.Handle[knownid.Match]

// knownRow is the stored message that has the ID or idempotency key of an envelope.
type knownRow struct {
	envelope Envelope
	seq      int64 // 0 if an inbox queue knows the message only from its inbox row
	digest   int64 // 0 if unknown
	canceled bool
	erased   bool
}

// digest returns the digest of the message of e.
func (e *Envelope) digest() int64 {
	return knownid.Digest(e.Message.UUID, e.Message.Payload, e.Message.Metadata)
}

// later returns envelope i as it is compared with other messages. It omits an inherited tenant, because handlers of
// different tenants can send the same message.
func (b *appendBatch) later(i int) knownid.Later {
	e := &b.given[i]
	key := inbox.Key{MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey, Digest: e.digest()}
	return knownid.Later{Key: key, Message: e.Message, Rules: backend.Of(e)}
}

// recordKnown sets the result of envelope i, which has the ID or idempotency key of row.
func (b *appendBatch) recordKnown(i int, row knownRow) {
	earlier := knownid.Earlier{
		Key: inbox.Key{
			MessageID:      row.envelope.Message.UUID,
			Tenant:         row.envelope.Tenant,
			IdempotencyKey: row.envelope.IdempotencyKey,
			Digest:         row.digest,
		},
		Message:  row.envelope.Message,
		Canceled: row.canceled,
		Erased:   row.erased,
	}

	b.recordMatch(i, Result{Envelope: row.envelope, Seq: row.seq}, knownid.Compare(earlier, b.later(i)))
}

// recordMatch sets the result of envelope i. original has the envelope and the sequence number of the earlier message.
func (b *appendBatch) recordMatch(i int, original Result, match knownid.Match) {
	// An outbox's idempotency keys span its topics. Skipping the envelope would leave its topic without the message.
	keyOnOtherTopic := b.isOutbox && original.Envelope.Topic != b.envelopes[i].Topic

	b.results[i] = Result{
		Outcome:     AlreadyEnqueued,
		Envelope:    original.Envelope,
		Seq:         original.Seq,
		Conflict:    match.FailsCall() || keyOnOtherTopic,
		matchHandle: backend.New(match),
	}
}

// resolveRepeats sets the results of the envelopes that have the ID or idempotency key of an earlier envelope of the
// same call.
//
// It must run after the inserts, because a repeat refers to the row that the earlier envelope inserted or matched.
func (b *appendBatch) resolveRepeats() {
	for i, first := range b.repeatOf {
		original := b.results[first]
		if original.Outcome == Enqueued {
			b.recordKnown(i, knownRow{envelope: original.Envelope, seq: original.Seq, digest: original.Envelope.digest()})
			continue
		}

		b.recordMatch(i, original, backend.Of(original).Repeat(b.later(i)))
	}
}

// mayRepeatEditOriginal reports whether envelope i is a conflict that an operator's edit of the outbox row could
// explain. The outbox stores no digest, so only the saved original shows the content as it was first appended.
func (b *appendBatch) mayRepeatEditOriginal(i int) bool {
	return b.isOutbox && backend.Of(b.results[i]).Verdict == knownid.Conflict
}

// editOriginalTopic returns the topic under which the first edit of envelope i would have saved its original.
func (b *appendBatch) editOriginalTopic(i int) string {
	return b.envelopes[i].Topic + rowformat.OriginalSuffix(1)
}

// compareWithEditOriginal judges envelope i again, by the content that its row had before an edit.
func (b *appendBatch) compareWithEditOriginal(i int, original knownRow) {
	if original.erased {
		return
	}

	match := backend.Of(b.results[i])
	match.Earlier.Key.Digest = original.digest
	b.recordMatch(i, b.results[i], knownid.Compare(match.Earlier, match.Later))
}

// rejectConflicts returns an [ErrConflict] that describes the first conflict among results, or nil if there is none.
// It records the error as a refusal in the delivery of ctx: a wrong ID is a mistake in the program, for which no dead
// hook may compensate.
func rejectConflicts(ctx context.Context, envelopes []Envelope, results []Result) error {
	var conflicts []int
	for i, r := range results {
		if r.Conflict {
			conflicts = append(conflicts, i)
		}
	}
	if len(conflicts) == 0 {
		return nil
	}

	delivery.RecordConflict(ctx)

	e := envelopes[conflicts[0]]
	r := results[conflicts[0]]
	explanation := backend.Of(r).Explain()
	if r.Envelope.Topic != e.Topic {
		explanation = fmt.Sprintf("the earlier message with this idempotency key has the topic %q; give each topic its own key", r.Envelope.Topic)
	}
	if len(conflicts) > 1 {
		explanation += fmt.Sprintf(" (the first of %d conflicts)", len(conflicts))
	}

	return fmt.Errorf("%w: topic %q, ID %q, existing row %d: %s", ErrConflict, e.Topic, e.Message.UUID, r.Seq, explanation)
}
