package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// An event conflicts if its consumer knows a different message with its ID. The application's call of Accept fails in
// that case, but a webhook's sender cannot correct the ID. The event therefore becomes a "reused-" dead letter.

var errEventIDReused = fmt.Errorf("%w; a webhook sets e.IdempotencyKey in WebhookConfig.Describe", ident.ErrIDReused)

// A conflictLetter is the dead letter of an envelope whose ID belongs to a different message.
type conflictLetter struct {
	dead    inbox.Dead
	details delivery.Details
}

// newConflictLetter returns the dead letter of e.
func newConflictLetter(consumer string, e outboxstore.Envelope, cause error) conflictLetter {
	key := comparedKey(consumer, e)
	msg := copyMessage(e.Message)

	// The generated ID is a hash, so an operator learns the original ID only from the error.
	cause = fmt.Errorf("message %q: %w", msg.UUID, cause)

	return conflictLetter{
		dead: inbox.Dead{
			Consumer:       consumer,
			MessageID:      ident.ReusedID(key),
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			Topic:          cmp.Or(e.Topic, consumer),
			Payload:        msg.Payload,
			Metadata:       msg.Metadata,
			Error:          cause.Error(),
			Attempts:       1,
		},
		details: delivery.Details{
			UUID:          msg.UUID,
			ConflictsWith: msg.UUID,
			Digest:        key.Digest,
			OrderingKey:   e.OrderingKey,
			ContentType:   e.ContentType,
			Source:        e.Source,
			OccurredAt:    e.OccurredAt,
			NoHook:        true,
		},
	}
}

// webhookConflicts collects the conflicts of one request.
type webhookConflicts struct {
	mu      sync.Mutex // a wrapper of the store may call Accept concurrently
	letters []conflictLetter
}

type webhookConflictsKey struct{}

// withWebhookConflicts returns the context for a webhook's call of Accept. That call passes through the application's
// wrapper of the store, which may encrypt the payloads. A dead letter must hold what has reached the store, so the store
// builds it, and only the context is sure to get there.
func withWebhookConflicts(ctx context.Context) (context.Context, *webhookConflicts) {
	conflicts := new(webhookConflicts)
	return context.WithValue(ctx, webhookConflictsKey{}, conflicts), conflicts
}

// collectWebhookConflicts takes over the conflicts among results if a webhook has called Accept. It clears
// [Result.Conflict], so that the call does not fail.
func collectWebhookConflicts(ctx context.Context, envelopes []Envelope, results []Result) error {
	conflicts := webhookConflictsIn(ctx)
	if conflicts == nil {
		return nil
	}

	var conflicting []webhookEnvelope
	for i, e := range envelopes {
		// The field is also set for the duplicate of a canceled message, but a sender's resend is no conflict.
		results[i].Conflict = false
		if backend.Of(results[i]).Verdict == knownid.Conflict {
			conflicting = append(conflicting, webhookEnvelope(e))
		}
	}

	return conflicts.addAfterCommit(ctx, conflicting)
}

// webhookConflictsIn returns the conflicts of the request to which ctx belongs, or nil if no webhook has called Accept.
func webhookConflictsIn(ctx context.Context) *webhookConflicts {
	conflicts, _ := ctx.Value(webhookConflictsKey{}).(*webhookConflicts)
	return conflicts
}

// addAfterCommit adds the dead letters of conflicting envelopes when the transaction of ctx commits. Until then, the
// transaction can be retried, with other results.
func (c *webhookConflicts) addAfterCommit(ctx context.Context, envelopes []webhookEnvelope) error {
	if len(envelopes) == 0 {
		return nil
	}

	letters := make([]conflictLetter, len(envelopes))
	for i, e := range envelopes {
		letters[i] = newConflictLetter(e.Consumer, e.Envelope, errEventIDReused)
	}

	return uow.AfterCommit(ctx, func() { c.add(letters) })
}

func (c *webhookConflicts) add(letters []conflictLetter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.letters = append(c.letters, letters...)
}

// bury stores the collected dead letters. Call it after the transaction of Accept has committed.
func (c *webhookConflicts) bury(ctx context.Context, store webhookStore) error {
	for _, letter := range c.letters {
		err := store.Bury(uow.Detach(ctx), letter.dead, letter.details)

		// After ErrDuplicate, an operator has already replayed this dead letter, or has just erased the ID.
		if err != nil && !errors.Is(err, delivery.ErrDuplicate) {
			return err
		}
	}
	return nil
}

// messageIDs returns each conflicting ID once, even if it conflicts for several consumers.
func (c *webhookConflicts) messageIDs() []string {
	ids := make([]string, len(c.letters))
	for i, letter := range c.letters {
		ids[i] = letter.details.ConflictsWith
	}

	// An event's envelopes are adjacent.
	return slices.Compact(ids)
}

// copyMessage returns a copy that shares neither metadata nor payload with msg.
func copyMessage(msg *message.Message) *message.Message {
	msg = msg.Copy()
	msg.Payload = slices.Clone(msg.Payload)
	return msg
}
