package webhook

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/accept"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// An event conflicts if its consumer knows a different message with its ID. The application's call of Accept fails in
// that case, but a webhook's sender cannot correct the ID. The event therefore becomes a "reused-" dead letter.

var errEventIDReused = fmt.Errorf("%w; a webhook sets e.IdempotencyKey in WebhookConfig.Describe", ident.ErrIDReused)

// Conflicts collects the conflicts of one request.
type Conflicts struct {
	mu      sync.Mutex // a wrapper of the store may call Accept concurrently
	letters []accept.ConflictLetter
}

type conflictsKey struct{}

// withConflicts returns the context for a webhook's call of Accept. That call passes through the application's
// wrapper of the store, which may encrypt the payloads. A dead letter must hold what has reached the store, so the store
// builds it, and only the context is sure to get there.
func withConflicts(ctx context.Context) (context.Context, *Conflicts) {
	conflicts := new(Conflicts)
	return context.WithValue(ctx, conflictsKey{}, conflicts), conflicts
}

// ConflictsIn returns the conflicts of the request to which ctx belongs, or nil if no webhook has called Accept.
func ConflictsIn(ctx context.Context) *Conflicts {
	conflicts, _ := ctx.Value(conflictsKey{}).(*Conflicts)
	return conflicts
}

// AddAfterCommit adds the dead letters of conflicting envelopes when the transaction of ctx commits. Until then, the
// transaction can be retried, with other results.
func (c *Conflicts) AddAfterCommit(ctx context.Context, envelopes []Envelope) error {
	if len(envelopes) == 0 {
		return nil
	}

	letters := make([]accept.ConflictLetter, len(envelopes))
	for i, e := range envelopes {
		letters[i] = accept.NewConflictLetter(e.Consumer, e.Envelope, errEventIDReused)
	}

	return uow.AfterCommit(ctx, func() { c.add(letters) })
}

func (c *Conflicts) add(letters []accept.ConflictLetter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.letters = append(c.letters, letters...)
}

// bury stores the collected dead letters. Call it after the transaction of Accept has committed.
func (c *Conflicts) bury(ctx context.Context, store Store) error {
	for _, letter := range c.letters {
		err := store.Bury(uow.Detach(ctx), letter.Dead, letter.Details)

		// After ErrDuplicate, an operator has already replayed this dead letter, or has just erased the ID.
		if err != nil && !errors.Is(err, delivery.ErrDuplicate) {
			return err
		}
	}
	return nil
}

// messageIDs returns each conflicting ID once, even if it conflicts for several consumers.
func (c *Conflicts) messageIDs() []string {
	ids := make([]string, len(c.letters))
	for i, letter := range c.letters {
		ids[i] = letter.Details.ConflictsWith
	}

	// An event's envelopes are adjacent.
	return slices.Compact(ids)
}
