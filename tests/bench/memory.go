package main

import (
	"github.com/stretchr/testify/require"
)

// memoryCases compare the memory use of the forwarder and the consumer with a small and a large backlog.
func memoryCases() []benchmark {
	return []benchmark{
		{
			name: "G2 memory of the forwarder",
			lines: []line{
				{"G2", "resident memory of the forwarder, backlog 1,000,000 / 10,000 rows", "MB", "large", "small", atMost(1.2)},
			},
			open: func(t *T) []side {
				return []side{forwarderMemory(t, "small", t.size(10_000)), forwarderMemory(t, "large", t.size(1_000_000))}
			},
		},
		{
			name: "G2 memory of the consumer",
			lines: []line{
				{"G2", "resident memory of the consumer, backlog 1,000,000 / 10,000 messages", "MB", "large", "small", atMost(1.2)},
			},
			open: func(t *T) []side {
				return []side{consumerMemory(t, "small", t.size(10_000)), consumerMemory(t, "large", t.size(1_000_000))}
			},
		},
	}
}

// memoryWork is the number of messages that each child processes. The backlog is refilled after each round.
const memoryWork = 5000

func forwarderMemory(t *T, name string, backlog int) side {
	o := newOutbox(t)
	q := newQueue(t)
	work := min(t.size(memoryWork), backlog/2)
	o.fill(t, q.name, backlog, 0)

	return func(t *T) figures {
		c := startChild(t, childJob{Forward: o.dsn, AMQP: t.rabbitmq, After: work})
		kilobytes := c.number()
		c.stop()
		forwarded := o.count(t, `SELECT count(*) FROM outbox_messages WHERE state = 'forwarded'`)
		require.GreaterOrEqual(t, forwarded, work, "rows forwarded")
		require.Equal(t, q.depth(t), forwarded, "messages published")

		o.exec(t, `UPDATE outbox_messages SET state = 'pending', finished_at = NULL WHERE state = 'forwarded'`)
		q.empty(t)
		return figures{name: float64(kilobytes) / 1024}
	}
}

func consumerMemory(t *T, name string, backlog int) side {
	q := newQueue(t)
	db := newDatabase(t)
	work := min(t.size(memoryWork), backlog/2)
	q.fill(t, newIDs(backlog))

	return func(t *T) figures {
		c := startChild(t, childJob{Consume: db.dsn, Queue: q.name, AMQP: t.rabbitmq, After: work})
		kilobytes := c.number()
		c.stop()
		handled := db.count(t, `SELECT count(*) FROM effects`)
		require.GreaterOrEqual(t, handled, work-workers, "messages handled")
		db.requireHandled(t, handled, true)

		eventually(t, pollDepth, func() bool { return q.depth(t) == backlog-handled }) // in-flight messages are requeued
		db.empty(t)
		q.fill(t, newIDs(handled))
		return figures{name: float64(kilobytes) / 1024}
	}
}
