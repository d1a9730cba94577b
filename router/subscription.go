package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// subscription passes messages from the broker and from the inbox to a handler. guard.subscribe
// creates it, and its run method is the goroutine that moves the messages.
type subscription struct {
	*handler
	subscriber message.Subscriber
	addValues  func(*message.Message) // adds the handler's name and topics; must be called for each received message
	request    *subscribeRequest

	ctx          context.Context    // the subscriber's context, which Watermill cannot cancel
	cancel       context.CancelFunc // cancels ctx, and so interrupts running handlers
	cancelStored context.CancelFunc // ends only the subscription to stored messages

	in     <-chan *message.Message // from the handler's subscriber
	stored <-chan *message.Message // from the inbox; nil unless plan.receivesStored
	out    chan *message.Message   // to Watermill, which runs the handler

	// rescueDone is set if the subscriber has offered a [transport.Rescue], and is closed by its Done.
	rescueDone atomic.Pointer[chan struct{}]
	canStore   bool          // the inbox can store and deliver the broker's messages
	prepared   chan struct{} // closed once canStore is set
	started    chan struct{} // closed once the handler may receive all messages; see pump

	healthLabel string       // names the handler in health errors
	broker      *brokerCheck // nil if the subscriber cannot be checked

	backlog       delivery.Backlog // tracks the messages that a pause has left in the inbox; see pausedBacklog
	partitionKeys map[int32]string // caches the ordering key of each partition

	previous      *message.Message   // the last message that detectConcurrency has seen
	inFlight      []sentMessage      // can include settled messages, which are those that were acked or nacked
	unsettled     int                // the length of inFlight after its last compaction
	sweep         <-chan time.Time   // not nil while inFlight has messages; see releaseSettled
	unsent        []*message.Message // received during shutdown, and impossible to requeue; see requeueOrRetain
	position      uint64             // the number of deliveries so far
	emptyMessages transport.EmptyCounter
	resends       transport.Resends

	valuesChecked bool // checkContextValues has seen a message
}

// run passes messages to the handler until the subscription ends, and then shuts the subscription
// down. ctx is canceled when Watermill stops the handler.
func (s *subscription) run(ctx context.Context) {
	r := s.router
	s.pump(ctx)

	// Stop taking new work. The steps up to the cancellation below share one close timeout.
	timeout := time.After(r.cfg.CloseTimeout)
	s.finishRescue()
	r.health.removeBroker(s.broker)
	close(s.ending)

	s.cancelStored()
	if s.stored != nil {
		r.goroutines.Go(func() { s.drain(s.stored) })
	}

	// Let the running handlers finish.
	settledInTime := s.awaitSettled(timeout)
	close(s.finished)

	// Leaving a Kafka consumer group starts a rebalance, which would cancel the router's other Kafka handlers.
	isGroupMember := s.plan.transport.Records || s.plan.transport.Partitioned
	if settledInTime && isGroupMember && r.isClosing() {
		r.awaitGroupMembers(timeout)
	}

	// With a Joiner, the handler runs in the subscriber's transaction, which the subscriber commits
	// after the ack. Canceling the subscriber's context would abort that commit, so a graceful
	// shutdown stops such a subscriber with Close instead.
	subscriberCommits := settledInTime && s.subscriberTx.Joins() && r.isClosing()
	if !subscriberCommits {
		s.cancel() // also interrupts handlers that have exceeded the close timeout
	}

	s.saveRemaining()
	r.releaseConsumer(s.handler)

	// Closing s.out stops the handler, and Watermill logs an error if all handlers stop before its
	// router closes.
	if r.isClosing() {
		select {
		case <-r.ending:
		case <-ctx.Done():
		}
	}
	close(s.out)
	close(s.stopped)
	r.pumps.Done()

	if subscriberCommits {
		<-r.releasing

		// Run now closes the subscriber, which should end the subscription. Cancel it after a
		// timeout in case Close does nothing, as in a wrapper around a shared subscriber.
		cancelTimer := time.AfterFunc(r.cfg.CloseTimeout/4, s.cancel)
		defer cancelTimer.Stop()
	}

	s.drain(s.in)
	s.cancel()

	// Let the handler's function be garbage collected.
	r.forgetDecorated(s.subscriber, s.request.spec.subscriber())
	s.dropFunction()
}

// interrupt implements [transport.Handshake.Interrupt].
func (s *subscription) interrupt() context.Context { return s.ctx }

// dropFunction removes the references to the function of a stopped handler. The subscription itself
// stays reachable from its context, which a subscriber or a stopped timer can retain.
func (s *subscription) dropFunction() {
	s.subscriber = nil
	s.dropSettled()
	if s.unsettled == 0 { // a handler that is still running needs its middlewares
		s.composed.Clear()
	}
}

// pump passes messages to the handler until the router closes, the handler is stopped or the
// subscription ends.
//
// Until s.started is closed, it passes only messages that are near the broker's delivery limit, which
// are stored in the inbox instead of being handled.
func (s *subscription) pump(ctx context.Context) {
	s.router.goroutines.Go(func() {
		defer close(s.started)
		s.awaitStart()
		s.awaitStrictStartup()
	})

	// A nil channel disables its case. Stored messages are received only after the start.
	started := s.started
	var stored <-chan *message.Message

	for ctx.Err() == nil && !s.router.isClosing() {
		select {
		case <-ctx.Done():
			return

		case <-s.router.closing:
			return

		case <-s.halted:
			s.router.health.subscriptionEnded(s.healthLabel)
			return

		case <-started:
			started = nil
			stored = s.stored

		case <-s.sweep:
			s.releaseSettled()

		case msg, open := <-s.in:
			if !open {
				s.reportEnd(ctx, "the subscriber closed its message channel")
				return
			}

			s.addValues(msg)
			if !s.ensureStarted(msg) {
				return
			}
			if started != nil && !s.needsRescue(msg) {
				awaitAll(ctx, s.router.closing, started)
			}

			// Some properties of a subscriber show only in its messages.
			s.checkContextValues(msg)
			s.checkWrappedSQL(msg)
			s.detectConcurrency(msg)

			if !s.pass(ctx, msg) {
				return
			}

		case msg, open := <-stored:
			if !open {
				s.reportEnd(ctx, "the subscription to the inbox's stored messages has ended")
				stored = nil
				continue
			}

			s.addValues(msg)
			if !s.pass(ctx, msg) {
				return
			}
		}
	}
}

// reportEnd logs the end of a subscription and fails liveness, unless the handler was stopped or
// the router is closing. Other handlers continue, so the process would otherwise look healthy.
func (s *subscription) reportEnd(ctx context.Context, cause string) {
	if ctx.Err() == nil && !s.router.isClosing() {
		s.router.health.subscriptionEnded(s.healthLabel)
		logSubscriptionEnded.Log(s.router.logger, errors.New(cause), s.fields())
	}
}

// ensureStarted finishes the handler's setup at the first message, if the router could not discover
// the handler's name and subscriber earlier. It reads the names of both from the message's context.
// If the setup fails, it requeues the message, starts the router's shutdown and returns false.
func (s *subscription) ensureStarted(msg *message.Message) bool {
	hasPlan := s.plan.mode != ""
	if hasPlan {
		return true
	}

	ctx := msg.Context()
	spec := s.request.spec
	spec.name = message.HandlerNameFromCtx(ctx)
	spec.subscribers = []message.Subscriber{transport.Hidden(message.SubscriberNameFromCtx(ctx))}
	s.policy = s.router.handlerPolicy()

	if err := s.start(s.ctx, spec); err != nil {
		s.requeue(msg)
		s.router.fail(err)
		s.router.beginClosing()
		return false
	}

	return true
}

// detectConcurrency notices when a subscriber of unknown ordering delivers a message before the
// previous message is acked or nacked. From then on, failed messages spend their backoff in the
// retry queue instead of staying unacked. Unacked messages could otherwise use up the subscriber's
// in-flight limit or the broker's delivery limit.
func (s *subscription) detectConcurrency(msg *message.Message) {
	p := &s.plan
	if p.onBackoff != failHoldUntilConcurrent || isClosed(s.concurrent) {
		return
	}

	if s.previous == nil || isSettled(s.previous) {
		s.previous = msg
		return
	}

	s.previous = nil

	if p.onFailure == failHoldUntilConcurrent && p.doubtsOrdering() {
		// Failing the delivery would itself reorder messages.
		if logOrderingUnknown.Rejected(s.logger) {
			s.logHolding.Do(func() {
				logOrderingUnknown.Log(s.logger, s.fields().Add(watermill.LogFields{
					"detail": "The router cannot tell whether this subscriber delivers in order. Config.Strict forbids reordering, so a failed message stays unacked during its backoff.",
				}))
			})
			return
		}

		logOrderingUnknown.Log(s.logger, s.fields())
	}

	close(s.concurrent)
}

// pass sends a message to the handler, and reports whether the subscription continues.
func (s *subscription) pass(ctx context.Context, msg *message.Message) bool {
	if middleware.IsPhantom(msg) && !s.isFromProducer(msg) {
		s.requeue(msg)
		return true
	}

	if isClosed(s.halted) && delivery.StoredOf(msg) == nil { // later messages must not overtake the interrupted message
		s.requeue(msg)
		return true
	}

	s.beginDelivery(msg)
	if ctx.Err() != nil || s.router.isClosing() { // select does not prefer these cases
		s.requeueOrRetain(msg)
		return false
	}

	s.send(ctx, s.router.closing, msg)
	return true
}

// beginDelivery attaches the state of a new delivery to the message's context, where the stages read it.
func (s *subscription) beginDelivery(msg *message.Message) {
	traits := &s.plan.transport
	fromInbox := delivery.StoredOf(msg) != nil

	s.position++
	p := delivery.Pipeline{
		Route: delivery.Route{
			Handler:   s.handler,
			Position:  s.position,
			Sent:      true,
			FromInbox: fromInbox,
		},
		Undecorated:  true,
		HasInbox:     s.plan.inbox,
		Subscription: s.ctx,
	}

	// watermill-sql sends a nacked message again without a new ack deadline.
	sharesDeadline := !fromInbox && !traits.PlainContext && s.resends.SharesDeadline(msg)

	if !fromInbox {
		p.Hold = s.holdFor(msg)
		p.Rescue = s.needsRescue(msg)
		p.CancelsAtDeadline = traits.CancelsAtDeadline
		p.KeepIdentical = s.plan.ordersByKey &&
			(transport.IsMarkedRedelivered(msg) || delivery.ReceiptIn(msg.Context()).MayRepeat)
		p.SkipsStored = !s.plan.receivesStored
		p.KeepFirst = s.plan.ordersByKey || s.plan.ordering == transport.Ordered
		if traits.CannotRequeue() {
			p.Discards = s.expectsRedelivery
		}

		p.AckDeadline = traits.TimeLimit(msg.Context())
		s.limitToAckDeadline(msg)
	}

	derivesFromSubscription := msg.Context().Value(subscribeKey{}) == s.request
	if !derivesFromSubscription {
		msg.SetContext(s.adoptContext(msg.Context()))
	}

	// A serial subscriber is watermill-sql, whose messages carry its transaction.
	if s.plan.inbox && traits.Serial && !fromInbox {
		s.subscriberTx.WatchDecorators(msg)
	}

	if s.former != nil {
		p.SeenFormerly = s.former.Seen
	}

	// Begin takes the snapshot of the message that is stored for a retry if the handler fails. Take
	// it before the application's subscriber decorators run, because they run again on the retry.
	// A decorator's output is stored instead if it is a new message, and either its UUID differs or
	// the handler has a custom MessageID.
	d := delivery.Begin(msg, p)
	d.Shortened.Store(sharesDeadline)

	s.decodeAgain(msg, d.Stored)
}

// send sends a message to the handler. It requeues the message if ctx is canceled or abort is closed
// first.
func (s *subscription) send(ctx context.Context, abort <-chan struct{}, msg *message.Message) {
	sent := newSentMessage(msg)
	select {
	case s.out <- msg:
		s.track(sent)
	case <-ctx.Done():
		s.requeueOrRetain(msg)
	case <-abort:
		s.requeueOrRetain(msg)
	}
}

// adoptContext prepares a message context for the handler. It is needed if the subscriber did not derive
// that context from the one that the router passed to Subscribe.
func (s *subscription) adoptContext(ctx context.Context) context.Context {
	// An in-process broker can reuse the publishing handler's context for this message. Clear any
	// decoding error in that context, because the error belongs to a different message.
	if delivery.In(ctx) != nil {
		receipt := delivery.ReceiptIn(ctx)
		receipt.Unreadable = nil
		ctx = delivery.WithReceipt(ctx, receipt)
	}

	// watermill-redisstream redelivers with a context that cannot be canceled. Use the
	// subscription's cancellation, so that shutdown can interrupt the handler.
	if ctx.Done() == nil {
		ctx = delivery.WithValuesOf(s.ctx, ctx)
	}
	if s.plan.spec.cfg.Joiner != nil {
		ctx = delivery.Mark(ctx)
	}

	return ctx
}

// isFromProducer reports whether to treat a message without an ID, payload or metadata as a real message.
//
// If nothing else shows that, it counts the message: a closing AMQP channel yields only a few empty
// messages, whereas a real one keeps being redelivered.
func (s *subscription) isFromProducer(msg *message.Message) bool {
	_, stored := s.storedKey(msg)
	if stored || s.plan.transport.TrustEmpty || s.hasCustomID(msg) {
		return true
	}

	return s.emptyMessages.Sent(s.plan.transport.Name)
}

// hasCustomID reports whether SubscriberConfig.MessageID finds an ID for msg. It returns false if that
// function panics.
func (s *subscription) hasCustomID(msg *message.Message) bool {
	defer func() { _ = recover() }() // the inbox stage reports the panic

	messageID := s.plan.spec.cfg.MessageID
	return messageID != nil && messageID(msg) != ""
}

// sentMessage is a message that was sent to the handler, with its original ID.
type sentMessage struct {
	*message.Message
	id         string
	fromBroker bool
}

// newSentMessage must be called before the handler receives msg, because the handler can change it.
func newSentMessage(msg *message.Message) sentMessage {
	return sentMessage{
		Message:    msg,
		id:         inbox.Clean(msg.UUID, inbox.MaxID),
		fromBroker: !delivery.RouteIn(msg.Context()).FromInbox,
	}
}

// track records an in-flight message. It drops acked and nacked messages whenever the list has
// doubled, so the amortized cost is constant.
func (s *subscription) track(sent sentMessage) {
	const minCompaction = 16
	if len(s.inFlight) >= 2*s.unsettled+minCompaction {
		s.dropSettled()
	}

	s.inFlight = append(s.inFlight, sent)

	if s.sweep == nil {
		s.sweep = time.After(sweepEvery)
	}
}

const sweepEvery = time.Second

// releaseSettled drops the settled messages, so that an idle subscription holds no payloads.
func (s *subscription) releaseSettled() {
	if s.previous != nil && isSettled(s.previous) {
		s.previous = nil
	}
	s.sweep = nil
	s.dropSettled()
	if s.unsettled > 0 {
		s.sweep = time.After(sweepEvery)
	}
}

func (s *subscription) dropSettled() {
	s.inFlight = slices.DeleteFunc(s.inFlight, func(p sentMessage) bool { return isSettled(p.Message) })
	s.unsettled = len(s.inFlight)
}

// awaitSettled waits for the in-flight messages until the timeout, and reports whether all of them
// were acked or nacked.
func (s *subscription) awaitSettled(timeout <-chan time.Time) bool {
	for _, m := range s.inFlight {
		select {
		case <-m.Acked():
		case <-m.Nacked():
		case <-timeout:
			s.logInterrupted()
			return false
		}
	}

	return true
}

func (s *subscription) logInterrupted() {
	s.dropSettled()
	if s.unsettled == 0 {
		return
	}

	const maxLoggedIDs = 5
	var ids []string
	for _, m := range s.inFlight[:min(s.unsettled, maxLoggedIDs)] {
		ids = append(ids, m.id)
	}

	logHandlerInterrupted.Log(s.router.logger,
		fmt.Errorf("%d messages were unfinished after %s", s.unsettled, s.router.cfg.CloseTimeout),
		s.fields().Add(watermill.LogFields{"messages": s.unsettled, "message_uuid": strings.Join(ids, ", ")}))
}

func isSettled(m *message.Message) bool { return isClosed(m.Acked()) || isClosed(m.Nacked()) }

// drain requeues messages until in is closed. Some subscribers ignore their context while they
// send, and would block without a receiver.
func (s *subscription) drain(in <-chan *message.Message) {
	for msg := range in {
		s.addValues(msg)
		s.requeue(msg)
	}

	if in != s.in { // the channel of stored messages
		return
	}
	close(s.drained)

	// If the router has disconnected watermill-amqp to requeue a message, the subscriber reconnects
	// even after Close, and the new connection would stay open.
	if awaitReconnect := s.plan.transport.AwaitReconnect; awaitReconnect != nil {
		awaitReconnect(s.router.cfg.CloseTimeout / 4)
	}
}
