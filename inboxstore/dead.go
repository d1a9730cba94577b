package inboxstore

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ascii"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// MaxErrorLength is the greatest length, in bytes, of an error text that is kept with a row.
const MaxErrorLength = 2048

// Bury keeps a message that cannot be handled as a dead row, in a transaction of its own, and forgets
// its failures. One that is dead already is kept as it came last. One that another delivery is
// handling, or has handled, or that waits in the inbox itself, is left alone: the error is
// inbox.ErrInFlight then, and the next delivery finds out what became of it.
func (s *Store) Bury(ctx context.Context, d inbox.Dead) error {
	key := inbox.Key{Consumer: d.Consumer, MessageID: d.MessageID, Tenant: d.Tenant, IdempotencyKey: d.IdempotencyKey}
	if err := key.Validate(); err != nil {
		return err
	}
	if accepted, ok := inbox.KeyFrom(ctx, d.Consumer, d.MessageID); ok && claimOf(s, accepted) != nil {
		return s.buryAccepted(ctx, accepted, d)
	}
	row := outboxstore.Envelope{Topic: d.Topic}
	if held, _ := heldBy(ctx, s, key); held != nil {
		row = held.row
	}
	metadata, err := json.Marshal(clean(d.Metadata))
	if err != nil {
		return fmt.Errorf("inboxstore: bury: metadata: %w", err)
	}
	err = ascii.Retry(func(text func(string) string) error {
		return s.own(ctx, func(ctx context.Context) error { return s.bury(ctx, key, d, row, string(metadata), text) })
	})
	if err != nil {
		return fmt.Errorf("inboxstore: bury: %w", err)
	}
	return nil
}

// bury is Bury in the transaction of ctx. row is what the message's row said before.
func (s *Store) bury(ctx context.Context, key inbox.Key, d inbox.Dead, row outboxstore.Envelope, metadata string, text func(string) string) error {
	// Taken as a delivery takes it: a lease that a dead process has left gives way, a valid one stays.
	outcome, _, err := s.stage(ctx, key)
	switch {
	case err != nil:
		return err
	case outcome != inbox.Fresh:
		return inbox.ErrInFlight
	}
	if _, err := s.exec(ctx, "unstage", d.Consumer, d.MessageID); err != nil {
		return err
	}
	_, err = s.exec(ctx, "bury", d.Consumer, d.MessageID, text(inbox.Clean(row.Topic, inbox.MaxID)), payloadOf(d.Payload),
		text(metadata), text(inbox.Clean(d.Error, MaxErrorLength)), d.Attempts, d.Tenant, nullable(d.IdempotencyKey))
	if said := described(row); err == nil && (said[0] != nil || said[1] != nil || said[2] != nil) {
		_, err = s.exec(ctx, "describe_dead", append([]any{d.Consumer, d.MessageID}, said...)...)
	}
	if err == nil {
		_, err = s.exec(ctx, "forget", d.Consumer, d.MessageID)
	}
	if err == nil && s.has("unpostpone") {
		_, err = s.exec(ctx, "unpostpone", rowformat.RetryQueue(d.Consumer), d.MessageID)
	}
	return err
}

// clean makes metadata of foreign messages fit for a text column.
func clean(metadata map[string]string) map[string]string {
	const bound = 64 << 10
	out := make(map[string]string, len(metadata))
	for k, v := range metadata {
		out[inbox.Clean(k, inbox.MaxID)] = inbox.Clean(v, bound)
	}
	return out
}
