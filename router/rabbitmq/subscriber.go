package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// Subscriber consumes queues. It connects when it is first used, and declares and consumes again by
// itself when the connection, the channel or the queue was lost. A subscription has up to InFlight
// messages in flight, and settles them in any order. It is safe for concurrent use.
type Subscriber struct {
	cfg        SubscriberConfig
	sized      bool // cfg said how many messages are in flight
	logger     watermill.LoggerAdapter
	connection *connection

	mu            sync.Mutex
	closed        bool
	closing       chan struct{}
	subscriptions sync.WaitGroup
	isolated      []*connection // of subscriptions that have one of their own
}

// NewSubscriber makes a subscriber. It opens nothing; every fault of the configuration is reported at
// once. A nil logger logs nothing.
func NewSubscriber(cfg SubscriberConfig, logger watermill.LoggerAdapter) (*Subscriber, error) {
	sized := cfg.InFlight != 0 || cfg.Consume.Qos.PrefetchCount > 1
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if logger == nil {
		logger = watermill.NopLogger{}
	}
	return &Subscriber{cfg: cfg, sized: sized, logger: logger, connection: newSubscriberConnection(cfg, logger), closing: make(chan struct{})}, nil
}

var _ message.SubscribeInitializer = (*Subscriber)(nil)

// Subscribe declares what the topology says for the topic, and consumes its queue until ctx ends or
// the subscriber is closed. What cannot be declared or consumed at the start is an error; later it is
// tried again until it works. Two subscriptions of one topic share its messages.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return s.subscribe(ctx, topic, s.cfg.InFlight)
}

func (s *Subscriber) subscribe(ctx context.Context, topic string, inFlight int) (<-chan *message.Message, error) {
	if !s.enter() {
		return nil, fmt.Errorf("%w; a router closes its subscribers when it ends: make a new one for the next", ErrClosed)
	}
	q := &subscription{subscriber: s, connection: s.connection, topic: topic, places: make(chan struct{}, inFlight), out: make(chan *message.Message), keepsUnreadable: transport.OfferDecoder(ctx, s.reread)}
	q.ctx, q.cancel = context.WithCancel(ctx)
	running := false
	defer func() { // also when a function of the configuration panics
		if !running {
			q.cancel()
			q.rejoin()
			s.subscriptions.Done()
		}
	}()
	q.queue = s.cfg.Queue.GenerateName(topic) // once: it may give another name each time
	if q.queue == "" {
		return nil, fmt.Errorf("rabbitmq: subscribe to topic %q: Queue.GenerateName gives it no queue; return a name", topic)
	}
	before := q.connection.lostOverMessages()
	first, err := q.consume(q.ctx)
	if err != nil && q.connection.lostOverMessages() > before {
		q.isolate(err)
		if first, err = q.consume(q.ctx); err != nil && q.connection.lostOverMessages() > 0 {
			err = nil // the message is in this queue, and run goes on with it
		}
	}
	if err != nil {
		return nil, fmt.Errorf("rabbitmq: subscribe to topic %q, queue %q: %w", topic, q.queue, err)
	}
	running = true
	if _, named := s.cfg.Queue.Arguments["x-dead-letter-exchange"]; s.cfg.Consume.NoRequeueOnNack && !named {
		s.logger.Info("WARNING: Consume.NoRequeueOnNack is set and Queue.Arguments name no x-dead-letter-exchange: unless a policy gives the queue one, a message is lost when its handler fails once", q.fields())
	}
	queue := queueOf(s.cfg.Connection.AmqpURI, q.queue)
	if queue.subscribed(1) > 1 {
		s.logger.Info("WARNING: subscriptions share this queue, and each message goes to one of them. Give each handler a queue of its own", q.fields())
	}
	go func() {
		defer s.subscriptions.Done()
		defer close(q.out)
		defer queue.subscribed(-1)
		defer q.cancel()
		defer q.rejoin()
		q.run(first)
	}()
	return q.out, nil
}

// SubscribeInitialize declares what the topology says for the topic, so that its queue takes messages
// before anybody consumes them.
func (s *Subscriber) SubscribeInitialize(topic string) error {
	if !s.enter() {
		return ErrClosed
	}
	defer s.subscriptions.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := s.declare(ctx, s.connection, topic, s.cfg.Queue.GenerateName(topic)); err != nil {
		return fmt.Errorf("rabbitmq: declare topic %q: %w", topic, err)
	}
	return nil
}

// declare builds the topology on a channel of its own: a refusal closes it.
func (s *Subscriber) declare(ctx context.Context, c *connection, topic, queue string) error {
	exchange := s.cfg.Exchange.GenerateName(topic)
	if _, binds := s.cfg.TopologyBuilder.(*wmamqp.DefaultTopologyBuilder); binds && exchange != "" && s.cfg.QueueBind.GenerateRoutingKey == nil {
		return errors.New("QueueBind.GenerateRoutingKey is nil; say by which routing key the queue is bound to its exchange, \"\" for a fan-out")
	}
	channel, err := c.channel(ctx)
	if err != nil {
		return err
	}
	defer c.bound()()
	err = s.buildTopology(channel, topic, queue, exchange)
	if closed := channel.Close(); err == nil && !errors.Is(closed, amqp.ErrClosed) {
		err = closed
	}
	return err
}

// enter counts a use in, unless the subscriber is closed.
func (s *Subscriber) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.subscriptions.Add(1)
	return true
}

// Close ends the subscriptions, as the end of their contexts does, waits for them and closes the
// connection. It may be called at any time and more than once.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.closing)
	}
	connections := append([]*connection{s.connection}, s.isolated...)
	s.mu.Unlock()
	for _, c := range connections {
		c.stopDialing()
		defer c.closeWithin(s.cfg.CloseTimeout)()
	}
	s.subscriptions.Wait()
	for _, c := range connections {
		c.close()
	}
	return nil
}

// Redelivered reports whether the broker has delivered the message before. The router looks such a
// message up before it begins a transaction.
func (*Subscriber) Redelivered(msg *message.Message) bool { return Redelivered(msg) }

// GiveBack nacks a message that was not handled through no fault of its own, because the router closes,
// say. It goes back into its queue, also with Consume.NoRequeueOnNack. The router uses it.
func (*Subscriber) GiveBack(msg *message.Message) {
	if givenBack, ok := msg.Context().Value(givenBackKey{}).(*atomic.Bool); ok {
		givenBack.Store(true)
	}
	msg.Nack()
}

// WithInFlight is a subscriber on the same connection with another window, for router.Parallel. Close
// of either closes both.
func (s *Subscriber) WithInFlight(n int) message.Subscriber { return &window{s, n} }

// WithBatches is a subscriber on the same connection with two batches in flight, so that one can fill
// while the other is handled; it is s itself where the configuration says how many messages are. The
// router uses it for batch handlers. Close of either closes both.
func (s *Subscriber) WithBatches(maxMessages int) message.Subscriber {
	if s.sized {
		return s
	}
	return s.WithInFlight(2 * maxMessages)
}

// InFlight is how many messages of a subscription are handled at a time.
func (s *Subscriber) InFlight() int { return s.cfg.InFlight }

// InOrder reports whether one message is handled after the other, as InFlight 1 says: a failed one keeps its place then.
func (s *Subscriber) InOrder() bool { return s.cfg.InFlight == 1 }

// DeadLetters reports whether the broker takes a message to a dead-letter exchange before it has failed so many times: at the first one
// with Consume.NoRequeueOnNack, or at the delivery limit in Queue.Arguments.
func (s *Subscriber) DeadLetters(attempts int) bool {
	limit, limited := integer(s.cfg.Queue.Arguments["x-delivery-limit"])
	_, named := s.cfg.Queue.Arguments["x-dead-letter-exchange"]
	return s.cfg.Consume.NoRequeueOnNack || limited && named && limit < int64(attempts)
}

// integer reads a number of a queue's arguments, of whatever size.
func integer(argument any) (n int64, ok bool) {
	v := reflect.ValueOf(argument)
	switch {
	case v.CanInt():
		return v.Int(), true
	case v.CanUint():
		return int64(min(v.Uint(), math.MaxInt64)), true
	}
	return 0, false
}

// String names the subscriber in Watermill's logs and metrics.
func (*Subscriber) String() string { return "rabbitmq.Subscriber" }

// subscription is one consumer of one queue, over any number of channels.
type subscription struct {
	subscriber   *Subscriber
	connection   *connection // the subscriber's, or one of its own: see isolate
	topic, queue string
	places       chan struct{} // one for each message that may be handled at a time
	out          chan *message.Message
	ctx          context.Context // that of the messages; ends with the subscription
	cancel       context.CancelFunc

	narrow          int  // so many messages are to come one at a time: see isolate
	keepsUnreadable bool // a router takes messages as well that the marshaler cannot read
}

// run consumes from channel after channel until the subscription ends.
func (q *subscription) run(c *consumer) {
	s, pauses := q.subscriber, pausesOf(*q.subscriber.cfg.Connection.Reconnect)
	if c == nil {
		c = q.again(pauses)
	}
	for c != nil {
		began := time.Now()
		why := c.run()
		if why == nil {
			return
		}
		if time.Since(began) > time.Minute {
			pauses.Reset()
		}
		if undecodable(why) {
			q.isolate(why)
		} else {
			if q.narrow == 0 && q.connection.lost() { // the message is gone, or was never in this queue
				q.rejoin()
			}
			s.logger.Error("Consuming from RabbitMQ has stopped; it goes on by itself", why, q.fields())
		}
		c = q.again(pauses)
	}
}

// again consumes from a new channel, as soon as that can be had, and returns nil when the subscription ends first.
func (q *subscription) again(pauses *backoff.ExponentialBackOff) *consumer {
	for q.pause(pauses.NextBackOff()) {
		c, err := q.consume(q.ctx)
		if err == nil {
			q.subscriber.logger.Info("Consuming from RabbitMQ again", q.fields())
			return c
		}
		if q.ctx.Err() == nil {
			q.subscriber.logger.Error("RabbitMQ's queue cannot be consumed; it is tried again", err, q.fields())
		}
	}
	return nil
}

func pausesOf(r wmamqp.ReconnectConfig) *backoff.ExponentialBackOff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval, b.Multiplier, b.RandomizationFactor = r.BackoffInitialInterval, r.BackoffMaxInterval, r.BackoffMultiplier, r.BackoffRandomizationFactor
	b.Reset()
	return b
}

// pause reports false when the subscription ends meanwhile.
func (q *subscription) pause(d time.Duration) bool {
	return timeutil.Sleep(q.ctx, d, q.subscriber.closing)
}

func (q *subscription) fields() watermill.LogFields {
	return watermill.LogFields{"topic": q.topic, "queue": inbox.Clean(q.queue, inbox.MaxID)}
}
