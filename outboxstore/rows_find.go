package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Lookup names the message that Find is about.
type Lookup = inbox.Lookup

// Find tells what became of a message on its way to the broker: one finding for each topic that it was staged for, and none if the outbox does
// not know it, or has forgotten it. Of an idempotency key it is the message that came first.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	if s.sql["find_staged"] == "" {
		return nil, fmt.Errorf("outboxstore: dialect %s has no file find.sql, so it cannot say what became of a message: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	statement, args := "find_staged", []any{l.MessageID}
	if l.MessageID == "" {
		statement, args = "find_staged_key", []any{l.Tenant, l.IdempotencyKey}
	}
	err = s.own(ctx, func(ctx context.Context) error {
		found = nil
		return s.rows(ctx, statement, args, func(scan scanFunc) error {
			f, err := scanFinding(scan)
			found = append(found, f)
			return err
		})
	}, uow.ReadOnly())
	if err != nil {
		return nil, fmt.Errorf("outboxstore: find: %w", err)
	}
	return found, nil
}

func scanFinding(scan scanFunc) (f inbox.Finding, err error) {
	var state string
	var due, finished, until, now storage.Time
	err = scan(&f.Topic, &f.MessageID, &state, &f.Seq, &f.Tenant, &f.IdempotencyKey, &f.Attempts, &f.LastError, &due, &finished, &until, &now)
	f.State, f.At = standing(State(state), due.UTC(), finished.UTC())
	f.Until, f.Now = until.UTC(), now.UTC()
	return asEdited(f, due.UTC()), err
}

// asEdited tells the copy of a message that was changed from one that is published. It was made when it was due.
func asEdited(f inbox.Finding, due time.Time) inbox.Finding {
	if topic, by, text, copied := rowformat.ParseOriginal(f.Topic, f.LastError); copied && f.State == inbox.StatePublished {
		f.State, f.Topic, f.By, f.LastError, f.At = inbox.StateEdited, topic, by, text, due
	}
	return f
}

// standing says in the words of a finding where a row stands, and since or from when.
func standing(state State, due, finished time.Time) (inbox.State, time.Time) {
	switch state {
	case Pending:
		return inbox.StateStaged, due
	case Leased:
		return inbox.StatePublishing, due
	case Forwarded:
		return inbox.StatePublished, finished
	case Dead:
		return inbox.StateDead, finished
	}
	return inbox.State(state), due
}
