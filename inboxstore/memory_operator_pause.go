package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Pause is like [Store.Pause].
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := validateStoreAndConsumer(m.Validate(), p.Name); err != nil {
		return false, err
	}
	return m.operator.pauses.Pause(ctx, p)
}

// Resume is like [Store.Resume].
func (m *Memory) Resume(ctx context.Context, consumer string) (changed bool, err error) {
	if err := validateStoreAndConsumer(m.Validate(), consumer); err != nil {
		return false, err
	}
	return m.operator.resume(ctx, consumer)
}

// resume ends the consumer's pause, and reports whether it was paused. It also extends the grace periods of the
// consumer's failed messages by the length of the pause. A grace period is the time after a message's first failure
// in which further failures do not count as attempts. No retry runs during a pause, so the pause would otherwise
// use that time up.
func (o *memoryOperator) resume(ctx context.Context, consumer string) (changed bool, err error) {
	list, err := o.pauses.Pauses(ctx)
	if err != nil {
		return false, err
	}

	// The start of the pause is read first, because Resume deletes it.
	if since, found := pausedSince(list, consumer); found {
		// A Memory cannot undo the extension, so it waits for the commit of the caller's transaction, if there is
		// one.
		extend := func() { o.retries.extendGrace(consumer, since) }
		if err := uow.AfterCommit(ctx, extend); err != nil { // ctx has no commit to wait for
			extend()
		}
	}

	return o.pauses.Resume(ctx, consumer)
}

// Pauses is like [Store.Pauses].
func (m *Memory) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m.operator.pauses.Pauses(ctx)
}
