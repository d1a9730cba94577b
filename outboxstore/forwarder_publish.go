package outboxstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// This file passes leased rows to the publisher, one at a time or in groups. No transaction is open
// during those calls.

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
	m := messageWithEnvelopeMetadata(e)
	m.SetContext(ctx)

	const keyInherited = false // the idempotency key does not come from an inbox row
	options := e.deliveryOptions(keyInherited)
	options.Forwarded = true
	delivery.SetRowOptions(m, options)

	return m
}

// messageWithEnvelopeMetadata returns a copy of the envelope's message, with the envelope's content type, source and
// event time added to its metadata. It sets no context.
func messageWithEnvelopeMetadata(e Envelope) *message.Message {
	m := message.NewMessage(e.Message.UUID, slices.Clone(e.Message.Payload))
	m.Metadata = maps.Clone(e.Message.Metadata)

	addUnlessSet := func(key, text string) {
		if _, setByProducer := m.Metadata[key]; text != "" && !setByProducer {
			m.Metadata[key] = text
		}
	}
	addUnlessSet(MetadataContentType, e.ContentType)
	addUnlessSet(MetadataSource, e.Source)
	if !e.OccurredAt.IsZero() {
		addUnlessSet(MetadataOccurredAt, e.OccurredAt.UTC().Format(time.RFC3339Nano))
	}

	return m
}

// subscribedQueue identifies the source of an inboxstore.Subscriber. Its method is never called.
//
// The subscriber's deliver function sets the message's context, and returns only when the handler is done.
// [Forwarder.publish] therefore need not attach a context to the message, nor keep the context alive after the call.
type subscribedQueue interface{ Subscribed() }

// publish passes one row to the publisher or, for an inbox queue, to the consumer. It records a span for the call, and
// returns the call's error with the class that [ForwarderConfig.Classifier] gives it.
//
// The message's context is canceled if the call exceeds PublishTimeout, or if ctx is canceled during the call, which
// happens when the graceful shutdown times out.
//
// The context is not canceled when the publisher returns, because an in-process broker may pass it
// to a handler. The exception is a [subscribedQueue].
func (f *Forwarder) publish(ctx context.Context, c Claimed) (err error) {
	_, isSubscribedQueue := f.source.(subscribedQueue)
	toSubscriber := isSubscribedQueue && f.servesInbox()

	var callCtx context.Context
	var cancel context.CancelFunc
	if toSubscriber {
		callCtx, cancel = context.WithCancel(ctx)
		defer cancel()
	} else {
		// The context can outlive the call, so it follows ctx only until the publisher returns.
		callCtx, cancel = context.WithCancel(context.WithoutCancel(ctx))
		stopFollowing := context.AfterFunc(ctx, cancel)
		defer stopFollowing()
	}

	timer := time.AfterFunc(f.cfg.PublishTimeout, cancel)
	defer timer.Stop()

	callCtx, endSpan := f.startSpan(callCtx, c)
	outcome := outcomePanic // overwritten if the publisher returns
	defer func() { endSpan(outcome, err) }()

	var msg *message.Message
	if toSubscriber {
		msg = messageWithEnvelopeMetadata(c.Envelope)
	} else {
		msg = outgoingMessage(callCtx, c.Envelope)
	}

	publishErr := f.deliver(callCtx, msg, c)
	err = f.applyClassifier(ctx, c, publishErr)
	outcome = spanOutcome(err)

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

// maxGroupSize limits the rows in one call to an [EachPublisher].
const maxGroupSize = 64

// publishGroup publishes rows of one topic with a single PublishEach call, and buffers each row's
// result. publishCtx is canceled only when the graceful shutdown times out.
func (r *forwarderRun) publishGroup(publishCtx context.Context, group []*leasedRow) {
	// A group is one entry of the queue from which the workers take their rows. beginEntry and endEntry count this
	// worker as active. If no other rows are left to publish, endEntry also rejects or releases the rows that have
	// failed with an unclassified error and were waiting for other results to show its cause.
	r.beginEntry()
	defer r.endEntry()

	// mustStop is true during a shutdown or a broker outage. All rows of a group have the same topic, so the first row
	// shows whether they are paused. releaseQueued skips the rows that releaseIfPaused has already released.
	if r.mustStop() || r.releaseIfPaused(group[0]) {
		r.releaseQueued(group)
		return
	}

	group = slices.DeleteFunc(group, func(row *leasedRow) bool { return !r.beginPublishOrRelease(row) })
	if len(group) == 0 {
		return
	}

	// An in-process broker may pass the messages' context to a handler, which can outlast the call. The context is
	// therefore canceled only during the call: by PublishTimeout, or by the cancellation of publishCtx.
	ctx, cancel := context.WithCancel(context.WithoutCancel(publishCtx))
	timer := time.AfterFunc(r.f.cfg.PublishTimeout, cancel)
	defer timer.Stop()
	stopFollowing := context.AfterFunc(publishCtx, cancel)
	defer stopFollowing()

	messages := make([]*message.Message, len(group))
	endSpans := make([]func(outcome string, err error), len(group))
	for i, row := range group {
		c := row.claimed
		spanCtx, endSpan := r.f.startSpan(ctx, c)
		endSpans[i] = endSpan
		messages[i] = outgoingMessage(spanCtx, c.Envelope)
	}

	// If the publisher panics, end the spans that are still open.
	endedSpans := 0
	defer func() {
		for _, endSpan := range endSpans[endedSpans:] {
			endSpan(outcomePanic, nil)
		}
	}()

	errs := r.f.eachPublisher.PublishEach(group[0].claimed.Envelope.Topic, messages...)

	for i := range group {
		// A missing result must not count as a success, because the message might be lost. Treat it as an unclassified
		// error.
		err := errNoResult
		if i < len(errs) {
			err = r.f.applyClassifier(publishCtx, group[i].claimed, errs[i])
		}

		endSpans[i](spanOutcome(err), err)
		endedSpans++

		// recordResult takes a lane: the rows of one ordering key, of which a failure withholds the later ones. The
		// rows of a group have no ordering key, so each is a lane of one row.
		r.recordResult(publishCtx, group[i:i+1:i+1], err)
	}
}

// beginPublishOrRelease marks a row of a group as being published. It releases the row instead, and returns false, if
// the circuit breaker of its topic is open, if the throttle delays the row, or if its lease may have expired.
func (r *forwarderRun) beginPublishOrRelease(row *leasedRow) (started bool) {
	if r.releaseIfDeferred([]*leasedRow{row}) {
		return false
	}

	if !r.tryBeginPublish(row) {
		r.releaseQueued([]*leasedRow{row})
		return false
	}

	return true
}

// errNoResult is used for a message for which PublishEach returned no result.
var errNoResult = errors.New("outboxstore: PublishEach returned fewer results than messages")
