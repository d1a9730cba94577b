package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// maxPrefetch is the greatest prefetch count that AMQP has.
const maxPrefetch = 65535

// errCancelled is why consuming stops when the broker ends a consumer: its queue was deleted, or has
// moved to another node.
var errCancelled = errors.New("rabbitmq: the broker cancelled the consumer; its queue was deleted or has moved")

// consumer consumes on one channel, until it is closed or the subscription ends.
type consumer struct {
	*subscription
	channel    *amqp.Channel
	tag        string
	deliveries <-chan amqp.Delivery
	closing    chan *amqp.Error
	acks       *acks
	handed     sync.WaitGroup // messages that were handed over and are not settled yet
	waiting    []uint64       // tags that were not handed over when the subscription ended
	cancelled  chan struct{}  // closed when the subscription has ended and the broker knows it
	gone       chan struct{}  // closed when the channel is: what was handed over comes again
}

// consume declares the topology and starts a consumer.
func (q *subscription) consume(ctx context.Context) (*consumer, error) {
	s := q.subscriber
	if err := s.declare(ctx, q.connection, q.topic, q.queue); err != nil {
		return nil, err
	}
	channel, err := q.connection.channel(ctx)
	if err != nil {
		return nil, err
	}
	c := &consumer{subscription: q, channel: channel, cancelled: make(chan struct{}), gone: make(chan struct{})}
	c.closing = channel.NotifyClose(make(chan *amqp.Error, 1))
	if err := c.start(); err != nil {
		_ = channel.Close()
		return nil, err
	}
	c.acks = newAcks(channel, cap(q.places))
	return c, nil
}

// prefetch is how many messages the broker sends ahead. As many again as are handled are on their way, so that no handler
// idles while acknowledgements travel. But the second of two that go one at a time would overtake the first when that is put
// back.
func (q *subscription) prefetch() int {
	if cap(q.places) == 1 {
		return 1
	}
	return min(2*cap(q.places), maxPrefetch)
}

func (c *consumer) start() (err error) {
	defer c.connection.bound()()
	cfg := c.subscriber.cfg
	prefetch := c.prefetch()
	if c.narrow > 0 {
		prefetch = 1
	}
	if err := c.channel.Qos(prefetch, cfg.Consume.Qos.PrefetchSize, cfg.Consume.Qos.Global); err != nil {
		return fmt.Errorf("prefetch count: %w", err)
	}
	if c.tag = cfg.Consume.Consumer; c.tag == "" {
		c.tag = "watermill-inbox-" + watermill.NewShortUUID() // needed to end it
	}
	c.deliveries, err = c.channel.Consume(c.queue, c.tag, false, cfg.Consume.Exclusive, cfg.Consume.NoLocal, cfg.Consume.NoWait, cfg.Consume.Arguments)
	return err
}

// run hands messages over until the channel or the subscription ends. In the first case it returns
// the reason, and what was handed over will be delivered again; in the second, nil.
func (c *consumer) run() error {
	why := c.handOver()
	if why == nil {
		c.stop()
	}
	close(c.gone)
	c.handed.Wait()
	c.acks.close()
	defer c.connection.bound()()
	if err := c.channel.Close(); err != nil && !errors.Is(err, amqp.ErrClosed) && why == nil {
		c.subscriber.logger.Error("RabbitMQ's channel was not closed in good order; what was not acknowledged is delivered again", err, c.fields())
	}
	return why
}

// handOver passes deliveries on. A consumer that was cancelled, or whose channel was closed, has a
// closed channel of deliveries; that is no message.
func (c *consumer) handOver() error {
	for {
		select {
		case d, open := <-c.deliveries:
			if !open {
				return c.reason()
			}
			if !c.pass(d) {
				return nil
			}
			if c.narrow > 0 {
				if c.narrow--; c.narrow == 0 {
					if err := c.widen(); err != nil {
						return err
					}
				}
			}
		case <-c.ctx.Done():
			return nil
		case <-c.subscriber.closing:
			return nil
		}
	}
}

// widen lets as many messages come as usual, which the broker allows only to a new consumer.
func (c *consumer) widen() error {
	for _, tag := range c.endConsuming() {
		c.acks.giveBack(tag)
	}
	err := c.start()
	if err != nil && c.channel.IsClosed() {
		return whyClosed(c.closing)
	}
	return err
}

// reason says why there will be no more deliveries.
func (c *consumer) reason() error {
	if !c.channel.IsClosed() {
		return errCancelled
	}
	return whyClosed(c.closing)
}

// pass hands one delivery over once there is a place for it, and reports false when the subscription
// has ended meanwhile.
func (c *consumer) pass(d amqp.Delivery) bool {
	s := c.subscriber
	msg, err := s.cfg.Marshaler.Unmarshal(d)
	if err != nil && !c.keepsUnreadable {
		c.refuse(d, err)
		return true
	}
	ctx, cancel := context.WithCancel(c.ctx)
	var unread *delivery.Unreadable
	if err != nil {
		msg, _ = Marshaler{}.Unmarshal(d) // which reads everything
		unread = &delivery.Unreadable{Err: err, Original: original(d)}
		ctx = delivery.WithUnreadable(ctx, unread)
	}
	transport.MarkRedelivered(msg, d.Redelivered)
	givenBack := new(atomic.Bool)
	msg.SetContext(context.WithValue(ctx, givenBackKey{}, givenBack))
	c.acks.handed(d.DeliveryTag)
	if !c.hand(msg) {
		cancel()
		c.waiting = append(c.waiting, d.DeliveryTag)
		return false
	}
	c.handed.Add(1)
	go func() {
		defer cancel()
		c.await(msg, d, givenBack, unread)
	}()
	return true
}

// hand waits for a place and for somebody to take the message.
func (c *consumer) hand(msg *message.Message) bool {
	select {
	case c.places <- struct{}{}:
	case <-c.ctx.Done():
		return false
	case <-c.subscriber.closing:
		return false
	}
	if c.ctx.Err() == nil { // select takes any way that is open, and nobody wants a message whose context has ended
		select {
		case c.out <- msg:
			return true
		case <-c.ctx.Done():
		case <-c.subscriber.closing:
		}
	}
	<-c.places
	return false
}

// stop ends the consumer, gives back what it has not handed over, and gives the rest time to be
// settled.
func (c *consumer) stop() {
	s := c.subscriber
	over := time.After(s.cfg.CloseTimeout)
	for _, tag := range append(c.waiting, c.endConsuming()...) { // before, the broker would have delivered them again at once, and counted that
		c.acks.giveBack(tag)
	}
	close(c.cancelled)
	c.cancel() // of Close: the handlers' contexts end as they do with the subscription's
	settled := make(chan struct{})
	go func() { c.handed.Wait(); close(settled) }()
	select {
	case <-settled:
		return
	case <-over:
	}
	select {
	case <-settled: // nothing was being handled, or it ends with its context
	case <-time.After(50 * time.Millisecond):
		s.logger.Info("WARNING: the subscription ends while messages are being handled; they are delivered again", c.fields())
		// The goroutine above ends when they do, or with run.
	}
}

// endConsuming ends the broker's consumer and gives the tags of the messages that were on their way.
func (c *consumer) endConsuming() (waiting []uint64) {
	defer c.connection.bound()()
	cancelled := make(chan struct{})
	go func() { // the driver waits for the deliveries to be taken
		defer close(cancelled)
		_ = c.channel.Cancel(c.tag, false)
	}()
	for d := range c.deliveries {
		waiting = append(waiting, d.DeliveryTag)
	}
	<-cancelled
	return waiting
}

// window is a subscriber with another number of messages in flight.
type window struct {
	*Subscriber
	n int
}

// Subscribe is as that of the subscriber.
func (w *window) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return w.subscribe(ctx, topic, w.n)
}

// InFlight is as that of the subscriber.
func (w *window) InFlight() int { return w.n }

// InOrder is as that of the subscriber.
func (w *window) InOrder() bool { return w.n == 1 }

// WithBatches is w: its number was asked for.
func (w *window) WithBatches(int) message.Subscriber { return w }
