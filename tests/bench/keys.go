package main

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// keyCases handle messages with ordering keys from RabbitMQ.
func keyCases() []benchmark {
	return []benchmark{{
		name: "N5 ordering keys",
		lines: []line{
			{"N5", "RabbitMQ, 1,000 ordering keys, 5 ms handler, default InFlight / InFlight 1", "msg/s", "parallel", "serial", atLeast(8)},
		},
		open: keySides,
	}}
}

// keyedID returns a message ID that holds an ordering key. The IDs of one key sort by position.
func keyedID(key, position int) string { return fmt.Sprintf("%d/%09d", key, position) }

func keyOf(msg *message.Message) string {
	key, _, _ := strings.Cut(msg.UUID, "/")
	return key
}

func keySides(t *T) []side {
	c := &consuming{queue: newQueue(t), db: newDatabase(t)}
	c.a = pgxNative.open(t, c.db.dsn, connections)

	keys := 1000
	if t.short {
		keys = 4
	}

	measure := func(name string, inFlight, n int) side {
		return func(t *T) figures {
			// With random keys, some messages of one key are close enough to be in flight together.
			ids := make([]string, n)
			for i := range ids {
				ids[i] = keyedID(t.order.IntN(keys), i)
			}

			order := keyOrder{running: map[string]bool{}, last: map[string]string{}}
			handled := c.measureIDs(t, ids, true, func(t *T) runnable {
				r, err := router.New(router.Config{Inbox: inboxstore.New(c.a.work)}, nil)
				require.NoError(t, err)

				keyed := router.Configure(subscriber(t, inFlight), router.SubscriberConfig{OrderingKey: keyOf})
				r.AddConsumerHandler(consumer, c.queue.name, keyed, func(msg *message.Message) error {
					defer order.enter(msg)()
					time.Sleep(5 * time.Millisecond)
					return c.a.effect(msg.Context(), msg.UUID)
				})

				return r
			})

			require.Zero(t, order.violations, "messages that overtook or overlapped another message of their key")
			return figures{name: handled}
		}
	}

	return []side{measure("parallel", 0, t.size(3000)), measure("serial", 1, t.size(200))}
}

// keyOrder checks that the messages of each key are handled one at a time and in order.
type keyOrder struct {
	mu         sync.Mutex
	running    map[string]bool
	last       map[string]string
	violations int
}

func (o *keyOrder) enter(msg *message.Message) (leave func()) {
	key := keyOf(msg)
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.running[key] || msg.UUID < o.last[key] {
		o.violations++
	}

	o.running[key] = true
	o.last[key] = msg.UUID
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.running[key] = false
	}
}
