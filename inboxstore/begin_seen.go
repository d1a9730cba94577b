package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
)

// Seen reports whether the consumer has already processed or accepted a message. It is a fast path
// for deliveries that are likely to be duplicates: it uses no transaction and waits for no lock, so
// it needs one round trip where [Store.TryBegin] needs three.
//
// True means that the delivery can be skipped. False is inconclusive, because the message may be
// running, dead or new; call TryBegin to decide. Seen always returns false if the driver does not
// implement uow.Looker.
func (s *Store) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	if err := key.Validate(); err != nil {
		return false, err
	}
	if s.Validate() != nil || key.Claim != nil {
		return false, s.Validate() // a claimed message has an inbox row but is not processed yet
	}
	state, id, err := s.look(ctx, key)
	if s.work.Class(err) == dialect.Retryable { // the statement was prepared before a migration or a failover
		state, id, err = s.look(ctx, key)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("inboxstore: check for a duplicate: %w", err)
	}
	if handled(state) {
		inbox.TellFirst(ctx, key, inbox.First{MessageID: id, Accepted: state == stateAccepted})
	}
	return handled(state), nil
}

func (s *Store) look(ctx context.Context, key inbox.Key) (state, id string, err error) {
	statement, dest := s.variant(key, "find_first", "find_first_keyless"), []any{&state, &id}
	if !s.has(statement) {
		statement, dest = "find", dest[:1]
	}
	rows, err := s.work.Look(ctx, s.sql[statement], lookup(key)...)
	if err == nil {
		_, err = sqlrows.First(rows, dest...)
	}
	return state, id, err
}

// Seen behaves like [Store.Seen].
func (m *Memory) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	if err := errors.Join(key.Validate(), m.made()); err != nil || key.Claim != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range identities(key) {
		if row, found := m.rows[id]; found && row.owner == nil && row.lease == nil {
			inbox.TellFirst(ctx, key, inbox.First{MessageID: row.key.MessageID, Accepted: row.unhandled()})
			return true, nil
		}
	}
	return false, nil
}

// Seen returns false for every valid key.
func (Disabled) Seen(_ context.Context, key inbox.Key) (bool, error) { return false, key.Validate() }
