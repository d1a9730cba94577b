package registry

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A Queue divides its messages among its subscribers. It is a RabbitMQ queue, or a consumer group on a topic.
type Queue struct {
	Name  string `json:"name"`
	Topic string `json:"topic,omitempty"` // set only for a consumer group
	// Broker comes from [BrokerAt], or is [InboxDatabase]. Without it, only this process can recognize the queue.
	Broker string `json:"broker"`
	// Client is the pool or client of a subscriber whose address is unknown. It must be comparable.
	Client any `json:"-"`
}

// InboxDatabase is the Broker of a queue in the database that also has the inbox.
const InboxDatabase = "inbox"

// BrokerAt identifies a broker by its addresses, in any order. The result is a hash, so the table reveals no host.
func BrokerAt(addresses ...string) string {
	sorted := slices.Compact(slices.Sorted(slices.Values(addresses)))
	sum := sha256.Sum256([]byte(strings.Join(sorted, " ")))
	return fmt.Sprintf("%x", sum[:8])
}

// storable returns q in the form in which it is stored and compared.
func (q Queue) storable() Queue {
	q.Name = storableASCII(q.Name, inbox.MaxID)
	q.Topic = storableASCII(q.Topic, inbox.MaxID)
	return q
}

// Is reports whether q and other are known to be the same queue.
func (q Queue) Is(other Queue) bool {
	if q.Name != other.Name || q.Topic != other.Topic {
		return false
	}

	// Two routers of one process can each have their own InboxDatabase.
	if q.Client != nil && other.Client != nil {
		return q.Client == other.Client
	}

	return q.Broker != "" && q.Broker == other.Broker
}

// String returns a phrase for the application's developer, such as `the queue "orders"`.
func (q Queue) String() string {
	if q.Topic == "" {
		return fmt.Sprintf("the queue %q", q.Name)
	}
	return fmt.Sprintf("the consumer group %q", q.Name)
}

// A QueueUse says that a handler has consumed a queue.
type QueueUse struct {
	Queue

	// DefaultConsumer is the name that the consumer would have had without an explicit one. A queue is often named
	// after it, and then changes with it.
	DefaultConsumer string    `json:"default_consumer"`
	SeenAt          time.Time `json:"seen_at"`
}

// maxQueueUses limits the queues of a registration, because each replica can have its own.
const maxQueueUses = 32

// recentUses returns the uses to store, newest first: current, and those of earlier that have not expired. retention is
// negative for indefinitely.
func recentUses(current, earlier []QueueUse, now time.Time, retention time.Duration) (uses []QueueUse) {
	for _, use := range current {
		if use.Broker != "" {
			use.SeenAt = now
			uses = append(uses, use)
		}
	}

	for _, use := range earlier {
		isExpired := retention >= 0 && now.Sub(use.SeenAt) > retention
		isRenewed := slices.ContainsFunc(uses, func(newer QueueUse) bool { return newer.Is(use.Queue) })
		if !isExpired && !isRenewed {
			uses = append(uses, use)
		}
	}

	return uses[:min(len(uses), maxQueueUses)]
}
