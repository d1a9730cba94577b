package output

import (
	"context"
	"hash/maphash"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The stores do not compare metadata, due times or ordering keys, because a retried request sets them again. Within one
// run of a handler or one transaction, however, a repeated ID is no retry. If those details differ, as in copies of a
// message for several recipients, skipping the repeat would lose a message. This file recognizes such repeats.

// RepeatAdvice explains the conflict that [Published.ConflictsWithin] has found.
const RepeatAdvice = "the same handler run or unit of work has already published this ID with other metadata, " +
	"another due time or another ordering key; give each message its own ID"

// SentBy returns the record of the handler run to which ctx belongs, or else that of its transaction of work. It
// returns nil if ctx has neither.
func SentBy(ctx context.Context, work *uow.UnitOfWork) *knownid.Sent {
	if sent := delivery.SentByRun(ctx); sent != nil {
		return sent
	}
	return backend.Of(work).Sent(ctx)
}

// Destination is a topic of an outbox, or a consumer of an inbox.
type Destination struct {
	Work            *uow.UnitOfWork
	Topic, Consumer string
}

// Published is a message that a store has inserted, or has skipped as a duplicate.
type Published struct {
	To Destination
	// Message has its delay in its metadata.
	Message                             *message.Message
	Tenant, IdempotencyKey, OrderingKey string
	DueAt                               time.Time
	// DuplicateOf identifies the stored message that it duplicates. It is empty if the store has inserted the message.
	DuplicateOf inbox.Key
}

// WithDelayInMetadata returns msg, or a copy of it whose metadata has the delay of its context.
func WithDelayInMetadata(msg *message.Message) *message.Message {
	ctx := msg.Context()
	d, _ := Delay(ctx)
	if d.IsZero() || OverridesContextDelay(ctx, msg) {
		return msg
	}

	delayed := msg.Copy()
	delayed.SetContext(ctx)
	delay.Message(delayed, d)
	return delayed
}

// hashSeed differs between processes, so the hashes must not be stored.
var hashSeed = maphash.MakeSeed()

// ConflictsWithin adds p to sent, and reports whether sent has its ID with other details.
func (p *Published) ConflictsWithin(sent *knownid.Sent) bool {
	type address struct {
		to Destination
		id string
	}
	id := maphash.Comparable(hashSeed, address{to: p.To, id: p.Message.UUID})
	details := p.hashDetails()

	// If the store has inserted a recorded ID again, a rollback to a savepoint has removed the earlier message.
	inserted := p.DuplicateOf.MessageID == ""
	earlierDetails := sent.Add(id, details, inserted)
	if earlierDetails == details {
		return false
	}

	// The contents have already been compared, so the details take their place. A matching key still makes a duplicate.
	earlier := knownid.Earlier{Key: p.DuplicateOf}
	earlier.Key.Digest = earlierDetails
	later := inbox.Key{MessageID: p.Message.UUID, Tenant: p.Tenant, IdempotencyKey: p.IdempotencyKey, Digest: details}

	return knownid.Judge(earlier, later) == knownid.Conflict
}

// hashDetails returns a hash of the metadata, the due time and the ordering key. It never returns 0.
func (p *Published) hashDetails() int64 {
	type schedule struct {
		dueAt       int64
		orderingKey string
	}
	sum := maphash.Comparable(hashSeed, schedule{dueAt: p.DueAt.UnixMicro(), orderingKey: p.OrderingKey})

	// A sum does not depend on the order of the entries.
	for key, value := range p.Message.Metadata {
		// Two delays that end at the same time have different durations. Another entry has that time.
		if key != delay.DelayedForKey {
			sum += maphash.Comparable(hashSeed, [2]string{key, value})
		}
	}

	return int64(sum | 1) //nolint:gosec // only equality matters
}
