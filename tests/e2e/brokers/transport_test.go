//go:build release

package brokers

import (
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// patience is how long a test waits for progress. It is generous, because the machine may be busy.
const patience = 2 * time.Minute

// transport adapts the setup in a setup_*_test.go file to the scenarios.
type transport struct {
	// start returns a broker that other tests may be using.
	start func(t *testing.T) broker
	// startPrivate returns a broker that the test may stop.
	startPrivate func(t *testing.T) broker
	publisher    func(address string, logger watermill.LoggerAdapter) (message.Publisher, error)
	subscriber   func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error)
	classify     func(error) error
	// prepare is the deployment step. It creates the topic and the consumer's queue, group or tables.
	prepare func(t *testing.T, s subscription)
	// left counts the messages that the broker still has for a consumer.
	left func(t *testing.T, s subscription) int
	// ordered is set if the subscriber delivers in order, so that router.Parallel does not help.
	ordered bool
	// concurrent is set if the subscriber applies subscription.inFlight without router.Parallel.
	concurrent bool
	// ordering holds the setup's values of Ordered and OrderingKey, if it sets them.
	ordering router.SubscriberConfig
	// noFanOut is set if a topic is a queue, which can have only one consumer.
	noFanOut bool
	suffix   string // of every topic
}

// transports is filled by an init function in the file of each transport.
var transports = map[string]transport{}

// broker is a running server.
type broker struct {
	address string
	// stop and restart are set for a private broker. It keeps its address and its data.
	stop, restart func()
	// setAckTimeout is set for a private broker on which the ack timeout is a server setting.
	setAckTimeout func(time.Duration)
	// forget, if set, removes all members of a consumer group after their process was killed.
	forget func(s subscription) error
}

// subscription describes one consumer of a topic.
type subscription struct {
	address, topic, group string
	ackTimeout            time.Duration
	inFlight              int // per process
}

// subscribe returns the subscriber of the setup, with s.inFlight concurrent deliveries if the
// transport supports that.
func (tr transport) subscribe(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	subscriber, err := tr.subscriber(s, logger)
	if err != nil || tr.ordered || tr.concurrent {
		return subscriber, err
	}
	return router.Parallel(subscriber, s.inFlight), nil
}

// configure applies cfg and the setup's ordering to subscriber.
func (tr transport) configure(subscriber message.Subscriber, cfg router.SubscriberConfig) message.Subscriber {
	if tr.ordering.Ordered != router.Auto && cfg.EnableInbox != router.Off {
		cfg.Ordered = tr.ordering.Ordered
		cfg.OrderingKey = tr.ordering.OrderingKey
		switch { // an OrderingKey requires a backoff
		case cfg.OrderingKey == nil || len(cfg.Retry.Pauses) > 0:
		case cfg.Retry.MaxAttempts == 1: // one counted failure must still fail the scenario
			cfg.Retry.MaxAttempts = 0
			cfg.Retry.Pauses = []time.Duration{time.Hour}
		case cfg.Retry.MaxAttempts > 1:
			cfg.Retry.Pauses = []time.Duration{100 * time.Millisecond}
		}
	}

	return router.Configure(subscriber, cfg)
}

// onTransports runs a scenario on the named transports, or on all if none is named. The subtests
// mostly wait, so they run concurrently regardless of the -parallel flag.
func onTransports(t *testing.T, scenario func(t *testing.T, name string), names ...string) {
	if len(names) == 0 {
		for name := range transports {
			names = append(names, name)
		}
	}

	var running sync.WaitGroup
	for _, name := range names {
		running.Go(func() { t.Run(name, func(t *testing.T) { scenario(t, name) }) })
	}

	running.Wait()
}
