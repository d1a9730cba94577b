package rabbitmq

import (
	"context"
	"fmt"
	"slices"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// In confirm mode, the broker acks or nacks each published message. It also acks a message that no queue receives,
// but first sends that message back if it was published as mandatory. This is called a return. A return has no
// sequence number, so this file matches it to a message in flight by its returnKey: the message ID, the exchange
// and the routing key.

// confirmChannel is a channel in confirm mode, with the messages that are in flight on it.
type confirmChannel struct {
	*amqp.Channel
	socket       *socket
	maxFrameSize int              // the connection's maximum frame size in bytes; 0 means no limit
	closeReason  chan *amqp.Error // buffers the driver's reason until recordClose reads it
	// returnsBarrier synchronizes with the readReturns goroutine. The broker returns an unroutable
	// message before it confirms that message. After a confirmation, a receive from returnsBarrier
	// guarantees that any such return has been recorded. returnsBarrier is closed when the AMQP
	// channel closes.
	returnsBarrier chan struct{}

	mu                 sync.Mutex
	inFlight           map[returnKey]*publication
	inFlightShrank     *sync.Cond
	abandonedConfirms  []*amqp.DeferredConfirmation // confirmations that callers stopped waiting for
	closeCause         error                        // with unconfirmedAtClose, the result of the first call of recordClose
	unconfirmedAtClose int

	// If the broker closes the channel, [connection.closeIfCredentialsChanged] checks for new credentials. It
	// runs once, and all messages in flight share the result in these fields.
	credentialsOnce    sync.Once
	credentialsChanged bool
	credentialsErr     error
}

// newConfirmChannel opens a channel, enables publisher confirms and starts reading returned messages.
func newConfirmChannel(ctx context.Context, conn *connection) (*confirmChannel, error) {
	channel, err := conn.openChannel(ctx)
	if err != nil {
		return nil, err
	}

	stopTimeout := conn.startCallTimeout()
	defer stopTimeout()

	const noWait = false
	if err := channel.Confirm(noWait); err != nil {
		_ = channel.Close()
		return nil, fmt.Errorf("%w: enable publisher confirms: %w", ErrConnection, err)
	}

	c := &confirmChannel{
		Channel:        channel,
		socket:         conn.currentSocket(),
		maxFrameSize:   conn.maxFrameSize(),
		inFlight:       map[returnKey]*publication{},
		returnsBarrier: make(chan struct{}),
		closeReason:    channel.NotifyClose(make(chan *amqp.Error, 1)),
	}

	c.inFlightShrank = sync.NewCond(&c.mu)

	// This Go channel must be unbuffered. The driver then processes a confirmation only after readReturns has received
	// the preceding return, and returnsBarrier relies on that order.
	returns := channel.NotifyReturn(make(chan amqp.Return))
	conn.goroutines.Go(func() { c.readReturns(returns) })
	return c, nil
}

// publish sends the messages of a batch. It stops before a message that has the same ID, exchange
// and routing key as a message in flight, because the two could not be told apart if the broker
// returned one as unroutable. It returns the number of messages left for the next batch.
//
// publish does not wait for the broker. It sets b.channel, and gives each message either a pending confirmation for
// [batch.awaitResults], or an error as its result. With mandatory, the broker returns a message that no queue receives.
func (c *confirmChannel) publish(b *batch, mandatory bool) (unsent int) {
	b.channel = c
	unsent = c.addInFlight(b)

	// Send the whole batch in as few network writes as possible.
	flush := c.socket.bufferWrites()
	defer flush()

	const immediate = false
	for _, pub := range b.publications {
		confirmation, err := c.PublishWithDeferredConfirmWithContext(
			b.ctx, b.exchange, b.routingKey, mandatory, immediate, pub.publishing,
		)
		if err != nil {
			// The message was not sent completely, so it cannot have caused the channel to close.
			*pub.result = outboxstore.Unavailable(fmt.Errorf("%w: %w", ErrConnection, err))
		}

		c.mu.Lock()
		pub.confirmation = confirmation
		c.mu.Unlock()
	}

	return unsent
}

// addInFlight adds a batch's messages to c.inFlight until the batch finishes. A message conflicts if one
// with the same ID, exchange and routing key is already there. If the first message conflicts,
// addInFlight waits. If a later message conflicts, it truncates the batch before that message and
// returns the number of messages left for the next batch. b must have at least one publication.
func (c *confirmChannel) addInFlight(b *batch) (unsent int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Only the first message may wait, because the batch has no entries in c.inFlight yet. If a later message waited,
	// it could wait for an entry of its own batch, which is removed only after that batch has been sent.
	for c.inFlight[b.publications[0].returnKey] != nil {
		c.inFlightShrank.Wait()
	}

	for i, pub := range b.publications {
		if c.inFlight[pub.returnKey] != nil {
			// The caller resumes at this message. b.inputCount and pub.inputIndex both count the invalid messages that
			// nextBatch has left out of b.publications, whereas i does not.
			unsent = b.inputCount - pub.inputIndex
			b.publications = b.publications[:i]
			break
		}
		c.inFlight[pub.returnKey] = pub
	}

	b.cleanups = append(b.cleanups, func() { c.removeInFlight(b.publications) })
	return unsent
}

// removeInFlight removes a finished batch's messages from c.inFlight, and wakes the batches that wait in addInFlight to
// send a message with the same returnKey.
func (c *confirmChannel) removeInFlight(publications []*publication) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, pub := range publications {
		delete(c.inFlight, pub.returnKey)
	}
	c.inFlightShrank.Broadcast()
}

// readReturns marks the publications that the broker returns as unroutable, until the channel
// closes. The driver delivers a return before it processes the confirmation that follows.
//
// readReturns must not block for long. The driver drops a return after five seconds, and the
// message would then count as published.
func (c *confirmChannel) readReturns(returns <-chan amqp.Return) {
	defer close(c.returnsBarrier)

	for {
		select {
		case r, open := <-returns:
			if !open {
				return
			}

			k := returnKey{id: r.MessageId, exchange: r.Exchange, routingKey: r.RoutingKey}
			c.mu.Lock()
			if pub := c.inFlight[k]; pub != nil {
				pub.returned = true
			}
			c.mu.Unlock()

		// This send is possible only between two returns, so its receiver knows that all earlier returns are
		// recorded.
		case c.returnsBarrier <- struct{}{}:
		}
	}
}

// wasReturned reports whether the broker returned the message as unroutable. The caller must first
// receive from returnsBarrier.
func (c *confirmChannel) wasReturned(pub *publication) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return pub.returned
}

// trackAbandonedConfirm remembers an unconfirmed message whose Publish call has timed out or was canceled.
// That message can still make the broker close the channel, and the close must not be blamed on
// another message.
//
// [confirmChannel.recordClose] therefore counts these messages as unconfirmed. trackAbandonedConfirm also drops the
// remembered messages that the broker has acked since, so that the list does not grow indefinitely.
func (c *confirmChannel) trackAbandonedConfirm(confirmation *amqp.DeferredConfirmation) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.abandonedConfirms = slices.DeleteFunc(c.abandonedConfirms, (*amqp.DeferredConfirmation).Acked)
	c.abandonedConfirms = append(c.abandonedConfirms, confirmation)
}

// recordClose returns the number of messages that were unconfirmed when the channel closed, and the
// reason why it closed. The number includes messages whose callers had stopped waiting.
//
// [confirmChannel.handleClose] needs the number: if only one message was unconfirmed, no other can be the cause.
func (c *confirmChannel) recordClose() (unconfirmed int, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// The first caller records the result for all, because the driver reports the reason only once.
	if c.closeCause == nil {
		c.closeCause = receiveCloseReason(c.closeReason)

		// A nil confirmation counts too, because publish sets that field only after it has sent the message.
		for _, pub := range c.inFlight {
			if pub.confirmation == nil || !pub.confirmation.Acked() {
				c.unconfirmedAtClose++
			}
		}

		for _, confirmation := range c.abandonedConfirms {
			if !confirmation.Acked() {
				c.unconfirmedAtClose++
			}
		}
	}

	return c.unconfirmedAtClose, c.closeCause
}
