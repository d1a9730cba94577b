package rabbitmq

import (
	"context"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// batch is a group of messages from one Publish call that are sent together. They share the overhead of sending and of
// waiting for confirmations.
//
// [Publisher.nextBatch] builds a batch, [Publisher.sendBatch] sends it, and [batch.awaitResults] stores the results and
// releases its resources. Each error is classified for the outbox forwarder: Rejected blames the message, Busy its
// destination, and Unavailable the broker or the connection.
type batch struct {
	publisher            *Publisher
	ctx                  context.Context // the messages' context, limited by ConfirmTimeout
	exchange, routingKey string
	publications         []*publication
	inputCount           int             // messages that nextBatch has used, even if invalid; the caller advances by it
	isSuspect            bool            // the batch is a single suspect: a message that may have closed a channel before
	channel              *confirmChannel // nil until the batch is sent
	cleanups             []func()        // release what nextBatch and sendBatch have acquired; run by releaseResources
}

// publication is one message of a publish call.
type publication struct {
	returnKey
	inputIndex   int // the message's index in the messages argument of nextBatch
	publishing   amqp.Publishing
	result       *error                     // the message's element in the result of PublishEach
	confirmation *amqp.DeferredConfirmation // nil until sent; guarded by confirmChannel.mu
	returned     bool                       // the broker has returned it as unroutable; guarded by confirmChannel.mu
}

// returnKey identifies a message that the broker returns as unroutable: its ID, exchange and
// routing key. Messages with equal returnKeys are sent one at a time, so that a return matches only
// one of them.
type returnKey struct{ id, exchange, routingKey string }

// maxBatchSize is the maximum number of messages in a batch. Larger batches are barely more efficient.
const maxBatchSize = 64

// nextBatch builds a batch from the leading messages, and stores encoding errors in results. The
// batch ends at the size limit, or before a message whose context has a different Done channel. A
// message that may have made the broker close an AMQP channel earlier gets a batch to itself.
//
// results[i] receives the result of messages[i]. nextBatch also starts the batch's ConfirmTimeout, and removes the
// suspect that it takes from p.suspects. The caller must call awaitResults on the batch to release its resources, even
// if the batch is empty.
func (p *Publisher) nextBatch(topic string, messages []*message.Message, results []error) *batch {
	b := &batch{
		publisher:  p,
		exchange:   p.cfg.Exchange.GenerateName(topic),
		routingKey: p.cfg.Publish.GenerateRoutingKey(topic),
	}

	ctx, cancel := context.WithTimeout(messages[0].Context(), p.cfg.ConfirmTimeout)
	b.ctx = ctx
	b.cleanups = append(b.cleanups, cancel)

	// A batch acquires its slots of MaxInFlight together, and holds them until its last confirmation. With at most
	// a quarter of the slots each, several batches can be in flight.
	quarterOfSlots := max(1, p.cfg.MaxInFlight/4)
	size := min(len(messages), maxBatchSize, quarterOfSlots)
	b.publications = make([]*publication, 0, size)

	for i, msg := range messages {
		if len(b.publications) == size {
			break
		}

		// The batch waits with the first message's context, so it can include only messages that are canceled together
		// with the first.
		if msg.Context().Done() != messages[0].Context().Done() {
			break
		}

		publishing, err := p.marshal(b, msg)
		if err != nil {
			results[i] = outboxstore.Rejected(err)
			b.inputCount++
			continue
		}

		// A suspect is a message that may have made the broker close a channel. It must be published alone: if the
		// channel closes again, the suspect is then known to be the cause. Unless this batch is still empty, the
		// suspect is left to the next batch.
		k := returnKey{id: publishing.MessageId, exchange: b.exchange, routingKey: b.routingKey}
		if len(b.publications) == 0 {
			b.isSuspect = p.takeSuspect(k)
		} else if p.isSuspect(k) {
			break
		}

		b.publications = append(b.publications, &publication{
			returnKey:  k,
			inputIndex: i,
			publishing: publishing,
			result:     &results[i],
		})
		b.inputCount++

		if b.isSuspect {
			break
		}
	}

	return b
}

// marshal marshals a message and checks it against the AMQP limits. The check precedes the send, because a message that
// exceeds a limit can close the connection, which fails all other messages in flight. If the marshaler sets no message
// ID, marshal uses the UUID.
func (p *Publisher) marshal(b *batch, msg *message.Message) (amqp.Publishing, error) {
	if len(b.exchange) > maxShortString || len(b.routingKey) > maxShortString {
		return amqp.Publishing{}, fmt.Errorf("%w: the exchange name has %d bytes and the routing key has %d, but the limit for each is %d",
			ErrInvalid, len(b.exchange), len(b.routingKey), maxShortString)
	}

	publishing, err := p.cfg.Marshaler.Marshal(msg)
	if err != nil {
		return amqp.Publishing{}, err
	}

	if err := publishing.Headers.Validate(); err != nil {
		return amqp.Publishing{}, err
	}

	// This package's Marshaler has already checked the limits.
	if _, checked := p.cfg.Marshaler.(Marshaler); !checked {
		if err := validateAMQPLimits(publishing); err != nil {
			return amqp.Publishing{}, err
		}
	}

	if publishing.MessageId == "" && len(msg.UUID) <= maxShortString {
		publishing.MessageId = msg.UUID // identifies the message if the broker returns it
	}

	return publishing, nil
}

// rejectOversized removes the messages whose headers and properties exceed the negotiated frame size from the batch,
// and sets their results to a rejection. The broker would close the connection if it received such a message. marshal
// cannot check this limit, because it is known only once the connection is open.
func (b *batch) rejectOversized(maxFrameSize int) {
	if maxFrameSize <= 0 || maxFrameSize >= maxHeaderBytes+maxPropertyBytes { // no limit, or every valid message fits
		return
	}

	b.publications = slices.DeleteFunc(b.publications, func(pub *publication) bool {
		size := headerFrameSize(pub.publishing)
		if size <= maxFrameSize {
			return false
		}

		err := fmt.Errorf("%w: the metadata needs a frame of %d bytes, but the connection's limit is %d; move data to the payload, or raise the broker's frame_max and Connection.AmqpConfig.FrameSize",
			ErrInvalid, size, maxFrameSize)
		*pub.result = outboxstore.Rejected(err)
		return true
	})
}

// awaitResults blocks until the broker has acked or nacked every message, or the batch's context is done. It then
// stores the results and releases the batch's resources. A message without a confirmation was not sent, and already has
// its error.
func (b *batch) awaitResults() {
	defer b.releaseResources()
	if b.channel == nil {
		return // the batch was not sent
	}

	// Start with the last message. Its confirmation usually arrives last, so the loop blocks only
	// once.
	for _, pub := range slices.Backward(b.publications) {
		if pub.confirmation != nil {
			select {
			case <-pub.confirmation.Done():
			case <-b.ctx.Done():
			}
		}
	}

	// The broker returns an unroutable message before it confirms it, but another goroutine records the returns. That
	// goroutine sends on returnsBarrier only between two returns, so after this receive, wasReturned is accurate for
	// every confirmed message.
	<-b.channel.returnsBarrier

	for _, pub := range b.publications {
		if pub.confirmation != nil {
			*pub.result = b.resolveResult(pub)
		}
	}
}

// resolveResult returns the result of a message that was sent, classified for the outbox forwarder. It does not wait,
// but it has side effects in two cases:
//
//   - If the confirmation is still missing, resolveResult adds it to the channel's abandonedConfirms. The message can
//     still make the broker close the channel, and another message must not be blamed for that.
//   - If the channel has closed, [confirmChannel.handleClose] can record the message as a suspect, or close the
//     connection to renew its credentials.
func (b *batch) resolveResult(pub *publication) error {
	select {
	case <-pub.confirmation.Done():
	default:
		b.channel.trackAbandonedConfirm(pub.confirmation)
		return b.unconfirmedError()
	}

	switch {
	case !pub.confirmation.Acked() && b.channel.IsClosed(): // the driver nacks all unconfirmed messages on close
		return b.channel.handleClose(b, pub)
	case !pub.confirmation.Acked():
		return outboxstore.Busy(fmt.Errorf("%w: %s", ErrNacked, b))
	case b.channel.wasReturned(pub):
		return outboxstore.Rejected(fmt.Errorf("%w: %s; bind a queue, or set AllowUnroutable; to let an outbox message wait longer for its queue, raise ForwarderConfig.MaxRejections",
			ErrUnroutable, b))
	}

	return nil
}

// failAll sets err as the result of every message.
func (b *batch) failAll(err error) {
	for _, pub := range b.publications {
		*pub.result = err
	}
}

// releaseResources releases the batch's resources in reverse order of acquisition.
func (b *batch) releaseResources() {
	for _, release := range slices.Backward(b.cleanups) {
		release()
	}
}

// unconfirmedError returns the error for messages whose context was done before their confirmation. The
// broker may still have received them.
func (b *batch) unconfirmedError() error {
	return outboxstore.Unavailable(fmt.Errorf("%w: %s: %w", ErrUnconfirmed, b, b.ctx.Err()))
}

// String returns the batch's exchange and routing key, for error messages.
func (b *batch) String() string {
	return fmt.Sprintf("exchange %q, routing key %q",
		inbox.Clean(b.exchange, maxShortString), inbox.Clean(b.routingKey, maxShortString))
}
