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

// Lookup identifies a message for [Store.Find], by message ID or by tenant and idempotency key.
type Lookup = inbox.Lookup

// Find returns the state of a message in the outbox, with one finding for each topic that the
// message was appended to. The original versions of an edited message are additional findings. The
// result is empty if the message was never appended or its rows have been deleted.
//
// A lookup by idempotency key finds the first message that was appended with that key, because
// duplicates are not stored.
func (s *Store) Find(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), s.Validate()); err != nil {
		return nil, err
	}
	ctx = s.planner.Detach(ctx)
	if found, err = s.findRows(ctx, l); err != nil {
		return nil, err
	}
	finished := func(f *inbox.Finding) (int64, bool) {
		return f.Seq, f.State == inbox.StatePublished || f.State == inbox.StateEdited
	}
	if err = applyMarks(ctx, s, found, finished, markFinding); err == nil {
		err = s.optional.states.Explain(ctx, found)
	}
	if err != nil {
		return nil, fmt.Errorf("outboxstore: find: %w", err)
	}
	return found, nil
}

func markFinding(f *inbox.Finding, m mark) {
	if f.Erased = m.erased; m.canceled {
		f.State = inbox.StateCanceled
	}
}

// findRows is like Find, but does not read the marks, and uses a transaction in ctx.
func (s *Store) findRows(ctx context.Context, l Lookup) (found []inbox.Finding, err error) {
	if s.sql["find_staged"] == "" {
		return nil, fmt.Errorf("outboxstore: Find requires the file find.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	statement, args := "find_staged", []any{l.MessageID}
	if l.MessageID == "" {
		statement, args = "find_staged_key", []any{l.Tenant, l.IdempotencyKey}
	}
	find := func(ctx context.Context) error {
		found = nil
		return s.rows(ctx, statement, args, func(scan scanFunc) error {
			f, err := scanFinding(scan)
			found = append(found, f)
			return err
		})
	}
	if s.planner.Sharing(ctx) {
		err = find(ctx)
	} else {
		err = s.work.Do(ctx, s.planner.Borrowed(find), uow.ReadOnly(), uow.Retry(ownRetries))
	}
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

// asEdited sets the state of the lookup result f to edited if f describes the saved original of an
// edited message. Such an original is stored as a published row, with the time of the edit as its
// due time.
func asEdited(f inbox.Finding, due time.Time) inbox.Finding {
	if topic, by, text, copied := rowformat.ParseOriginal(f.Topic, f.LastError); copied && f.State == inbox.StatePublished {
		f.State, f.Topic, f.By, f.LastError, f.At = inbox.StateEdited, topic, by, text, due
	}
	return f
}

// standing converts a row's state to the state that Find reports. It also returns the time that
// Find reports: the finish time for published and dead rows, and the due time otherwise.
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
