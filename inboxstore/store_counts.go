package inboxstore

import (
	"context"
	"encoding/json"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// queueCounts is a store whose counts were read in advance. It queries the store only for the
// queues that are missing.
type queueCounts struct {
	acceptor
	byQueue map[string]queueCount
}

type queueCount struct {
	outboxstore.Stats
	retrying int64
}

// countTogether counts the queues of the consumers in one statement, if the store supports that.
//
// If the statement fails, the queues are counted separately, which reports any lasting error. Those
// shorter statements may also succeed under the server's statement timeout.
func countTogether(ctx context.Context, store acceptor, consumers []string) queueCounts {
	s, ok := store.lifecycle().(*Store)
	if !ok || !s.has("count_queues") || len(consumers) == 0 {
		return queueCounts{acceptor: store}
	}
	queues := make([]string, 0, 2*len(consumers))
	for _, consumer := range consumers {
		queues = append(queues, consumer, rowformat.RetryQueue(consumer))
	}
	byQueue, err := s.countQueues(ctx, queues)
	if err != nil {
		return queueCounts{acceptor: store}
	}
	for _, consumer := range consumers {
		if _, counted := byQueue[consumer]; !counted { // the retry queue must not be counted first; see stored
			delete(byQueue, rowformat.RetryQueue(consumer))
		}
	}
	return queueCounts{store, byQueue}
}

func (s *Store) countQueues(ctx context.Context, queues []string) (byQueue map[string]queueCount, err error) {
	list, err := json.Marshal(queues)
	if err != nil {
		return nil, err
	}
	err = s.runner().Read(ctx, func(ctx context.Context) error {
		byQueue = make(map[string]queueCount, len(queues))
		return s.runner().Each(ctx, "count_queues", []any{outboxstore.StatsLimit, string(list)}, func(scan func(...any) error) error {
			var position int
			var c queueCount
			var age *int64
			if err := scan(&position, &c.Pending, &c.Leased, &c.Dead, &age, &c.retrying); err != nil {
				return err
			}
			if age != nil {
				c.OldestAge = time.Duration(*age) * time.Microsecond
			}
			byQueue[queues[position-1]] = c
			return nil
		})
	})
	return byQueue, err
}

func (q queueCounts) stats(ctx context.Context, queue string) (outboxstore.Stats, error) {
	if c, counted := q.byQueue[queue]; counted {
		return c.Stats, nil
	}
	return q.acceptor.stats(ctx, queue)
}

func (q queueCounts) countRetrying(ctx context.Context, consumer string) (int64, error) {
	if c, counted := q.byQueue[consumer]; counted {
		return c.retrying, nil
	}
	return q.acceptor.countRetrying(ctx, consumer)
}

// StoredByConsumer is like [Store.Stored] for several consumers, which it counts in one statement.
// [Store.StoredConsumers] lists their names.
func (s *Store) StoredByConsumer(ctx context.Context, consumers ...string) (map[string]Stored, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	counts, all := countTogether(ctx, s, consumers), make(map[string]Stored, len(consumers))
	for _, consumer := range consumers {
		var err error
		if all[consumer], _, err = stored(ctx, counts, consumer); err != nil {
			return nil, err
		}
	}
	return all, nil
}
