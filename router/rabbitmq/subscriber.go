package rabbitmq

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Subscriber consumes messages from RabbitMQ queues. It connects on first use. If the connection,
// channel or queue is lost, it declares the topology again and resumes consuming.
//
// Each subscription delivers up to InFlight messages at a time, which can be acked or nacked in any
// order. If a router's handler has an OrderingKey, messages with the same key are delivered one at a
// time, in queue order. Subscriber is safe for concurrent use.
//
// It reconnects with the backoff in Connection.Reconnect, and also resumes if the broker cancels
// its consumer because the queue was deleted or has moved. RabbitMQ streams are not supported.
// IsMessageRedelivered of watermill-amqp v3 works for its messages.
type Subscriber struct {
	inheritedProperties

	cfg              SubscriberConfig
	hasExplicitLimit bool // the application has set the in-flight limit, so WithBatches keeps it
	logger           watermill.LoggerAdapter
	connection       *connection

	mu                   sync.Mutex
	closed               bool
	closing              chan struct{}
	operations           sync.WaitGroup
	dedicatedConnections []*connection // each serves one subscription after an undecodable message
	consumerStates       map[*subscription]pingState
}

// NewSubscriber returns a subscriber. It does not connect to the broker. If the configuration is
// invalid, the error lists every problem. If logger is nil,
// only errors and setup warnings are logged, with [log/slog].
func NewSubscriber(cfg SubscriberConfig, logger watermill.LoggerAdapter) (*Subscriber, error) {
	// After setDefaults, a default limit could not be told from an explicit one.
	hasExplicitLimit := cfg.InFlight != 0 || cfg.Consume.Qos.PrefetchCount > 1

	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	if logger == nil {
		logger = logline.Unset{}
	}

	s := &Subscriber{
		cfg:              cfg,
		hasExplicitLimit: hasExplicitLimit,
		logger:           logger,
		connection:       newSubscriberConnection(cfg, logger),
		closing:          make(chan struct{}),
		consumerStates:   map[*subscription]pingState{},
	}

	s.inheritedProperties = broker.Inherit(s.TransportProperties(""))
	if s.cfg.Consume.NoRequeueOnNack && !s.cfg.hasDeadLetterExchange() {
		s.inheritedProperties = broker.WithoutExchange(s.inheritedProperties)
	}

	return s, nil
}

// inheritedProperties holds the subscriber's transport properties. The router reads them through an application's
// wrapper that embeds the subscriber, to tell the properties that the wrapper states from those that it only inherits.
// It is an alias, so that the field that Subscriber embeds is not exported.
type inheritedProperties = broker.Inherited

var _ message.SubscribeInitializer = (*Subscriber)(nil)

// Subscribe declares the topology for topic, and consumes its queue until ctx is canceled or the
// subscriber is closed. Subscriptions to the same queue compete for its messages.
//
// Subscribe returns an error if the first attempt to declare or consume fails. Later failures are
// retried indefinitely.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return s.subscribe(ctx, topic, s.cfg.InFlight)
}

// subscribe implements Subscribe for the given in-flight limit. It logs the warnings about the setup, starts the first
// AMQP consumer, and hands the subscription over to a goroutine. Close waits for that goroutine through s.operations.
func (s *Subscriber) subscribe(ctx context.Context, topic string, inFlight int) (<-chan *message.Message, error) {
	if !s.registerOperation() {
		return nil, fmt.Errorf("%w; a router closes its subscribers at shutdown, so create a new subscriber for each router", ErrClosed)
	}

	q := s.newSubscription(ctx, topic, inFlight)

	// The cleanup is deferred, because a function in the configuration may panic.
	handedOver := false
	defer func() {
		if !handedOver {
			q.cancel()

			// newSubscription has told the router to delay its handlers until the queue has been searched for messages
			// near the delivery limit. That search will not happen, so end the delay.
			q.endScan()

			q.closeDedicatedConnection()
			s.operations.Done()
		}
	}()

	q.queue = s.cfg.Queue.GenerateName(topic) // called once, because it may return a new name each time
	if q.queue == "" {
		return nil, fmt.Errorf("rabbitmq: subscribe to topic %q: Queue.GenerateName returned an empty string; return a queue name", topic)
	}

	// The policy is the router's rule for warnings about the setup, and is nil without a router. It records the
	// warnings that are logged through q.riskLogger.
	policy := broker.PolicyIn(ctx)
	q.riskLogger = policy.Attach(s.logger)
	q.warnOfSettings(broker.HasInbox(ctx))
	broker.ReportQueue(ctx, s.cfg.identify(q.queue))

	// A rejected warning is about to fail the router's startup. Do not consume in that case: the broker
	// would send messages that no handler receives, and their return would count toward the queue's delivery limit.
	if policy.WillFailStartup() {
		handedOver = true
		go q.idleUntilEnd()
		return q.out, nil
	}

	first, err := q.startFirstConsumer()
	if err != nil {
		return nil, fmt.Errorf("rabbitmq: subscribe to topic %q, queue %q: %w", topic, q.queue, err)
	}

	handedOver = true
	if first != nil {
		q.reportConsuming(first)
	} else { // an undecodable message has closed the connection
		q.reportInterrupted(ErrConnection)
	}

	go func() {
		defer s.operations.Done()
		defer close(q.out)
		defer q.removePingState()
		defer q.cancel()
		defer q.closeDedicatedConnection()

		q.run(first)
	}()

	return q.out, nil
}

// initializeTimeout limits the wait for a connection in SubscribeInitialize, which takes no context.
const initializeTimeout = 30 * time.Second

// SubscribeInitialize declares the topology for topic, so that its queue receives messages before
// the first subscription.
//
// It does not consume messages. Declaring early is also safer: a single RabbitMQ 4.2.5 node that is
// killed a second after declaring a quorum queue can fail to recover that queue.
func (s *Subscriber) SubscribeInitialize(topic string) error {
	if !s.registerOperation() {
		return ErrClosed
	}
	defer s.operations.Done()

	ctx, cancel := context.WithTimeout(context.Background(), initializeTimeout)
	defer cancel()

	if err := s.declareTopology(ctx, s.connection, topic, s.cfg.Queue.GenerateName(topic)); err != nil {
		return fmt.Errorf("rabbitmq: declare topic %q: %w", topic, err)
	}

	return nil
}

// registerOperation registers an operation that Close must wait for. It returns false if the subscriber is
// closed.
func (s *Subscriber) registerOperation() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return false
	}
	s.operations.Add(1)
	return true
}

// Close ends all subscriptions as if their contexts were canceled, waits for them and closes the
// connection. It is safe to call at any time and more than once.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.closing)
	}
	connections := append([]*connection{s.connection}, s.dedicatedConnections...)
	s.mu.Unlock()

	// The subscriptions still need their connections for the last acks. The timeout keeps an
	// unresponsive broker from blocking them.
	for _, c := range connections {
		c.stopDialing()
		stopTimeout := c.startCloseTimeout(s.cfg.CloseTimeout)
		defer stopTimeout()
	}

	s.operations.Wait()

	for _, c := range connections {
		c.close()
	}

	return nil
}

// Redelivered reports whether the broker has delivered the message before. The router looks up such
// a message in the inbox before it begins a transaction.
func (*Subscriber) Redelivered(msg *message.Message) bool { return Redelivered(msg) }

// GiveBack nacks and requeues a message that has not failed, even if Consume.NoRequeueOnNack is
// set. The router calls it for messages that it cannot handle yet, for example during shutdown.
//
// The message is requeued after a delay, or when the subscription ends. The delay is 1 second and
// doubles with each redelivery by a quorum queue, up to 5 minutes.
//
// With an InFlight of 1, the delay also holds up later messages. Before RabbitMQ 4.3, these
// requeues count as deliveries, and reach a limit of 20 after about an hour.
func (*Subscriber) GiveBack(msg *message.Message) {
	// The subscription reads this flag when it receives the nack. A message from another subscriber can lack the flag.
	if requeue := delivery.BrokerInfoIn(msg.Context()).RequeueRequested; requeue != nil {
		requeue.Store(true)
	}
	msg.Nack()
}

// WithInFlight returns a subscriber that shares the connection of s and has an in-flight limit of n. Closing either
// subscriber closes both.
//
// Any subscriber can have this method. router.Parallel then calls it instead of subscribing n times.
func (s *Subscriber) WithInFlight(n int) message.Subscriber {
	return &window{Subscriber: s, inFlight: n}
}

// WithBatches returns a subscriber that shares the connection of s and has an in-flight limit of twice maxMessages, so
// that one batch can fill while another is handled. If the configuration sets the limit explicitly, WithBatches returns
// s. Closing either subscriber closes both.
//
// Any subscriber can have this method. The router calls it for batch handlers and shared transactions.
func (s *Subscriber) WithBatches(maxMessages int) message.Subscriber {
	if s.hasExplicitLimit {
		return s
	}
	return s.WithInFlight(2 * maxMessages)
}

// InFlight returns the maximum number of messages that a subscription delivers concurrently. The router warns if they
// are too few to fill a batch.
func (s *Subscriber) InFlight() int { return s.cfg.InFlight }

// InOrder reports whether messages are delivered in order, which is the case if InFlight is 1. A nacked message is
// then redelivered before the next message.
func (s *Subscriber) InOrder() bool { return s.cfg.InFlight == 1 }

// DeadLetters reports whether the broker is configured to dead-letter a message before it has failed the given number
// of attempts. That is the case if Consume.NoRequeueOnNack is set, or if Queue.Arguments has a dead-letter exchange
// and an x-delivery-limit below attempts.
func (s *Subscriber) DeadLetters(attempts int) bool {
	if s.cfg.Consume.NoRequeueOnNack {
		return true
	}

	// A negative x-delivery-limit means no limit.
	limit, configured := integerArgument(s.cfg.Queue.Arguments["x-delivery-limit"])
	limited := configured && limit >= 0
	return limited && s.cfg.hasDeadLetterExchange() && limit < int64(attempts)
}

// String returns the subscriber's name for Watermill's logs and metrics.
func (*Subscriber) String() string { return "rabbitmq.Subscriber" }

// subscriberWriteTimeout limits each write and each driver call on a subscriber's connection.
const subscriberWriteTimeout = 30 * time.Second

// newSubscriberConnection returns a connection that is opened on first use.
func newSubscriberConnection(cfg SubscriberConfig, logger watermill.LoggerAdapter) *connection {
	connConfig := cfg.Connection
	connConfig.Reconnect = nil // each subscription applies this backoff itself, between its attempts to consume
	return newConnection(connConfig, cfg.Credentials, subscriberWriteTimeout, logger)
}
