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

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

// This file receives messages from the broker and delivers them to the handler. subscriber_settle.go reports the
// handler's ack or nack to the broker.
//
// The driver is the AMQP client library. A tag is the number that the broker gives each delivery on a channel. The
// prefetch count is how many unacked messages the broker sends ahead, and a slot is one place in the subscription's
// limit of concurrent handlers.
//
// Three features change the plain path:
//
//   - Ordering by key: a message waits for the previous message with its key (subscriber_keys.go).
//   - Rescues: the router stores a message in the inbox, without handling it, if the broker is about
//     to drop it at the queue's delivery limit (subscriber_limit.go).
//   - Pauses: consuming stops while an operator has paused the handler (subscriber_suspend.go).

// maxPrefetch is the highest prefetch count that AMQP allows.
const maxPrefetch = 65535

// cancellationGrace is how long [consumer.shutDown] waits beyond CloseTimeout before it reports unacked
// messages. It covers handlers that return as soon as their contexts are canceled.
const cancellationGrace = 50 * time.Millisecond

// errCanceledByBroker is returned when the broker cancels a consumer.
var errCanceledByBroker = errors.New("rabbitmq: the broker canceled the consumer, usually because its queue was deleted or has moved, or because a message exceeded the consumer timeout")

// consumer is an AMQP consumer on one channel. It runs until the channel closes or the subscription
// ends.
type consumer struct {
	*subscription

	channel     *amqp.Channel
	consumerTag string               // the consumer's name at the broker
	deliveries  <-chan amqp.Delivery // closed by the driver when the consumer or the channel ends
	closeReason chan *amqp.Error     // receives the error that has closed the channel

	acks             *ackBatcher
	activeDeliveries sync.WaitGroup // delivered messages that are not yet acked or nacked
	undeliveredTags  []uint64       // received, but not delivered when the subscription ended

	shutdownCancelDone chan struct{} // closed when shutDown has canceled the consumer, or has skipped that step
	channelUnusable    chan struct{} // closed when the channel is lost or about to be closed

	// keyQueuesCtx is canceled when the messages that wait for their ordering key must no longer start.
	keyQueuesCtx  context.Context
	stopKeyQueues context.CancelFunc

	waitsToConsume atomic.Bool // the consumer is canceled, or not yet started, because it must wait
	closedForPause atomic.Bool // the channel was closed on purpose, because of a pause

	consumerTimeout time.Duration // how long a message may stay unacked, or 0 to leave that to the broker
	timedOut        atomic.Bool   // the channel was closed because of consumerTimeout

	messagesToScan  int  // the length of the queue at startup, which limits the search for rescues
	loggedNearLimit bool // a message near the delivery limit has been logged

	rescuesAwaitingSlot sync.WaitGroup // rescues that wait for an in-flight slot; later messages go after them

	// rescueUpToTag is the highest tag that needs a rescue, if the subscription orders by key. Earlier
	// messages are rescued too, because that message may wait for them.
	rescueUpToTag atomic.Uint64
}

// newConsumer declares the topology and starts a consumer.
//
// During a pause, or while the broker may still hold messages for the consumer of a lost connection, the result has
// a channel but does not receive yet. Its run method starts receiving when the wait is over.
func (q *subscription) newConsumer(ctx context.Context) (*consumer, error) {
	if err := q.subscriber.declareTopology(ctx, q.connection, q.topic, q.queue); err != nil {
		return nil, err
	}

	q.warnOfCompetingConsumers(ctx)

	channel, err := q.connection.openChannel(ctx)
	if err != nil {
		return nil, err
	}

	c := &consumer{
		subscription:       q,
		channel:            channel,
		consumerTimeout:    q.enforcedTimeout(),
		shutdownCancelDone: make(chan struct{}),
		channelUnusable:    make(chan struct{}),
	}
	c.closeReason = channel.NotifyClose(make(chan *amqp.Error, 1))

	// Count before consuming starts, because the broker's count omits the messages that it has already sent to a
	// consumer. The count tells scanForRescues how many deliveries to expect.
	c.messagesToScan, err = c.countMessagesToScan()
	if err != nil {
		_ = channel.Close()
		return nil, err
	}

	if err := c.startConsumingOrDefer(); err != nil {
		_ = channel.Close()
		return nil, err
	}

	c.acks = newAckBatcher(channel, cap(q.slots))
	c.keyQueuesCtx, c.stopKeyQueues = context.WithCancel(q.ctx)
	return c, nil
}

// prefetchCount returns the channel's prefetch count. It is twice the in-flight limit, so that handlers
// are not idle while acks travel to the broker. With a limit of 1 it is 1, because a prefetched
// message would overtake a requeued message. It is higher with ordering keys, because the messages
// that wait for their key are unacked too.
func (q *subscription) prefetchCount() int {
	if q.deliversOneAtATime() {
		return 1
	}
	if q.ordersByKey() {
		return min(keyedPrefetchPerSlot*cap(q.slots), maxPrefetch)
	}
	return min(2*cap(q.slots), maxPrefetch)
}

// startConsuming sets the prefetch count and registers the consumer at the broker, which then sends messages
// to c.deliveries.
func (c *consumer) startConsuming() (err error) {
	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	cfg := c.subscriber.cfg.Consume

	// Fetch one message at a time if the queue holds a message that the driver cannot decode. Each
	// attempt to receive it ends the connection, which counts as a delivery of every prefetched message.
	prefetch := c.prefetchCount()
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
// and otherwise the error of receiveLoop.
func (c *consumer) run() error {
	awaitWatcher := c.enforceConsumerTimeout()
	stopReason := c.receiveLoop()

	// After c.stopKeyQueues, the messages that wait for their ordering key no longer start, and are left for the broker
	// to redeliver. The broker could drop those near its delivery limit instead, so let the router store them first.
	if stopReason != nil && c.ordersByKey() {
		c.awaitPendingRescues()
	}
	c.stopKeyQueues()

	// If the subscription is ending or the channel is being replaced on purpose, the channel can still carry acks. Give
	// the running handlers up to CloseTimeout to finish.
	if stopReason == nil {
		c.shutDown()
	} else if errors.Is(stopReason, errReplaceChannel) {
		c.awaitRunningHandlers()
	}

	// Closing channelUnusable ends the timeout watcher, and makes each delivered message leave c.activeDeliveries even
	// if its handler is still running. The queued acks are then sent before the channel closes.
	close(c.channelUnusable)
	awaitWatcher()
	c.activeDeliveries.Wait()
	c.acks.close()

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	err := c.channel.Close()

	// A failed Close is logged only at the end of the subscription. Otherwise the caller handles stopReason, which is
	// the error that has stopped the consumer.
	closeFailed := err != nil && !errors.Is(err, amqp.ErrClosed)
	if closeFailed && stopReason == nil {
		logChannelCloseFailed.Log(c.subscriber.logger, err, c.logFields())
	}

	return stopReason
}

// receiveLoop passes the broker's deliveries to the Go channel that Subscribe returned. It returns nil when the
// subscription ends, and errReplaceChannel if the AMQP channel must be replaced, for a pause or to restore the prefetch
// count. It returns another error if the broker cancels the consumer or the AMQP channel is lost.
func (c *consumer) receiveLoop() error {
	// A subscription's first consumer begins with a scan: it reads the head of the queue, and has the messages near
	// the delivery limit stored before any handler runs. The other messages that it has read are delivered next.
	if !c.scanDone {
		others := c.scanForRescues()
		if !c.dispatchAll(others) {
			return nil
		}
	}

	// A pause sends no signal, so the loop must also check for one while no messages arrive.
	pauseCheck := time.NewTicker(pauses.CheckInterval)
	defer pauseCheck.Stop()

	for {
		keepReceiving := c.cancelIfPaused()
		if !keepReceiving {
			return nil
		}

		// A paused consumer that may not be canceled closes its channel instead.
		deliveries := c.deliveries
		if c.mustCloseForPause() && !c.channel.IsClosed() {
			// Close the channel once every message is acked or nacked. A subscription that orders by key cannot wait
			// for that, because its waiting messages return to the broker only when the channel closes. run gives its
			// running handlers time to finish instead.
			if c.ordersByKey() || c.acks.allFinished() {
				// Forget that this was the queue's only consumer. After the pause, another replica may resume first.
				// pollFormerConsumer would mistake that replica for this subscription's lost consumer, and would
				// wait for it to disappear.
				c.formerConsumer = formerConsumerCheck{}
				return errReplaceChannel
			}

			// Closing now would make the broker repeat the messages in flight. Receive no further
			// messages until those have finished.
			deliveries = nil
		}

		select {
		case <-pauseCheck.C:

		case d, open := <-deliveries:
			// The deliveries of a waiting consumer have ended on purpose. The call below blocks until the consumer may
			// receive again, and then replaces c.deliveries.
			if !open && c.waitsToConsume.Load() {
				resumed, err := c.awaitAndStartConsuming()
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

			if !c.dispatch(d) {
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
// counter is positive only after a message that the driver could not decode; see [subscription.isolateUndecodable].
// Messages are then fetched one at a time, so that the next lost connection counts as a delivery of as few as possible.
func (c *consumer) countSingleFetch() error {
	if c.singleFetchesLeft == 0 {
		return nil
	}

	c.singleFetchesLeft--
	if c.singleFetchesLeft > 0 || c.deliversOneAtATime() { // an ordered subscription always prefetches 1
		return nil
	}

	return c.restorePrefetch()
}

// dispatchAll calls dispatch for each delivery. It returns false if the subscription ends first, and then adds the
// remaining deliveries to c.undeliveredTags, so that shutDown can requeue them.
func (c *consumer) dispatchAll(deliveries []amqp.Delivery) (keepReceiving bool) {
	for i, d := range deliveries {
		if !c.dispatch(d) {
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
// If the consumer may not be canceled, restorePrefetch returns errReplaceChannel. That error makes the subscription
// replace the channel without a backoff.
func (c *consumer) restorePrefetch() error {
	if !c.mayCancelConsumer() {
		return errReplaceChannel
	}

	for _, tag := range c.cancelAndCollectTags() {
		c.acks.requeue(tag)
	}

	err := c.startConsuming()
	if err != nil && c.channel.IsClosed() {
		return receiveCloseReason(c.closeReason)
	}

	return err
}

// whyDeliveriesEnded returns the reason why the deliveries channel was closed.
//
// The consumer's own reasons come first, because the driver reports no cause for a channel that was closed on
// purpose. If the AMQP channel is still open, the broker has canceled the consumer.
func (c *consumer) whyDeliveriesEnded() error {
	if c.closedForPause.Load() {
		return errReplaceChannel
	}
	if c.timedOut.Load() {
		return errConsumerTimeout
	}
	if !c.channel.IsClosed() {
		return errCanceledByBroker
	}

	return receiveCloseReason(c.closeReason)
}

// dispatch unmarshals a delivery and sends it to the handler once the in-flight limit allows. It
// returns false if the subscription ends first.
//
// It does not wait for the handler: a goroutine reports the ack or nack to the broker. If the subscription orders
// by key, dispatch only queues the message behind its key. A message that cannot be unmarshaled is delivered with that
// error, so that the router can store it, or is rejected if the router does not accept such messages.
func (c *consumer) dispatch(d amqp.Delivery) (keepReceiving bool) {
	var unreadable *delivery.Unreadable
	msg, err := c.subscriber.cfg.Marshaler.Unmarshal(d)
	if err != nil {
		if !c.routerStoresUnreadable {
			c.rejectUnreadable(d, err)
			return true
		}

		// The router dead-letters the message. It needs the original delivery for a replay.
		msg, _ = Marshaler{}.Unmarshal(d) // never fails
		unreadable = &delivery.Unreadable{Err: err, Original: encodeOriginal(d)}
	}

	if c.ordersByKey() {
		c.enqueueByKey(d, msg, unreadable)
		return true
	}

	ctx, cancel := context.WithCancel(c.ctx)
	unkeyed := &unkeyedDelivery{msg: msg, tag: d.DeliveryTag, headers: d.Headers, cancel: cancel}
	rescue := c.decideRescue(d)
	broker.MarkRedelivered(msg, d.Redelivered)
	msg.SetContext(unkeyed.initContext(ctx, delivery.BrokerInfo{Unreadable: unreadable, NearDeliveryLimit: rescue}))

	// Track the tag before the message is sent, so that the combined ack of later messages cannot cover it.
	c.acks.track(unkeyed.tag)

	if rescue {
		c.sendRescue(unkeyed)
		return true
	}

	// Rescues get the free slots first, because the broker may soon drop their messages.
	c.rescuesAwaitingSlot.Wait()
	if !c.sendToHandler(msg) {
		unkeyed.cancel()
		c.undeliveredTags = append(c.undeliveredTags, unkeyed.tag)
		return false
	}

	c.activeDeliveries.Add(1)
	go c.awaitAndAcknowledge(unkeyed)
	return true
}

// sendRescue delivers a message that the router must store, and awaits its ack, in the background.
// Blocking would leave later rescues in the driver's buffer, which is discarded if the channel is lost.
func (c *consumer) sendRescue(unkeyed *unkeyedDelivery) {
	c.trackRescue(unkeyed.msg)
	c.activeDeliveries.Add(1)
	c.rescuesAwaitingSlot.Add(1)

	go func() {
		sent := c.sendToHandler(unkeyed.msg)
		c.rescuesAwaitingSlot.Done()

		if sent {
			c.awaitAndAcknowledge(unkeyed)
			return
		}

		// The subscription has ended first. Requeue the message only after the consumer is canceled, because the broker
		// would otherwise send it straight back. If the consumer is not canceled, the close of the channel requeues the
		// message.
		defer c.activeDeliveries.Done()

		c.awaitCancelIfEnding()
		if !c.mustRequeueByClosing() {
			c.acks.requeue(unkeyed.tag)
		}
	}()
}

// sendToHandler takes an in-flight slot, and then sends msg to the handler. awaitAndAcknowledge frees the slot.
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

// shutDown winds the consumer down when the subscription ends. If cancelsAtShutdown allows it, shutDown cancels the
// consumer and requeues the messages that it has not delivered. It then cancels the handlers' contexts, and waits up to
// CloseTimeout for the delivered messages to be acked or nacked.
func (c *consumer) shutDown() {
	closeTimeout := time.After(c.subscriber.cfg.CloseTimeout)

	// Cancel the consumer before requeuing its prefetched messages. Otherwise the broker would immediately redeliver
	// them to this consumer, which can count toward the queue's delivery limit.
	//
	// A consumer that keeps an order or may not be canceled skips the cancel and the requeues, and run's close of the
	// channel does both atomically. On a queue with a single active consumer, canceling first would let the standby
	// consumer receive the next message before the current one is requeued.
	if c.cancelsAtShutdown() {
		prefetched := c.cancelAndCollectTags()
		for _, tag := range append(c.undeliveredTags, prefetched...) {
			c.acks.requeue(tag)
		}
	}

	// Let the nacks that wait in delayRequeue proceed.
	close(c.shutdownCancelDone)

	// The messages' contexts derive from c.ctx, which is still live if Subscriber.Close has ended the subscription.
	c.cancel()

	deliveriesDone := c.notifyDeliveriesDone()
	select {
	case <-deliveriesDone:
		return
	case <-closeTimeout:
	}

	select {
	case <-deliveriesDone: // no handler was running, or it returned on cancellation
	case <-time.After(cancellationGrace):
		logEndedWithUnacked.Log(c.subscriber.logger, c.logFields())
	}
}

// notifyDeliveriesDone returns a Go channel that is closed when every delivered message is acked or nacked.
// Its goroutine does not leak: the wait ends when the handlers return, or when run gives up on them.
func (c *consumer) notifyDeliveriesDone() <-chan struct{} {
	deliveriesDone := make(chan struct{})
	go func() {
		c.activeDeliveries.Wait()
		close(deliveriesDone)
	}()
	return deliveriesDone
}

// cancelsAtShutdown reports whether [consumer.shutDown] cancels the consumer and requeues its messages individually.
// Otherwise shutDown leaves both to the channel's close, which keeps the order of the messages.
func (c *consumer) cancelsAtShutdown() bool {
	return !c.deliversOneAtATime() && c.mayCancelConsumer()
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

	// Cancel can block until the deliveries are drained, so it runs concurrently with the loop below. Its error is
	// ignored, because the driver also closes c.deliveries if the channel is lost.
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
