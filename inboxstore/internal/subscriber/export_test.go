package subscriber

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// ErrNacked is the error of a nacked delivery.
var ErrNacked = errNacked

// AcceptedQueue is a subscription's queue of accepted messages, without the engine that would claim and deliver them.
type AcceptedQueue struct {
	*trackedQueue
}

// OpenAcceptedQueue returns the consumer's queue in store.
func OpenAcceptedQueue(store Store, consumer string) AcceptedQueue {
	queues := queuesOf(store)
	return AcceptedQueue{newTrackedQueue(queues, queues.openQueue(consumer), consumer, nil)}
}

// BeginDelivery registers the delivery of a claimed row, and returns its message and state.
func (q AcceptedQueue) BeginDelivery(ctx context.Context, row *queue.Row) (*message.Message, *delivery.Delivery) {
	msg := row.Envelope.Message.Copy()
	d := &deliverer{consumer: q.consumer, queue: q.consumer, source: q.trackedQueue}
	_, state := d.registerDelivery(ctx, msg, row, rowformat.Origin{})
	return msg, state
}

// queuesOf returns the queues of store, with the parts that claims, starts and renewals need.
func queuesOf(store Store) *Queues {
	work := store.UnitOfWork()
	stored := sqlqueue.NewInboxTable(work)
	files := sqlrun.NewLoader(work)

	return NewQueues(files, Parts{
		Store:     store,
		Stored:    stored,
		Groups:    groupcommit.NewDatabase(files),
		Facts:     facts.NewReader(files, record.NewTable(files)),
		Listeners: wakeup.NewListeners(files, stored),
	})
}
