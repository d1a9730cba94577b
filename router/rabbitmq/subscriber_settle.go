package rabbitmq

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// receipt is the state of one delivery that its context carries.
type receipt struct {
	ctx       delivery.ReceiptContext
	givenBack atomic.Bool
}

// attach returns the context of the delivery. It must be called only once.
func (r *receipt) attach(ctx context.Context, info delivery.Receipt) context.Context {
	info.GivenBack = &r.givenBack
	r.ctx = delivery.ReceiptContext{Context: ctx, Receipt: info}
	return &r.ctx
}

// passed is a delivery of a subscription that does not order by key.
type passed struct {
	receipt
	msg     *message.Message
	tag     uint64
	headers amqp.Table
	cancel  context.CancelFunc
}

// await waits for the handler's ack or nack and sends it to the broker.
func (c *consumer) await(p *passed) {
	defer p.cancel()
	msg := p.msg

	tag := p.tag
	gone := false
	back := false
	select {
	case <-msg.Acked():
		c.suspendBeforeAck()
		c.acks.ack(tag)
	case <-msg.Nacked():
		back = p.givenBack.Load()
		if !back {
			c.fail(tag, !c.subscriber.cfg.Consume.NoRequeueOnNack && !p.ctx.Receipt.Unreadable.Rejected())
		}
	case <-c.gone:
		gone = true
	}

	if back { // delay in a goroutine, so that the message's slot is freed
		go func() {
			defer c.handed.Done()
			c.delayRequeue(redeliveryDelay(p.headers))
			if !c.returnsOnClose() && !c.suspendByClosing() {
				c.acks.giveBack(tag)
			}
		}()
	} else {
		c.handed.Done()
	}

	if gone {
		// The channel is closed or CloseTimeout has expired, so the broker redelivers the message.
		// The handler may still commit, which makes the redelivery a duplicate. The message counts
		// toward the in-flight limit until its handler finishes, so that a reconnect does not start
		// more handlers than the limit allows.
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
		case <-c.ctx.Done():
		}
	}

	<-c.places
}

// These limits apply to the delay before GiveBack requeues a message. Without a delay, the broker
// would redeliver it immediately, possibly to this consumer, and each redelivery can count toward
// the queue's delivery limit.
const (
	minRedeliveryDelay = time.Second // long enough for a closing router to end its subscriptions
	maxRedeliveryDelay = 5 * time.Minute
)

// redeliveryDelay returns how long [Subscriber.GiveBack] waits before it requeues a message. The
// delay doubles with each delivery that a quorum queue has counted, up to maxRedeliveryDelay. A
// message can be requeued repeatedly while a handler is still processing an earlier delivery of it,
// and a fixed delay could then exhaust the queue's delivery limit.
func redeliveryDelay(headers amqp.Table) time.Duration {
	count, _ := strconv.Atoi(text(headers["x-delivery-count"]))
	return min(minRedeliveryDelay<<min(max(count, 0), 16), maxRedeliveryDelay)
}

// delayRequeue delays a requeue by d. If the subscription is ending, it instead waits until the AMQP
// consumer is canceled, so that the message is not redelivered to this consumer. It returns early
// if the channel is lost.
func (c *consumer) delayRequeue(d time.Duration) {
	select {
	case <-time.After(d):
		if !c.ending() {
			return
		}

		select {
		case <-c.cancelled:
		case <-c.gone:
		}

	case <-c.cancelled:
	case <-c.gone:
	}
}

func (c *consumer) ending() bool {
	select {
	case <-c.ctx.Done():
	case <-c.subscriber.closing:
	default:
		return false
	}
	return true
}

// fail rejects a message whose handler has failed.
func (c *consumer) fail(tag uint64, requeue bool) {
	if requeue {
		c.delayRequeue(0)
		if c.returnsOnClose() {
			return
		}
	}
	c.acks.reject(tag, requeue)
}

// returnsOnClose reports whether a message must be left for the channel's close to requeue. A
// consumer that is not canceled when it stops would receive a nacked message again.
func (c *consumer) returnsOnClose() bool { return !c.cancelsAtStop() && c.ending() }

// refuse rejects a message that a custom marshaler cannot decode, when there is no router to store
// it. The message is not requeued, because it would be redelivered in an endless loop.
func (c *consumer) refuse(d amqp.Delivery, err error) {
	logUnmarshalFailed.Log(c.subscriber.logger, err,
		c.fields().Add(watermill.LogFields{"message_uuid": inbox.Clean(d.MessageId, inbox.MaxID)}))
	c.acks.reject(d.DeliveryTag, false)
}
