package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// NameConsumer records that a consumer was renamed from former to consumer. The first call stores
// the time of the rename, and later calls do not change it. The router calls NameConsumer for
// consumer names that include a service name.
//
// If the former name is paused, the first call also pauses the new name. The pause of the former
// name stays, because an earlier release or another service may still use that name.
//
// It reports whether inbox rows may remain that were written under the former name before the
// rename. Use [Store.SeenFormerly] to check a message against those rows.
func (s *Store) NameConsumer(ctx context.Context, consumer, former string) (kept bool, err error) {
	if !s.has("name_consumer") {
		return false, s.Validate()
	}
	if former != "" {
		s.renames.Store(consumer, former)
	}
	err = s.runner().Own(ctx, func(ctx context.Context) error {
		if err := s.markRename(ctx, consumer, former); err != nil || former == "" {
			return err
		}
		_, err := s.runner().Row(ctx, "has_former", []any{consumer, rowformat.RenameMarker, former}, &kept)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("inboxstore: record the consumer's name: %w", err)
	}
	if kept {
		s.formerNames.Store(consumer, former)
	} else {
		s.formerNames.Delete(consumer)
	}
	return kept, nil
}

// markRename inserts the rename marker and copies the former name's split mark and pause, unless the marker exists.
func (s *Store) markRename(ctx context.Context, consumer, former string) error {
	if state, err := s.inboxState(ctx, consumer, rowformat.RenameMarker); err != nil || state != "" {
		return err
	}
	if _, err := s.runner().Exec(ctx, "name_consumer", consumer, rowformat.RenameMarker); err != nil || former == "" {
		return err
	}
	if err := (sqlParts{s}).copyMark(ctx, former, consumer); err != nil {
		return err
	}
	if err := s.optional.pauses.Copy(ctx, former, consumer); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// SeenFormerly reports whether the key's consumer had the message under its former name, before the
// rename that [Store.NameConsumer] recorded. Later rows with the former name are ignored, because
// they belong to another service.
//
// A message that was processed under the former name counts as seen. A message that was only stored
// by Accept counts too, unless key.Claim is set, which means that a [Subscriber] is delivering it.
func (s *Store) SeenFormerly(ctx context.Context, key inbox.Key, former string) (seen bool, err error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil || !s.has("find_former") {
		return false, err
	}
	var one int
	rows, err := s.work.Look(ctx, s.db.Text("find_former"), formerArgs(key, former)...)
	if err == nil {
		seen, err = sqlrows.First(rows, &one)
	}
	if errors.Is(err, errors.ErrUnsupported) || s.work.Class(err) == dialect.Retryable || seen && key.Claim != nil {
		err = s.runner().Read(ctx, func(ctx context.Context) error {
			state, _, err := s.findFormer(ctx, key, former)
			// key.Claim is set when the inbox delivers a message that Accept stored. The caller
			// would complete that message if seen is true, so require that it was processed under
			// the former name. If it was only accepted there, its handler may never run.
			seen = state == stateProcessed || state == stateAccepted && key.Claim == nil
			return err
		})
	}
	if err != nil {
		return false, fmt.Errorf("inboxstore: check for a duplicate under the former consumer name: %w", err)
	}
	return seen, nil
}

func formerArgs(key inbox.Key, former string) []any {
	return []any{key.Consumer, rowformat.RenameMarker, former, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
}

// findFormer is like Store.find, but searches the rows that a consumer wrote under its former name
// before the rename.
func (s *Store) findFormer(ctx context.Context, key inbox.Key, former string) (state, id string, err error) {
	var one int
	if found, err := s.runner().Row(ctx, "find_former", formerArgs(key, former), &one); err != nil || !found {
		return "", "", err
	}
	key.Consumer = former
	return s.find(ctx, key)
}

// appendRenamed implements Accept for a renamed consumer. A message that the consumer processed
// under its former name is reported as a duplicate, and the others are accepted as usual.
//
// A Store on which NameConsumer was not called does not know the former name. It stores those
// duplicates, and the router skips them on delivery.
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
