package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func isUncounted(ctx context.Context) bool {
	details, _ := delivery.DetailsIn(ctx)
	return details.Uncounted
}

// countPostponed counts the failure of a message that is about to be postponed, and returns the number
// of its failed deliveries. With [delivery.Details.Uncounted], it only reads that number.
func (s *Store) countPostponed(ctx context.Context, p inbox.Postponed, text textFunc) (attempts int, err error) {
	if !isUncounted(ctx) {
		return s.fail(ctx, failureOf(p), text)
	}
	if attempts, err = s.failureCount(ctx, p.Key); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p)) {
		if err := s.leaveBacklog(ctx, p.Key.Consumer, p.Key.MessageID); err != nil {
			return 0, err
		}
	}
	return attempts, s.requireUnerased(ctx, p.Key.Consumer, p.Key.MessageID)
}

// countPostponed behaves like [Store.countPostponed].
func (m *Memory) countPostponed(ctx context.Context, p inbox.Postponed) (attempts int, err error) {
	if !isUncounted(ctx) {
		return m.Fail(ctx, failureOf(p))
	}
	if err := errors.Join(p.Key.Validate(), m.made()); err != nil {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p)) {
		m.mu.Lock()
		m.leaveBacklog(identities(p.Key)[0])
		m.mu.Unlock()
	}
	return m.failureCount(ctx, p.Key)
}
