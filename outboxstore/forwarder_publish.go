package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

// This file is the forwarder's destination. It passes leased rows to the publisher, one at a time or in groups.

// Metadata keys that the forwarder adds to a published message. A key is added only if the
// corresponding envelope field is set. It never overwrites an entry that the producer set. These
// keys and the trace context count toward the attribute limit of SQS and SNS.
const (
	// MetadataContentType is the key for [Envelope.ContentType].
	MetadataContentType = "watermill-inbox-content-type"
	// MetadataSource is the key for [Envelope.Source].
	MetadataSource = "watermill-inbox-source"
	// MetadataOccurredAt is the key for [Envelope.OccurredAt], formatted as time.RFC3339Nano in
	// UTC.
	MetadataOccurredAt = "watermill-inbox-occurred-at"
)

// outgoingMessage builds the message to pass to the publisher. It returns a new copy on each call, because publishers
// may modify the message. The message's context is ctx plus the envelope, for [FromMessage].
func outgoingMessage(ctx context.Context, e Envelope) *message.Message {
	m := e.asRow().NewMessage()
	m.SetContext(ctx)

	if isDerivedOrderingKey(e.OrderingKey) {
		e.OrderingKey = ""
	}

	const keyInherited = false // the idempotency key does not come from an inbox row
	options := e.deliveryOptions(keyInherited)
	options.Forwarded = true
	delivery.SetRowOptions(m, options)

	return m
}

// Deliver implements [queue.Destination]. It passes one row to the publisher.
func (s *forwarderSession) Deliver(ctx context.Context, row *queue.Row) queue.Result {
	if audience := s.audienceOf(row); !audience.IsEmpty() {
		return s.deliverToAudience(ctx, row, audience)
	}

	err := s.f.publish(ctx, row)
	return s.judge(ctx, row, err)
}

// RetryPolicy implements [queue.Destination].
func (s *forwarderSession) RetryPolicy(row *queue.Row) queue.RetryPolicy {
	return s.f.cfg.rejectedPolicy(row.Unclassified)
}

// publish passes one row to the publisher. It records a span for the call, and returns the call's error with the class
// that [ForwarderConfig.Classifier] gives it.
//
// The message's context is canceled if the call exceeds PublishTimeout, or if ctx is canceled during the call, which
// happens when the graceful shutdown times out. It is not canceled when the publisher returns, because an in-process
// broker may pass it to a handler.
func (f *Forwarder) publish(ctx context.Context, row *queue.Row) error {
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopFollowing := context.AfterFunc(ctx, cancel)
	defer stopFollowing()
	timer := time.AfterFunc(f.cfg.PublishTimeout, cancel)
	defer timer.Stop()

	callCtx, span := f.startSpan(callCtx, row)
	defer span.Finish()

	publishErr := f.publisher.Publish(row.Envelope.Topic, outgoingMessage(callCtx, envelopeOfRow(row.Envelope)))
	err := f.applyClassifier(ctx, row, publishErr)
	setSpanOutcome(&span, err)

	return err
}

// EachPublisher is a publisher that can publish several messages in one call and return a separate
// result for each. The publisher of package rabbitmq implements it.
//
// [Forwarder.Run] uses PublishEach for messages without an ordering key, which is cheaper than one
// Publish call per message. A call has up to 64 messages, so more workers help only messages with a
// key. For a distant broker, raise [ForwarderConfig.Batch].
//
// A wrapper that overrides Publish should embed the interface message.Publisher. If it embeds a
// concrete EachPublisher, the forwarder can bypass its Publish method.
type EachPublisher interface {
	message.Publisher
	// PublishEach publishes messages to topic. It returns one error per message, in the same order,
	// with nil for each message that was published.
	PublishEach(topic string, messages ...*message.Message) []error
}

// CanGroup implements [queue.Grouper]. A row that is being retried cannot share a PublishEach call, unless only
// [ErrBusy] delayed it. The row may have made the publisher panic, and a panic in a shared call cannot be attributed to
// one row. Neither can a row that must wait for acks.
func (s *forwarderSession) CanGroup(row *queue.Row) bool {
	return s.f.eachPublisher != nil && s.f.breakers.OnlyDeferred(outageRow(row)) && s.audienceOf(row).IsEmpty()
}

// DeliverGroup implements [queue.Grouper], with a single PublishEach call.
func (s *forwarderSession) DeliverGroup(ctx context.Context, rows []*queue.Row) []queue.Result {
	results := make([]queue.Result, len(rows))
	for i, err := range s.f.publishEach(ctx, rows) {
		results[i] = s.judge(ctx, rows[i], err)
	}
	return results
}

// publishEach is like [Forwarder.publish] for rows of one topic. It returns one error per row.
func (f *Forwarder) publishEach(ctx context.Context, rows []*queue.Row) []error {
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopFollowing := context.AfterFunc(ctx, cancel)
	defer stopFollowing()
	timer := time.AfterFunc(f.cfg.PublishTimeout, cancel)
	defer timer.Stop()

	messages := make([]*message.Message, len(rows))
	spans := make([]queue.Span, len(rows))
	for i, row := range rows {
		spanCtx, span := f.startSpan(callCtx, row)
		spans[i] = span
		messages[i] = outgoingMessage(spanCtx, envelopeOfRow(row.Envelope))
	}
	defer func() {
		for i := range spans {
			spans[i].Finish()
		}
	}()

	publishErrs := f.eachPublisher.PublishEach(rows[0].Envelope.Topic, messages...)

	errs := make([]error, len(rows))
	for i, row := range rows {
		// A missing result must not count as a success, because the message might be lost. Treat it as an unclassified
		// error.
		errs[i] = errNoResult
		if i < len(publishErrs) {
			errs[i] = f.applyClassifier(ctx, row, publishErrs[i])
		}
		setSpanOutcome(&spans[i], errs[i])
	}

	return errs
}

// errNoResult is used for a message for which PublishEach returned no result.
var errNoResult = errors.New("outboxstore: PublishEach returned fewer results than messages")
