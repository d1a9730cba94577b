package main

import (
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The consumers, one of each kind of handler.
const (
	billing  = "billing"  // handles an order in a transaction and replies through the outbox
	ledger   = "ledger"   // handles orders in batches
	mailing  = "mailing"  // handles billing's replies
	shipping = "shipping" // handles messages from the durable inbox, in order per key
	tracking = "tracking" // handles ordering keys in parallel, as the single active consumer of its queue
	labeling = "labeling" // handles messages from the durable inbox in leased mode, and publishes
	printing = "printing" // handles labeling's output
	intake   = "intake"   // receives orders like tracking, and stores them for payout
	payout   = "payout"   // is throttled, and handles messages in order per key
	observer = "observer" // only records published orders; see observe

	charging      = "charging"       // charges payments from the durable inbox in leased mode, and refunds in its dead hook
	chargingQueue = "charging_queue" // does the same with payments from the broker
)

const (
	lease    = 2 * time.Second // short, so that faults outlast it
	inFlight = 8
)

// persistentRetry sends every handler failure to the inbox. The attempt limit is high, because the checks count a dead
// message as lost.
var persistentRetry = router.Retry{Tries: 1, Pauses: []time.Duration{50 * time.Millisecond}, MaxAttempts: 1000}

// forward publishes the messages that the other processes write to the outbox.
func forward(ctx context.Context, s *stack, ready func()) error {
	publisher, err := newPublisher(s.AMQPURL, s.logger)
	if err != nil {
		return err
	}
	return s.forwardTo(ctx, publisher, ready)
}

// forwardTo runs a forwarder, and then closes the publisher.
func (s *stack) forwardTo(ctx context.Context, publisher message.Publisher, ready func()) error {
	f, err := outboxstore.NewForwarder(s.outbox, publisher, outboxstore.ForwarderConfig{
		Workers: 2 * inFlight, Lease: lease, Poll: 100 * time.Millisecond, MaxPause: 2 * time.Second, Logger: s.logger,
	})
	if err != nil {
		return err
	}
	ready()
	return errors.Join(f.Run(ctx), publisher.Close())
}

// consume handles the messages of all consumers.
func consume(ctx context.Context, s *stack, ready func()) error {
	accepted := inboxstore.SubscriberConfig{Workers: inFlight, Lease: lease, Poll: 100 * time.Millisecond, MinRetry: 100 * time.Millisecond, MaxRetry: 2 * time.Second, Logger: s.logger}
	cfg := router.Config{
		UnitOfWork: s.work, Inbox: s.inbox, Outbox: s.outbox, Accepted: accepted,
		Retry: router.Retry{Interval: 10 * time.Millisecond}, CloseTimeout: 20 * time.Second,
		AcceptWarnings: []string{"middleware_misses_output"}, // observed only records the delivery
	}

	r, err := s.newRouter(cfg)
	if err != nil {
		return err
	}

	r.AddMiddleware(s.observed)
	subscribers := map[string]message.Subscriber{}
	topics := s.queues()
	delete(topics, observer)

	share := 1 // messages per transaction; only the first process shares transactions
	if s.Name == consumer+"-1" {
		share = inFlight
	}

	began := atomic.Int64{}
	for consumer := range topics {
		window := inFlight
		if consumer == ledger || share > 1 {
			window *= 8 // a larger prefetch count allows larger batches
		}
		if singleActive(consumer) && s.Quorum {
			window = 2 * inFlight // a quorum queue keeps the order only if all replicas have the same prefetch count
		}

		subscriber, err := newSubscriber(s.AMQPURL, consumer, window, s.Quorum, s.logger)
		if err != nil {
			return err
		}

		subscribers[consumer] = subscribing{subscriber, func() {
			if began.Add(1) == int64(len(topics)) {
				go whenReady(ctx, r, ready)
			}
		}}
	}

	if subscribers[shipping], err = inboxstore.NewSubscriber(s.inbox, accepted); err != nil {
		return err
	}

	for _, consumer := range []string{billing, mailing, shipping} {
		subscribers[consumer] = router.Configure(subscribers[consumer], router.SubscriberConfig{Batch: share})
	}

	r.AddBatchHandler(ledger, topics[ledger], subscribers[ledger], router.BatchConfig{}, s.enter)
	r.AddConsumerHandler(mailing, topics[mailing], subscribers[mailing], s.handler(mailing))
	r.AddConsumerHandler(shipping, shipping, subscribers[shipping], s.handler(shipping))
	r.AddConsumerHandler(tracking, topics[tracking], router.Configure(subscribers[tracking], s.trackingConfig(share)), s.handler(tracking))

	if !s.basic() {
		err := errors.Join(
			s.addLabeling(r, accepted, subscribers[printing], share),
			s.addPayout(r, accepted, subscribers[intake], share),
			s.addCharging(r, accepted, subscribers[chargingQueue]),
		)
		if err != nil {
			return err
		}
	}

	if s.byHand != nil {
		return s.runByHand(ctx, r, subscribers[billing])
	}

	r.AddHandler(billing, topics[billing], subscribers[billing], topics[mailing], nil, s.bill)
	return r.Run(ctx)
}

// whenReady calls ready once the router has started. That can fail even after the broker's subscriptions have
// succeeded, because a throttled handler reads the database when it subscribes.
func whenReady(ctx context.Context, r *router.Router, ready func()) {
	for ctx.Err() == nil {
		if r.Ready(ctx) == nil {
			ready()
			return
		}
		pause(ctx, 100*time.Millisecond)
	}
}

// runByHand runs billing on Watermill's router, with a handler that manages the inbox manually.
func (s *stack) runByHand(ctx context.Context, others *router.Router, subscriber message.Subscriber) error {
	r, err := message.NewRouter(message.RouterConfig{}, s.logger)
	if err != nil {
		return err
	}

	r.AddMiddleware(s.observed)

	r.AddConsumerHandler(billing, s.queues()[billing], subscriber, s.byHand(s.inbox, billing, func(ctx context.Context, msg *message.Message) error {
		msg.SetContext(ctx)
		answers, err := s.bill(msg)
		if err != nil {
			return err
		}
		return s.outbox.Publisher().Publish(s.queues()[mailing], answers...)
	}))

	// If a fault makes the other router fail at startup, the process must end so that it is restarted.
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- others.Run(ctx)
	}()

	return errors.Join(r.Run(ctx), <-ended)
}

// bill is the handler of billing.
func (s *stack) bill(msg *message.Message) ([]*message.Message, error) {
	if err := s.effect(msg.Context(), billing, msg); err != nil {
		return nil, err
	}
	return []*message.Message{message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), msg.Payload)}, s.mishap()
}

// enter is the handler of ledger.
func (s *stack) enter(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
	return nil, errors.Join(s.effect(ctx, ledger, messages...), s.mishap())
}

func (s *stack) handler(consumer string) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		return errors.Join(s.effect(msg.Context(), consumer, msg), s.mishap())
	}
}

func (s *stack) effect(ctx context.Context, consumer string, messages ...*message.Message) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}

	for _, msg := range messages {
		if _, err := tx.ExecContext(ctx, s.engine.sql(`INSERT INTO effects (consumer, id, process) VALUES ($1, $2, $3)`), consumer, orderOf(msg).ID, s.Name); err != nil {
			return err
		}
	}

	return nil
}

var errMishap = errors.New("a handler fails now and then")

// mishap occasionally fails or panics. Handlers call it after writing their effects.
func (*stack) mishap() error {
	switch rand.IntN(100) {
	case 0:
		panic(errMishap)
	case 1, 2:
		return errMishap
	}
	return nil
}

// subscribing reports each successful subscription. A process is ready only after subscribing, because it exits if the
// broker is unavailable at startup.
type subscribing struct {
	*rabbitmq.Subscriber
	began func()
}

// Subscribe implements message.Subscriber.
func (s subscribing) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	messages, err := s.Subscriber.Subscribe(ctx, topic)
	if err == nil {
		s.began()
	}
	return messages, err
}

// observed records deliveries. Like a slow middleware or network, it adds delays before and after the transaction, so
// that faults occur at both points.
func (s *stack) observed(next message.HandlerFunc) message.HandlerFunc {
	const slowest = 10 * time.Millisecond
	return func(msg *message.Message) ([]*message.Message, error) {
		consumer := message.HandlerNameFromCtx(msg.Context())
		id := orderOf(msg).ID
		s.history.add(delivered, consumer, id)
		time.Sleep(rand.N(slowest))

		produced, err := next(msg)
		if err != nil {
			s.history.add(failed, consumer, id)
			return produced, err
		}

		time.Sleep(rand.N(slowest))
		s.history.add(handled, consumer, id)
		return produced, nil
	}
}
