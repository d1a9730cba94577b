package wakeup

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// AcceptedQueue returns a consumer's queue of accepted messages. Only queues with subscribers are cached, because only they
// need wake-ups. Caching every queue could use unlimited memory, since consumer names may come from
// external input.
func (ls *Listeners) AcceptedQueue(consumer string) *sqlqueue.Queue {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if known := ls.subscribed[consumer]; known != nil {
		return known
	}
	return ls.stored.Queue(consumer)
}

// SubscribeAccepted returns a consumer's queue of accepted messages and caches it. Accept then appends to the same value that the
// subscriber claims from, and so can wake it.
func (ls *Listeners) SubscribeAccepted(consumer string) *sqlqueue.Queue {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.subscribed[consumer] == nil {
		ls.subscribed[consumer] = ls.stored.Queue(consumer)
	}
	return ls.subscribed[consumer]
}

// WakeEverywhere wakes the subscribers of the consumers in this process and in others. Call it after
// an operator's change has committed.
func (ls *Listeners) WakeEverywhere(ctx context.Context, consumers ...string) {
	var queues []string
	for _, consumer := range consumers {
		ls.Wake(consumer)
		queues = append(queues, consumer, rowformat.RetryQueue(consumer))
	}
	if len(queues) > 0 {
		backend.Of(ls.db.Work()).Notifier().Announce(ctx, queues...)
	}
}

// WakeAfterCommit wakes the consumer's subscribers when the transaction of ctx commits. The library cannot observe the
// commit of a joined transaction, one that the application has begun. In that case, the queues are announced before the
// commit, and the subscribers rely on repeated notifications or a poll. If AfterEnd fails for another reason, such as a
// ctx without a transaction, no subscriber is woken.
func (ls *Listeners) WakeAfterCommit(ctx context.Context, consumer string) {
	err := backend.Of(ls.db.Work()).AfterEnd(ctx, func(committed bool) {
		if committed {
			ls.WakeEverywhere(ctx, consumer)
		}
	})
	if errors.Is(err, uow.ErrJoined) {
		backend.Of(ls.db.Work()).Notifier().AnnounceUncommitted(ctx, consumer, rowformat.RetryQueue(consumer))
	}
}
