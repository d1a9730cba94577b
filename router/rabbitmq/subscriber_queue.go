package rabbitmq

import (
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/amqpurl"
)

// queue identifies a queue on a broker, regardless of the user or subscriber that consumes it.
type queue struct {
	host  string
	port  int
	vhost string
	name  string
}

// queueOf returns the identity of the named queue at address. If address lists several nodes, it
// uses the URL that sorts first, so that the order of the nodes does not matter.
func queueOf(address, name string) queue {
	var urls []string
	for _, url := range amqpurl.Split(address) {
		urls = append(urls, amqpurl.ExpandHosts(url)...)
	}
	u, _ := amqp.ParseURI(slices.Min(urls)) // validate has checked the addresses
	return queue{u.Host, u.Port, u.Vhost, name}
}

// consumed maps the Done channel of each subscription in this process to its queue. It is global,
// because handlers with separate subscribers can still share a queue.
var consumed = struct {
	sync.Mutex
	queues map[<-chan struct{}]queue
}{queues: map[<-chan struct{}]queue{}}

// subscribe records a subscription that lasts until done is closed, and returns the queue's number
// of subscriptions.
func (q queue) subscribe(done <-chan struct{}) (n int) {
	consumed.Lock()
	defer consumed.Unlock()
	consumed.queues[done] = q
	for ended, other := range consumed.queues {
		select {
		case <-ended:
			delete(consumed.queues, ended)
		default:
			if other == q {
				n++
			}
		}
	}
	return n
}
