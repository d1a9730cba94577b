package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// NameConsumer remembers, the first time, that a consumer has its name from now on, and reports whether there are messages left that it
// took under its former name before: [Store.SeenFormerly] finds those. The router does so for the names that a service gives.
func (s *Store) NameConsumer(ctx context.Context, consumer, former string) (kept bool, err error) {
	if !s.has("name_consumer") {
		return false, s.Validate()
	}
	err = s.own(ctx, func(ctx context.Context) error {
		if _, err := s.exec(ctx, "name_consumer", consumer, rowformat.RenameMarker); err != nil {
			return err
		}
		_, err := s.row(ctx, "has_former", []any{consumer, rowformat.RenameMarker, former}, &kept)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("inboxstore: name consumer: %w", err)
	}
	if kept {
		s.formerNames.Store(consumer, former)
	} else {
		s.formerNames.Delete(consumer)
	}
	return kept, nil
}

// SeenFormerly reports whether the consumer of the key took the message under its former name, before [Store.NameConsumer]. What is
// taken under that name since is another's.
func (s *Store) SeenFormerly(ctx context.Context, key inbox.Key, former string) (seen bool, err error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil || !s.has("find_former") {
		return false, err
	}
	var one int
	rows, err := s.work.Look(ctx, s.sql["find_former"], formerArgs(key, former)...)
	if err == nil {
		seen, err = first(rows, &one)
	}
	if errors.Is(err, errors.ErrUnsupported) || s.work.Class(err) == dialect.Retryable || seen && key.Claim != nil {
		err = s.read(ctx, func(ctx context.Context) error {
			state, _, err := s.findFormer(ctx, key, former)
			// Skipping marks an accepted message as handled, so it requires a message that is handled, not only accepted.
			seen = state == stateProcessed || state == stateAccepted && key.Claim == nil
			return err
		})
	}
	if err != nil {
		return false, fmt.Errorf("inboxstore: seen formerly: %w", err)
	}
	return seen, nil
}

func formerArgs(key inbox.Key, former string) []any {
	return []any{key.Consumer, rowformat.RenameMarker, former, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
}

// findFormer is Store.find for the messages that a consumer took under its former name.
func (s *Store) findFormer(ctx context.Context, key inbox.Key, former string) (state, id string, err error) {
	var one int
	if found, err := s.row(ctx, "find_former", formerArgs(key, former), &one); err != nil || !found {
		return "", "", err
	}
	key.Consumer = former
	return s.find(ctx, key)
}

// appendRenamed accepts the messages that the consumer has not handled under its former name. Only a store on which
// NameConsumer was called knows that name. Other stores accept such messages, and the router skips them on delivery.
func (s *Store) appendRenamed(ctx context.Context, consumer, former string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	results := make([]outboxstore.Result, len(envelopes))
	var fresh []outboxstore.Envelope
	var slots []int
	for i, e := range envelopes {
		key := inbox.Key{Consumer: consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
		switch state, id, err := s.findFormer(ctx, key, former); {
		case err != nil:
			return nil, err
		case state == stateProcessed:
			key.MessageID = cmp.Or(id, key.MessageID)
			results[i] = identityOnly(key)
		default:
			fresh, slots = append(fresh, e), append(slots, i)
		}
	}
	appended, err := s.stored.queue(consumer).Append(ctx, fresh...)
	for i, result := range appended {
		results[slots[i]] = result
	}
	return results, err
}

// NameConsumer is as [Store.NameConsumer].
func (m *Memory) NameConsumer(context.Context, string, string) (bool, error) { return false, nil }

// SeenFormerly is as [Store.SeenFormerly]: nothing outlives the process, so nothing was there before a consumer had its name.
func (m *Memory) SeenFormerly(context.Context, inbox.Key, string) (bool, error) { return false, nil }
