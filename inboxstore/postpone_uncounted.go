package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// countPostponed counts the failure of a message that is about to be postponed, and returns the number
// of its failed deliveries. With [delivery.Details.Uncounted], it only reads that number.
func (s *Store) countPostponed(ctx context.Context, p inbox.Postponed, opts callOptions, text textFunc) (attempts int, err error) {
	if !opts.Uncounted {
		return s.fail(ctx, failureOf(p), opts, text)
	}
	if attempts, err = s.failureCount(ctx, p.Key); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p), opts) {
		if err := s.leaveBacklog(ctx, p.Key.Consumer, p.Key.MessageID); err != nil {
			return 0, err
		}
	}
	return attempts, s.requireUnerased(ctx, p.Key.Consumer, p.Key.MessageID, opts)
}

// countPostponed behaves like [Store.countPostponed].
func (m *Memory) countPostponed(ctx context.Context, p inbox.Postponed, opts callOptions) (attempts int, err error) {
	if !opts.Uncounted {
		return m.fail(ctx, failureOf(p), opts)
	}
	if err := errors.Join(p.Key.Validate(), m.made()); err != nil {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p), opts) {
		m.mu.Lock()
		m.leaveBacklog(identities(p.Key)[0])
		m.mu.Unlock()
	}
	return m.failureCount(ctx, p.Key)
}
