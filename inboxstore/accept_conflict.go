package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file reports the conflicts of Accept. A queue only marks them in its results. The error is built afterward,
// so that it rolls back none of the call's other messages.

// matchHandle gives webhooks and intakes the comparison behind a [Result]. Unlike the application, they skip the
// duplicate of a canceled message.
type matchHandle = backend.Handle[knownid.Match]

// conflictError is an [outboxstore.ErrConflict] with its own text, because that error's text names the outbox.
type conflictError struct{ text string }

func (e conflictError) Error() string { return e.text }

func (conflictError) Unwrap() error { return outboxstore.ErrConflict }

// rejectConflicts returns an error that describes the first conflict among results, or nil if there is none. It
// records the error as a refusal in the delivery of ctx: a wrong ID is a mistake in the program, for which no dead hook
// may compensate.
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
	text := fmt.Sprintf("inboxstore: the inbox contains a different message with the same ID or idempotency key: consumer %q, ID %q: %s",
		e.Consumer, e.Message.UUID, backend.Of(results[conflicts[0]]).Explain())
	if len(conflicts) > 1 {
		text += fmt.Sprintf(" (the first of %d conflicts)", len(conflicts))
	}

	return conflictError{text: text}
}
