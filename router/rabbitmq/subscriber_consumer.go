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

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
)

// This file receives messages from the broker and delivers them to the handler. A message is settled
// when it is acked or nacked; subscriber_settle.go reports that to the broker.
//
// A tag is the number that the broker gives each delivery on a channel. The prefetch count is how many unacked
// messages the broker sends ahead, and a slot is one place in the subscription's limit of concurrent handlers.
//
// Three features change the plain path:
//
//   - Ordering by key: a message waits for the previous message with its key (subscriber_keys.go).
//   - Rescues: the router stores a message in the inbox, without handling it, if the broker is about
//     to drop it at the queue's delivery limit (subscriber_limit.go).
//   - Suspension: consuming stops while an operator has paused the handler (subscriber_suspend.go).

// maxPrefetch is the highest prefetch count that AMQP allows.
const maxPrefetch = 65535

// cancellationGrace is how long [consumer.stop] waits beyond CloseTimeout before it reports unacked
// messages. It covers handlers that return as soon as their contexts are canceled.
const cancellationGrace = 50 * time.Millisecond

// errCancelled is returned when the broker cancels a consumer.
var errCancelled = errors.New("rabbitmq: the broker canceled the consumer, usually because its queue was deleted or has moved, or because a message exceeded the consumer timeout")

// consumer is an AMQP consumer on one channel. It runs until the channel closes or the subscription
// ends.
type consumer struct {
	*subscription

	channel     *amqp.Channel
	consumerTag string               // the consumer's name at the broker
	deliveries  <-chan amqp.Delivery // closed by the driver when the consumer or the channel ends
	closeReason chan *amqp.Error     // receives the error that has closed the channel

	acks            *ackBatcher
	unsettled       sync.WaitGroup // delivered messages that are not yet acked or nacked
	undeliveredTags []uint64       // received, but not delivered when the subscription ended

	canceledAtStop chan struct{} // closed when stop has canceled the consumer, or has skipped that step
	channelGone    chan struct{} // closed when the channel is lost or about to be closed

	// halted is canceled when the messages that wait for their ordering key must no longer start.
	halted context.Context
	halt   context.CancelFunc

	suspended       atomic.Bool // the consumer is canceled, or not yet started, because it must wait
	closedToSuspend atomic.Bool // the channel was closed on purpose, because of a pause

	consumerTimeout time.Duration // how long a message may stay unacked, or 0 to leave that to the broker
	timedOut        atomic.Bool   // the channel was closed because of consumerTimeout

	readyMessages   int  // the length of the queue at startup, which limits the search for rescues
	loggedNearLimit bool // a message near the delivery limit has been logged

	rescuesWaiting sync.WaitGroup // rescues that wait for an in-flight slot; later messages go after them

	// rescueUpTo is the highest tag that needs a rescue, if the subscription orders by key. Earlier
	// messages are rescued too, because that message may wait for them.
	rescueUpTo atomic.Uint64
}

// consume declares the topology and starts a consumer.
//
// During a pause, or while the broker may still hold messages for the consumer of a lost connection, the result has
// a channel but does not receive yet. Its run method starts receiving when the wait is over.
func (q *subscription) consume(ctx context.Context) (*consumer, error) {
	if err := q.subscriber.declare(ctx, q.connection, q.topic, q.queue); err != nil {
		return nil, err
	}

	q.warnOfCompetingConsumers(ctx)

	channel, err := q.connection.openChannel(ctx)
	if err != nil {
		return nil, err
	}

	c := &consumer{
		subscription:    q,
		channel:         channel,
		consumerTimeout: q.enforcedTimeout(),
		canceledAtStop:  make(chan struct{}),
		channelGone:     make(chan struct{}),
	}
	c.closeReason = channel.NotifyClose(make(chan *amqp.Error, 1))

	// Count before consuming starts, because the broker's count omits the messages that it has already sent to a
	// consumer. The count tells the startup scan how many deliveries to expect.
	c.readyMessages, err = c.countReady()
	if err != nil {
		_ = channel.Close()
		return nil, err
	}

	if err := c.startUnlessSuspended(); err != nil {
		_ = channel.Close()
		return nil, err
	}

	c.acks = newAckBatcher(channel, cap(q.slots))
	c.halted, c.halt = context.WithCancel(q.ctx)
	return c, nil
}

// prefetch returns the channel's prefetch count. It is twice the in-flight limit, so that handlers
// are not idle while acks travel to the broker. With a limit of 1 it is 1, because a prefetched
// message would overtake a requeued message. It is higher with ordering keys, because the messages
// that wait for their key are unacked too.
func (q *subscription) prefetch() int {
	if q.inOrder() {
		return 1
	}
	if q.ordersByKey() {
		return min(keyedPrefetch*cap(q.slots), maxPrefetch)
	}
	return min(2*cap(q.slots), maxPrefetch)
}

// start sets the prefetch count and registers the consumer at the broker, which then sends messages
// to c.deliveries.
func (c *consumer) start() (err error) {
	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	cfg := c.subscriber.cfg.Consume

	// Fetch one message at a time if the queue holds a message that the driver cannot decode. Each
	// attempt to receive it ends the connection, which counts as a delivery of every prefetched message.
	prefetch := c.prefetch()
	if c.singleFetchesLeft > 0 {
		prefetch = 1
	}

	if err := c.channel.Qos(prefetch, cfg.Qos.PrefetchSize, cfg.Qos.Global); err != nil {
		return fmt.Errorf("set the prefetch count: %w", err)
	}

	c.consumerTag = cfg.Consumer
	if c.consumerTag == "" {
		c.consumerTag = "watermill-inbox-" + watermill.NewShortUUID() // needed to cancel the consumer
	}

	const autoAck = false
	c.deliveries, err = c.channel.Consume(
		c.queue, c.consumerTag, autoAck, cfg.Exclusive, cfg.NoLocal, cfg.NoWait, c.consumeArguments(),
	)
	return err
}

// run delivers messages until the consumer is lost, the channel must be replaced or the subscription ends. It then
// closes the channel, and the broker redelivers all unacked messages. run returns nil if the subscription has ended,
// and otherwise the error of passDeliveries.
func (c *consumer) run() error {
	awaitWatcher := c.watchTimeout()
	why := c.passDeliveries()

	// After c.halt, the messages that wait for their ordering key no longer start, and are left for the broker to
	// redeliver. The broker could drop those near its delivery limit instead, so let the router store them first.
	if why != nil && c.ordersByKey() {
		c.awaitRescued()
	}
	c.halt()

	// If the subscription is ending or the channel is being replaced on purpose, the channel can still carry acks. Give
	// the running handlers up to CloseTimeout to finish.
	if why == nil {
		c.stop()
	} else if errors.Is(why, errSuspended) {
		c.finishRunning()
	}

	// Closing channelGone ends the timeout watcher, and makes each delivered message leave c.unsettled even if its
	// handler is still running. The queued acks are then sent before the channel closes.
	close(c.channelGone)
	awaitWatcher()
	c.unsettled.Wait()
	c.acks.close()

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	err := c.channel.Close()

	// A failed Close is logged only at the end of the subscription. Otherwise the caller handles why, which is the
	// error that has stopped the consumer.
	closeFailed := err != nil && !errors.Is(err, amqp.ErrClosed)
	if closeFailed && why == nil {
		logChannelCloseFailed.Log(c.subscriber.logger, err, c.logFields())
	}

	return why
}

// passDeliveries passes the broker's deliveries to the Go channel that Subscribe returned. It returns
// nil when the subscription ends, and errSuspended if the AMQP channel must close because of a pause.
// It returns another error if the broker cancels the consumer or the AMQP channel is lost.
func (c *consumer) passDeliveries() error {
	// A subscription's first consumer begins with a scan: it reads the head of the queue, and has the messages near
	// the delivery limit stored before any handler runs. The other messages that it has read are delivered next.
	if !c.scanned {
		others := c.scan()
		if !c.passAll(others) {
			return nil
		}
	}

	// A pause sends no signal, so the loop must also check for one while no messages arrive.
	pauseCheck := time.NewTicker(pauses.Tick)
	defer pauseCheck.Stop()

	for {
		// During a pause, suspend cancels an unordered consumer. It returns false only if the subscription has ended.
		if !c.suspend() {
			return nil
		}

		// A paused consumer that may not be canceled closes its channel instead.
		deliveries := c.deliveries
		if c.mustCloseToSuspend() && !c.channel.IsClosed() {
			// Close the channel once every message is settled. A subscription that orders by key cannot wait for that,
			// because its waiting messages return to the broker only when the channel closes. run gives its running
			// handlers time to finish instead.
			if c.ordersByKey() || c.acks.allSettled() {
				// Forget that this was the queue's only consumer. After the pause, another replica may resume first.
				// mayHaveFormerConsumer would mistake that replica for this subscription's lost consumer, and would
				// wait for it to disappear.
				c.formerConsumer = formerConsumerCheck{}
				return errSuspended
			}

			// Closing now would make the broker repeat the messages in flight. Receive no further
			// messages until those have finished.
			deliveries = nil
		}

		select {
		case <-pauseCheck.C:

		case d, open := <-deliveries:
			// The deliveries of a suspended consumer have ended on purpose. resume blocks until the consumer may
			// receive again, and then replaces c.deliveries.
			if !open && c.suspended.Load() {
				resumed, err := c.resume()
				if err != nil {
					return err
				}
				if !resumed {
					return nil
				}
				continue
			}
			if !open {
				return c.whyDeliveriesEnded()
			}

			if !c.pass(d) {
				return nil
			}
			if err := c.countSingleFetch(); err != nil {
				return err
			}

		case <-c.ctx.Done():
			return nil
		case <-c.subscriber.closing:
			return nil
		}
	}
}

// countSingleFetch decrements c.singleFetchesLeft, and restores the normal prefetch count when that reaches 0. The
// counter is positive only after a message that the driver could not decode; see [subscription.isolate]. Messages are
// then fetched one at a time, so that the next lost connection counts as a delivery of as few as possible.
func (c *consumer) countSingleFetch() error {
	if c.singleFetchesLeft == 0 {
		return nil
	}

	c.singleFetchesLeft--
	if c.singleFetchesLeft > 0 || c.inOrder() { // an ordered subscription always prefetches 1
		return nil
	}

	return c.restorePrefetch()
}

// passAll calls pass for each delivery. It returns false if the subscription ends first, and then adds the
// remaining deliveries to c.undeliveredTags, so that stop can requeue them.
func (c *consumer) passAll(deliveries []amqp.Delivery) bool {
	for i, d := range deliveries {
		if !c.pass(d) {
			for _, rest := range deliveries[i+1:] {
				c.undeliveredTags = append(c.undeliveredTags, rest.DeliveryTag)
			}
			return false
		}
	}

	return true
}

// restorePrefetch restores the normal prefetch count, which was lowered to 1 after an undecodable message. The broker
// applies a new prefetch count only to new consumers, so restorePrefetch cancels the consumer, requeues its prefetched
// messages and starts it again.
//
// If the consumer may not be canceled, restorePrefetch returns errSuspended. No pause is involved: that error makes the
// subscription replace the channel without a backoff.
func (c *consumer) restorePrefetch() error {
	if !c.mayCancel() {
		return errSuspended
	}

	for _, tag := range c.cancelAndCollectTags() {
		c.acks.requeue(tag)
	}

	err := c.start()
	if err != nil && c.channel.IsClosed() {
		return whyClosed(c.closeReason)
	}

	return err
}

// whyDeliveriesEnded returns the reason why the deliveries channel was closed.
//
// The consumer's own reasons come first, because the driver reports no cause for a channel that was closed on
// purpose. If the AMQP channel is still open, the broker has canceled the consumer.
func (c *consumer) whyDeliveriesEnded() error {
	if c.closedToSuspend.Load() {
		return errSuspended
	}
	if c.timedOut.Load() {
		return errConsumerTimeout
	}
	if !c.channel.IsClosed() {
		return errCancelled
	}

	return whyClosed(c.closeReason)
}

// pass unmarshals a delivery and sends it to the handler once the in-flight limit allows. It
// returns false if the subscription ends first.
//
// It does not wait for the handler: a goroutine reports the ack or nack to the broker. If the subscription orders
// by key, pass only queues the message behind its key. A message that cannot be unmarshaled is delivered with that
// error, so that the router can store it, or is rejected if the router does not accept such messages.
func (c *consumer) pass(d amqp.Delivery) bool {
	var unreadable *delivery.Unreadable
	msg, err := c.subscriber.cfg.Marshaler.Unmarshal(d)
	if err != nil {
		if !c.keepsUnreadable {
			c.rejectUnreadable(d, err)
			return true
		}

		// The router dead-letters the message. It needs the original delivery for a replay.
		msg, _ = Marshaler{}.Unmarshal(d) // never fails
		unreadable = &delivery.Unreadable{Err: err, Original: encodeOriginal(d)}
	}

	if c.ordersByKey() {
		c.enqueue(d, msg, unreadable)
		return true
	}

	ctx, cancel := context.WithCancel(c.ctx)
	p := &unkeyedDelivery{msg: msg, tag: d.DeliveryTag, headers: d.Headers, cancel: cancel}
	rescue := c.needsRescue(d)
	transport.MarkRedelivered(msg, d.Redelivered)
	msg.SetContext(p.attach(ctx, delivery.Receipt{Unreadable: unreadable, Rescue: rescue}))

	// Track the tag before the message is sent, so that the combined ack of later messages cannot cover it.
	c.acks.track(p.tag)

	if rescue {
		c.sendRescue(p)
		return true
	}

	// Rescues get the free slots first, because the broker may soon drop their messages.
	c.rescuesWaiting.Wait()
	if !c.sendToHandler(msg) {
		p.cancel()
		c.undeliveredTags = append(c.undeliveredTags, p.tag)
		return false
	}

	c.unsettled.Add(1)
	go c.await(p)
	return true
}

// sendRescue delivers a message that the router must store, and awaits its ack, in the background.
// Blocking would leave later rescues in the driver's buffer, which is discarded if the channel is lost.
func (c *consumer) sendRescue(p *unkeyedDelivery) {
	c.trackRescue(p.msg)
	c.unsettled.Add(1)
	c.rescuesWaiting.Add(1)

	go func() {
		sent := c.sendToHandler(p.msg)
		c.rescuesWaiting.Done()

		if sent {
			c.await(p)
			return
		}

		// The subscription has ended first. Requeue the message once that cannot bring it back to
		// this consumer.
		defer c.unsettled.Done()

		// With a delay of 0, delayRequeue waits only until stop has canceled the consumer or the channel is gone.
		c.delayRequeue(0)
		if !c.requeuesByClosing() {
			c.acks.requeue(p.tag)
		}
	}()
}

// sendToHandler takes an in-flight slot, and then sends msg to the handler. await frees the slot.
// It returns false, without a slot, if the subscription ends first.
func (c *consumer) sendToHandler(msg *message.Message) bool {
	select {
	case c.slots <- struct{}{}:
	case <-c.ctx.Done():
		return false
	case <-c.subscriber.closing:
		return false
	}

	// Check first: select picks randomly among ready cases, and could deliver a message whose
	// context is canceled.
	if c.ctx.Err() == nil {
		select {
		case c.out <- msg:
			return true
		case <-c.ctx.Done():
		case <-c.subscriber.closing:
		}
	}

	<-c.slots
	return false
}

// stop winds the consumer down when the subscription ends. If cancelsAtStop allows it, stop cancels the consumer and
// requeues the messages that it has not delivered. It then cancels the handlers' contexts, and waits up to CloseTimeout
// for the delivered messages to be acked or nacked.
func (c *consumer) stop() {
	closeTimeout := time.After(c.subscriber.cfg.CloseTimeout)

	// Cancel the consumer before requeuing its prefetched messages. Otherwise the broker would immediately redeliver
	// them to this consumer, which can count toward the queue's delivery limit.
	//
	// A consumer that keeps an order or may not be canceled skips the cancel and the requeues, and run's close of the
	// channel does both atomically. On a queue with a single active consumer, canceling first would let the standby
	// consumer receive the next message before the current one is requeued.
	if c.cancelsAtStop() {
		prefetched := c.cancelAndCollectTags()
		for _, tag := range append(c.undeliveredTags, prefetched...) {
			c.acks.requeue(tag)
		}
	}

	// Let the nacks that wait in delayRequeue proceed.
	close(c.canceledAtStop)
	c.cancel() // Close must also cancel the handlers' contexts

	settled := c.notifySettled()
	select {
	case <-settled:
		return
	case <-closeTimeout:
	}

	select {
	case <-settled: // no handler was running, or it returned on cancellation
	case <-time.After(cancellationGrace):
		logEndedWithUnacked.Log(c.subscriber.logger, c.logFields())
	}
}

// notifySettled returns a Go channel that is closed when every delivered message is acked or nacked.
// Its goroutine does not leak: the wait ends when the handlers return, or when run gives up on them.
func (c *consumer) notifySettled() <-chan struct{} {
	settled := make(chan struct{})
	go func() {
		c.unsettled.Wait()
		close(settled)
	}()
	return settled
}

// cancelsAtStop reports whether [consumer.stop] cancels the consumer and requeues its messages individually.
// Otherwise stop leaves both to the channel's close, which keeps the order of the messages.
func (c *consumer) cancelsAtStop() bool {
	return !c.inOrder() && c.mayCancel()
}

// cancelAndCollectTags cancels the consumer at the broker and returns the tags of the prefetched messages.
func (c *consumer) cancelAndCollectTags() (tags []uint64) {
	for _, d := range c.cancelConsumer() {
		tags = append(tags, d.DeliveryTag)
	}
	return tags
}

// cancelConsumer cancels the consumer at the broker and returns the prefetched messages.
func (c *consumer) cancelConsumer() (prefetched []amqp.Delivery) {
	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	// Cancel can block until the deliveries are drained, so it runs beside the loop below. Its error is ignored,
	// because the driver also closes c.deliveries if the channel is lost.
	cancelled := make(chan struct{})
	go func() {
		defer close(cancelled)

		const noWait = false
		_ = c.channel.Cancel(c.consumerTag, noWait)
	}()

	for d := range c.deliveries {
		prefetched = append(prefetched, d)
	}

	<-cancelled
	return prefetched
}
