package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Pause pauses the consumer p.Name in every process that uses this database, until [Store.Resume]
// is called. Within 5 seconds, its handlers stop starting. Running handlers finish, and no attempts
// are counted. Pause reports false, and changes nothing, if the consumer is already paused.
//
// Pause writes in the transaction of ctx, if there is one. It returns [errors.ErrUnsupported] if
// the database lacks migration 3, or the role lacks privileges on its tables.
func (s *Store) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := checkPause(s.Validate(), p.Name); err != nil {
		return false, err
	}
	if changed, err = s.optional.pauses.Pause(ctx, p); err != nil {
		return false, fmt.Errorf("inboxstore: pause consumer: %w", err)
	}
	return changed, nil
}

// Resume ends the pause of a consumer, and reports whether it was paused. See [Store.Pause].
func (s *Store) Resume(ctx context.Context, consumer string) (changed bool, err error) {
	if err := checkPause(s.Validate(), consumer); err != nil {
		return false, err
	}
	if changed, err = s.resume(ctx, consumer); err != nil {
		return false, fmt.Errorf("inboxstore: resume consumer: %w", err)
	}
	return changed, nil
}

// Pauses returns the paused consumers, sorted by name. See [Store.Pause].
func (s *Store) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	list, err := s.optional.pauses.Pauses(ctx)
	if err != nil {
		return nil, fmt.Errorf("inboxstore: read pauses: %w", err)
	}
	return list, nil
}

// Pause is like [Store.Pause].
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := checkPause(m.Validate(), p.Name); err != nil {
		return false, err
	}
	return m.pauses.Pause(ctx, p)
}

// Resume is like [Store.Resume].
func (m *Memory) Resume(ctx context.Context, consumer string) (changed bool, err error) {
	if err := checkPause(m.Validate(), consumer); err != nil {
		return false, err
	}
	return m.resume(ctx, consumer)
}

// Pauses is like [Store.Pauses].
func (m *Memory) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m.pauses.Pauses(ctx)
}

// checkPause returns the store's error, if there is one, or else the error for an invalid name.
func checkPause(storeErr error, consumer string) error {
	if problem := rowformat.ConsumerProblem(consumer); storeErr == nil && problem != "" {
		return fmt.Errorf("inboxstore: the consumer name %s; use the name from the handler's plan in the log", problem)
	}
	return storeErr
}
