package accept

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// EnvelopeKey returns the key under which consumer deduplicates e, without a digest.
func EnvelopeKey(consumer string, e outboxstore.Envelope) inbox.Key {
	return inbox.Key{Consumer: consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
}

// comparedKey is like [EnvelopeKey], but includes the digest.
func comparedKey(consumer string, e outboxstore.Envelope) inbox.Key {
	key := EnvelopeKey(consumer, e)
	key.Digest = knownid.Digest(e.Message.UUID, e.Message.Payload, e.Message.Metadata)
	return key
}

// asLater returns e as it is compared with the consumer's earlier messages.
func asLater(consumer string, e outboxstore.Envelope) knownid.Later {
	return knownid.Later{Key: comparedKey(consumer, e), Message: e.Message, Rules: backend.Of(e)}
}

// withMatch returns r, the result of a message that was not stored, with the outcome of its comparison.
func withMatch(r outboxstore.Result, match knownid.Match) outboxstore.Result {
	r.Conflict = match.FailsCall()
	backend.Set(&r, match)
	return r
}

// duplicateWithoutContent returns the Accept result for a duplicate of a message whose content is not stored.
// The result has only the ID, tenant and idempotency key.
func duplicateWithoutContent(key inbox.Key) outboxstore.Result {
	return outboxstore.Result{
		Outcome: outboxstore.AlreadyEnqueued,
		Envelope: outboxstore.Envelope{
			Message:        message.NewMessage(key.MessageID, nil),
			Tenant:         key.Tenant,
			IdempotencyKey: key.IdempotencyKey,
		},
	}
}
