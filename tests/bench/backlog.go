package main

import (
	"github.com/stretchr/testify/require"
)

// backlogCases compare the memory of a consumer in front of a backlog and in front of ten times that backlog.
func backlogCases() []benchmark {
	return []benchmark{
		{
			name: "N7 memory of the durable inbox",
			lines: []line{
				{"N7", "resident memory of the durable inbox, backlog 50,000 / 5,000 messages", "MB", "large", "small", atMost(1.2)},
			},
			open: func(t *T) []side {
				return []side{durableMemory(t, "small", t.size(5000)), durableMemory(t, "large", t.size(50_000))}
			},
		},
		{
			name: "N7 memory with a hot key",
			lines: []line{
				{"N7", "resident memory with ordering keys, 90% on one key, backlog 50,000 / 5,000 messages", "MB", "large", "small", atMost(1.2)},
			},
			open: func(t *T) []side {
				return []side{hotKeyMemory(t, "small", t.size(5000)), hotKeyMemory(t, "large", t.size(50_000))}
			},
		},
	}
}

func durableMemory(t *T, name string, backlog int) side {
	db := newDatabase(t)
	pool := newPool(t, db.dsn, 1)

	work := max(1, min(t.size(1500), backlog/2))
	missing := backlog
	sent := 0
	return func(t *T) figures {
		sendAll(t, singleInbox, pool, missing)
		sent += missing
		db.exec(t, `ANALYZE inbox_messages, inbox_stored`)
		c := startChild(t, childJob{Consume: db.dsn, Stored: "inbox", After: work})
		kilobytes := c.number()
		c.stop()

		unfinished := db.count(t, countUnfinished)
		db.requireEffects(t, sent-unfinished)

		missing = backlog - unfinished
		require.GreaterOrEqual(t, missing, work-connections, "messages handled")
		return figures{name: float64(kilobytes) / 1024}
	}
}

func hotKeyMemory(t *T, name string, backlog int) side {
	q := newQueue(t)
	db := newDatabase(t)

	work := max(1, min(t.size(800), backlog/2))
	sent := 0
	handled := 0
	return func(t *T) figures {
		ids := make([]string, backlog-(sent-handled))
		for i := range ids {
			key := 0
			if sent%10 == 0 {
				key = 1 + t.order.IntN(1000)
			}
			ids[i] = keyedID(key, sent)
			sent++
		}

		q.fill(t, ids)
		c := startChild(t, childJob{Consume: db.dsn, Queue: q.name, AMQP: t.rabbitmq, Keyed: true, After: work})
		kilobytes := c.number()
		c.stop()
		before := handled

		handled = db.count(t, countEffects)
		require.GreaterOrEqual(t, handled-before, work-workers, "messages handled")
		db.requireEffects(t, handled)

		// The broker requeues the messages that were in flight.
		eventually(t, pollDepth, func() bool { return handled+db.count(t, countUnfinished)+q.depth(t) >= sent })
		return figures{name: float64(kilobytes) / 1024}
	}
}
