package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// States of an inbox row, as the table has them.
const (
	stateFresh     = "fresh" // answered for a row that begin has just staged
	stateProcessed = "p"
	stateAccepted  = "a" // accepted and not handled yet: inbox_stored has the message
	stateLeased    = "l" // being handled outside of a transaction
)

// findTries bounds how often TryBegin starts anew because the row it collided with was gone when
// it looked: rolled back or purged in between.
const findTries = 3

// TryBegin stages the message's row in the unit of work of ctx, as its first statement, and says
// what it found. [inbox.Fresh]: the row is inserted, and stays if the transaction is committed.
// [inbox.Duplicate]: the message is handled already. [inbox.InFlight]: another delivery of it was
// still being handled after the lock wait; the transaction can only be rolled back then.
// A retry whose stored row was deleted after its claim is also [inbox.InFlight].
//
// A serialization failure is returned as the driver's error: a fresh transaction decides again.
func (s *Store) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return inbox.InFlight, err
	}
	if claimOf(s, key) != nil {
		outcomes, err := s.fence(ctx, []inbox.Key{key})
		return outcomes[0], err
	}
	outcome, _, err := s.stage(ctx, key)
	return outcome, err
}

// stage is TryBegin for a message that a broker delivers. It also says for how long a lease still
// holds the message, if one does.
func (s *Store) stage(ctx context.Context, key inbox.Key) (outcome inbox.Outcome, left time.Duration, err error) {
	for range findTries {
		state, first, err := s.begin(ctx, key)
		freed, stale := true, false
		if err == nil && state == stateLeased {
			freed, left, err = s.expire(ctx, key)
		}
		if err == nil && state == stateFresh {
			stale, err = s.unstageStale(ctx, key)
		}
		switch {
		case s.work.Class(err) == dialect.LockTimeout:
			return inbox.InFlight, 0, nil
		case err != nil:
			return inbox.InFlight, 0, fmt.Errorf("inboxstore: begin: %w", err)
		case stale:
			return inbox.InFlight, 0, nil
		case state == stateFresh:
			return inbox.Fresh, 0, nil
		case state == stateAccepted && key.Claim != nil:
			return inbox.InFlight, 0, errOtherStore
		case handled(state):
			inbox.TellFirst(ctx, key, inbox.First{MessageID: first, Accepted: state == stateAccepted})
			return inbox.Duplicate, 0, nil
		case !freed && left > 0:
			return inbox.InFlight, left, nil
		}
	}
	return inbox.InFlight, 0, nil
}

// handled reports whether a delivery that finds a row in this state has nothing left to do.
func handled(state string) bool { return state == stateProcessed || state == stateAccepted }

// begin inserts, and looks again when the row it collided with was not in its snapshot. At Read
// Committed the second statement sees what was committed while the first one waited. With the state comes the id of the message that was there.
func (s *Store) begin(ctx context.Context, key inbox.Key) (state, first string, err error) {
	var found, path *string
	if _, err = s.row(ctx, "begin", s.staging(key), &found, &path); err == nil {
		err = s.keepTables(ctx, deref(path))
	}
	if err != nil || found != nil {
		return deref(found), key.MessageID, err
	}
	return s.find(ctx, key)
}

// keepTables makes what follows in the transaction find the tables, whatever the handler does to search_path.
func (s *Store) keepTables(ctx context.Context, path string) error {
	if !strings.HasPrefix(path, "{") { // a dialect without schemas, or one written for the first release
		return nil
	}
	return s.work.KeepTables(ctx, path)
}

// staging are the arguments of begin, expire and lease_left. Dialects of others take exactly these: see dialect/statements.go.
func (s *Store) staging(key inbox.Key) []any {
	return []any{lockBound(s.lockWait), key.Consumer, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
}

func (s *Store) find(ctx context.Context, key inbox.Key) (state, first string, err error) {
	if !s.has("find_first") {
		_, err = s.row(ctx, "find", lookup(key), &state)
		return state, "", err
	}
	_, err = s.row(ctx, "find_first", lookup(key), &state, &first)
	return state, first, err
}

// lookup are the arguments of find.
func lookup(key inbox.Key) []any {
	return []any{key.Consumer, key.MessageID, key.Tenant, nullable(key.IdempotencyKey)}
}

// Complete records that the handler has succeeded. In the transactional mode the row that TryBegin
// staged says so already, so this costs nothing; the commit makes it true.
func (s *Store) Complete(context.Context, inbox.Key) error { return nil }

// Abandon reports whether a failed message will be handled again. It only reads, in a transaction of its
// own: rolling back has removed the message's row, unless something inside the handler had committed it.
// The answer is false then, and the row stays, because what was committed with it would be done twice.
func (s *Store) Abandon(ctx context.Context, key inbox.Key) (bool, error) {
	var state string
	var found bool
	err := s.own(ctx, func(ctx context.Context) (err error) {
		found, err = s.row(ctx, "exists", []any{key.Consumer, key.MessageID}, &state)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("inboxstore: abandon: %w", err)
	}
	return !found || state == stateAccepted || state == stateLeased, nil
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
