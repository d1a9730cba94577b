package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// Inbox rows are stored under their consumer's name, which changes when a service name is added or removed. The
// renamed consumer would then handle redeliveries of old messages again. This file records the time of a rename,
// and looks for a message among the rows that the former name had before that time.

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
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.nameConsumer(ctx, consumer, former)
}

// nameConsumer records the rename, and reports whether rows of the former name remain. It also remembers the former
// name in this process, in two maps. Accept reads formerNames, and can stop checking once no rows remain. Dead
// hooks and intakes read renames, from which nothing is deleted. An empty former records only the consumer's own
// name.
func (s *sqlDedup) nameConsumer(ctx context.Context, consumer, former string) (kept bool, err error) {
	if !s.sql.hasRenames {
		return false, nil
	}
	if former != "" {
		s.renames.Store(consumer, former)
	}

	err = s.db.Own(ctx, func(ctx context.Context) error {
		if err := s.markRename(ctx, consumer, former); err != nil {
			return err
		}
		if former == "" {
			return nil
		}

		_, err := s.db.Row(ctx, "has_former", []any{consumer, rowformat.RenameMarker, former}, &kept)
		return err
	})
	if err != nil {
		return false, wrap("record the consumer's name", err)
	}

	if kept {
		s.formerNames.Store(consumer, former)
	} else {
		s.formerNames.Delete(consumer)
	}

	return kept, nil
}

// markRename records the time of a rename, in an inbox row with the reserved ID [rowformat.RenameMarker]. It does
// nothing if that row exists. Otherwise it also copies the former name's pause, and its record that a middleware
// splits messages, because both must keep applying under the new name.
func (s *sqlDedup) markRename(ctx context.Context, consumer, former string) error {
	markerState, err := s.inboxState(ctx, consumer, rowformat.RenameMarker)
	if err != nil {
		return err
	}
	if markerState != "" {
		return nil
	}

	if _, err := s.db.Exec(ctx, "name_consumer", consumer, rowformat.RenameMarker); err != nil {
		return err
	}
	if former == "" {
		return nil
	}

	if err := s.copySplitMark(ctx, former, consumer); err != nil {
		return err
	}

	if err := s.pauses.Copy(ctx, former, consumer); !errors.Is(err, errors.ErrUnsupported) {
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
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return false, err
	}
	return s.dedup.seenFormerly(ctx, key, former)
}

// seenFormerly implements [Store.SeenFormerly]. It tries a query without a transaction first, and falls back to a
// transaction if that query is unsupported or must be retried.
func (s *sqlDedup) seenFormerly(ctx context.Context, key inbox.Key, former string) (seen bool, err error) {
	if !s.sql.hasRenames {
		return false, nil
	}

	readState := func() error {
		return s.db.Read(ctx, func(ctx context.Context) error {
			state, _, err := s.findFormer(ctx, key, former)
			// key.Claim is set when the inbox delivers a message that Accept stored. The caller
			// would complete that message if seen is true, so require that it was processed under
			// the former name. If it was only accepted there, its handler may never run.
			seen = state == stateProcessed || (state == stateAccepted && key.Claim == nil)
			return err
		})
	}

	// The query without a transaction shows only that a row exists. A claimed message also needs its state.
	seen, err = s.db.LookRow(ctx, "find_former", formerArgs(key, former), new(int))
	if seen && key.Claim != nil {
		err = readState()
	} else {
		err = s.db.Fallback(sqlrun.IfRetryable, err, readState)
	}
	if err != nil {
		return false, wrap("check for a duplicate under the former consumer name", err)
	}

	return seen, nil
}

// formerArgs returns the arguments of the statement find_former.
func formerArgs(key inbox.Key, former string) []any {
	return []any{key.Consumer, rowformat.RenameMarker, former, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
}

// findFormer is like sqlDedup.find, but searches the rows that a consumer wrote under its former name
// before the rename.
func (s *sqlDedup) findFormer(ctx context.Context, key inbox.Key, former string) (state, id string, err error) {
	found, err := s.db.Row(ctx, "find_former", formerArgs(key, former), new(int))
	if err != nil {
		return "", "", err
	}
	if !found {
		return "", "", nil
	}

	key.Consumer = former
	return s.find(ctx, key)
}
