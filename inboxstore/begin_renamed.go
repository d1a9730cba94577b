package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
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
	return kept, nil
}

// SeenFormerly reports whether the consumer of the key took the message under its former name, before [Store.NameConsumer]. What is
// taken under that name since is another's.
func (s *Store) SeenFormerly(ctx context.Context, key inbox.Key, former string) (seen bool, err error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil || !s.has("find_former") {
		return false, err
	}
	args := []any{key.Consumer, rowformat.RenameMarker, former, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
	var one int
	rows, err := s.work.Look(ctx, s.sql["find_former"], args...)
	if err == nil {
		seen, err = first(rows, &one)
	}
	if errors.Is(err, errors.ErrUnsupported) || s.work.Class(err) == dialect.Retryable {
		err = s.read(ctx, func(ctx context.Context) error {
			seen, err = s.row(ctx, "find_former", args, &one)
			return err
		})
	}
	if seen && err == nil && key.Claim != nil {
		// Skipping marks an accepted message as handled, so a message that is only accepted under the former name does not count.
		key.Consumer = former
		err = s.read(ctx, func(ctx context.Context) error {
			state, _, err := s.find(ctx, key)
			seen = state == stateProcessed
			return err
		})
	}
	if err != nil {
		return false, fmt.Errorf("inboxstore: seen formerly: %w", err)
	}
	return seen, nil
}

// NameConsumer is as [Store.NameConsumer].
func (m *Memory) NameConsumer(context.Context, string, string) (bool, error) { return false, nil }

// SeenFormerly is as [Store.SeenFormerly]: nothing outlives the process, so nothing was there before a consumer had its name.
func (m *Memory) SeenFormerly(context.Context, inbox.Key, string) (bool, error) { return false, nil }
