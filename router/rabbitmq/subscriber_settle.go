package rabbitmq

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// givenBackKey has, in the context of a message, whether [Subscriber.GiveBack] has nacked it.
type givenBackKey struct{}

// await waits for the handler's ack or nack and passes it on to the broker.
func (c *consumer) await(msg *message.Message, d amqp.Delivery, givenBack *atomic.Bool, unread *delivery.Unreadable) {
	tag := d.DeliveryTag
	gone, back := false, false
	select {
	case <-msg.Acked():
		c.acks.ack(tag)
	case <-msg.Nacked():
		if back = givenBack.Load(); !back {
			c.fail(tag, !c.subscriber.cfg.Consume.NoRequeueOnNack && !unread.Rejected())
		}
	case <-c.gone:
		gone = true
	}
	if back { // its place is free meanwhile
		go func() {
			defer c.handed.Done()
			c.pause(redeliveryDelay(d))
			c.acks.giveBack(tag)
		}()
	} else {
		c.handed.Done()
	}
	if gone {
		// The channel is closed, or the time after the end is over: the message is delivered again. Its
		// handler may finish all the same; what it commits is a duplicate then. It keeps its place
		// meanwhile, so that the next channel adds nothing to what is being handled.
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
		case <-c.ctx.Done():
		}
	}
	<-c.places
}

// What is given back comes again at once, to this consumer as well, and each time counts where the queue has a limit.
const (
	minRedeliveryDelay = time.Second // in which a router that closes ends its subscriptions
	maxRedeliveryDelay = 5 * time.Minute
)

// redeliveryDelay is how long a message stays here that is given back. It is the longer the more often a quorum queue has delivered
// it: one whose first handler runs on after a lost connection would else use up the queue's limit meanwhile.
func redeliveryDelay(d amqp.Delivery) time.Duration {
	count, _ := strconv.Atoi(text(d.Headers["x-delivery-count"]))
	return min(minRedeliveryDelay<<min(max(count, 0), 16), maxRedeliveryDelay)
}

// pause waits for so long, or until the subscription has ended and the broker knows it.
func (c *consumer) pause(d time.Duration) {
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

// fail settles a message whose handler has failed.
func (c *consumer) fail(tag uint64, requeue bool) {
	if requeue {
		c.pause(0)
	}
	c.acks.reject(tag, requeue)
}

// refuse settles a message that a marshaler of the application's cannot read, where no router keeps it. Requeued it would
// come back at once and for ever.
func (c *consumer) refuse(d amqp.Delivery, err error) {
	c.subscriber.logger.Error("Message cannot be unmarshaled and is rejected: it goes to the queue's dead-letter exchange, or is lost without one; fix the marshaler", err,
		c.fields().Add(watermill.LogFields{"message_uuid": inbox.Clean(d.MessageId, inbox.MaxID)}))
	c.acks.reject(d.DeliveryTag, false)
}
