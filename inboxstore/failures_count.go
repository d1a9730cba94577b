package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// findFailureCount implements Find for middleware.Attempt; see [delivery.FindOptions].
func findFailureCount(ctx context.Context, store acceptor, l Lookup) ([]inbox.Finding, error) {
	key := inbox.Key{Consumer: l.Consumer, MessageID: l.MessageID}
	n, err := store.lifecycle().failureCount(ctx, key)
	if held := heldBy(ctx, key); err == nil && held != nil && !sameRows(held.store, store) {
		// Postpone counts in the store that delivers the message, and Fail in the handler's store.
		var other int
		other, err = held.store.lifecycle().failureCount(ctx, key)
		n = max(n, other)
	}
	if err != nil {
		return nil, fmt.Errorf("inboxstore: read failure count: %w", err)
	}
	return []inbox.Finding{{State: inbox.StateFailing, Consumer: l.Consumer, MessageID: l.MessageID, Attempts: n}}, nil
}

// failureCount returns the number of failed deliveries of a message. It reads in the transaction of
// ctx if there is one, because a handler may hold the pool's only connection.
func (s *Store) failureCount(ctx context.Context, key inbox.Key) (n int, err error) {
	read := func(ctx context.Context) error {
		if s.has("failure_count") {
			_, err := s.row(ctx, "failure_count", []any{key.Consumer, key.MessageID}, &n)
			return err
		}
		if !s.has("find_message") {
			return fmt.Errorf("dialect %s has no statement failure_count; add it to dead.sql: %w", s.work.Dialect().Name, errors.ErrUnsupported)
		}
		rows, err := s.facts(ctx, key.MessageID)
		for _, row := range rows {
			if row.table == "failed" && row.queue == key.Consumer {
				n = row.Attempts
			}
		}
		return err
	}
	if _, none := s.work.Conn(ctx); none != nil {
		err = s.read(ctx, read)
	} else {
		err = read(ctx)
	}
	return n, err
}

func (m *Memory) failureCount(_ context.Context, key inbox.Key) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.failures[identities(key)[0]]; known != nil {
		return known.Attempts, nil
	}
	return 0, nil
}
