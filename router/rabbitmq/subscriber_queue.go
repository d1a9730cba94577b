package rabbitmq

import (
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"
)

// queue identifies a queue on a broker, regardless of the user or subscriber that consumes it.
type queue struct {
	host  string
	port  int
	vhost string
	name  string
}

func queueOf(address, name string) queue {
	u, _ := amqp.ParseURI(address) // validate has checked the address
	return queue{u.Host, u.Port, u.Vhost, name}
}

// consumed counts the subscriptions to each queue in this process. It is global, because handlers
// with separate subscribers can still share a queue.
var consumed = struct {
	sync.Mutex
	queues map[queue]int
}{queues: map[queue]int{}}

// subscribed adds n to the queue's subscription count and returns the new count.
func (q queue) subscribed(n int) int {
	consumed.Lock()
	defer consumed.Unlock()
	consumed.queues[q] += n
	left := consumed.queues[q]
	if left == 0 {
		delete(consumed.queues, q)
	}
	return left
}
