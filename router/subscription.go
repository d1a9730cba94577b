package router

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/inprocess"
)

// This file has the life of one handler's subscription, from its first message to its shutdown. A rescue moves the
// messages that are near the broker's delivery limit into the inbox before any handler starts; see
// subscription_rescue.go. A message is settled once it is acked or nacked.

// subscription passes messages from the broker and from the inbox to a handler. guard.subscribe
// creates it, and its run method is the goroutine that moves the messages.
type subscription struct {
	*handler
	subscriber       message.Subscriber
	addHandlerValues func(*message.Message) // adds the handler's name and topics to each received message
	request          *subscribeRequest      // collects the handler's settings during Subscribe

	ctx          context.Context    // the subscriber's context, which Watermill cannot cancel
	cancel       context.CancelFunc // cancels ctx, and so interrupts running handlers
	cancelStored context.CancelFunc // ends only the subscription to stored messages

	stopRequested <-chan struct{} // closed when Watermill stops the handler

	in       <-chan *message.Message // from the handler's subscriber
	storedIn <-chan *message.Message // from the inbox; nil unless plan.receivesStored
	out      chan *message.Message   // to Watermill, which runs the handler

	// rescueDone is set if the subscriber has offered a [broker.Rescue], and is closed by its EndScan.
	rescueDone      atomic.Pointer[chan struct{}]
	canStore        bool          // the inbox can store and deliver the broker's messages
	prepared        chan struct{} // closed once canStore is set
	deliveryAllowed chan struct{} // closed once the handler may receive all messages; see pump

	receiver *inprocess.Receiver // nil unless the forwarders wait for the handler's acks; see registerReceiver

	healthLabel string       // names the handler in health errors
	brokerCheck *brokerCheck // nil if the subscriber cannot be checked

	pausedBacklog delivery.Backlog // tracks the messages that a pause has left in the inbox; see updatePausedBacklog
	partitionKeys map[int32]string // caches the ordering key of each partition

	previousMessage         *message.Message      // the last message that detectConcurrency has seen
	inFlight                []sentMessage         // can include settled messages
	inFlightAfterCompaction int                   // the length of inFlight after its last compaction
	sweepTimer              <-chan time.Time      // not nil while inFlight has messages; see sweepSettled
	unsent                  []*message.Message    // received during shutdown, and impossible to requeue
	position                uint64                // the number of deliveries so far; see delivery.Route.Position
	emptyMessages           broker.EmptyCounter   // counts messages without any content; see acceptEmptyMessage
	resends                 broker.ResendDetector // recognizes a message that is sent again with its old ack deadline

	contextValuesChecked bool // reportUnreadableContextValues has seen a message
}

// run passes messages to the handler until the subscription ends, and then shuts the subscription
// down. ctx is canceled when Watermill stops the handler.
func (s *subscription) run(ctx context.Context) {
	r := s.router
	s.pump(ctx)

	settledInTime := s.stopAndAwaitHandlers()

	// With a Joiner, the handler runs in the subscriber's transaction, which the subscriber commits
	// after the ack. Canceling the subscriber's context would abort that commit, so a graceful
	// shutdown stops such a subscriber with Close instead.
	subscriberCommits := settledInTime && s.subscriberTx.Joins() && r.isClosing()
	if !subscriberCommits {
		s.cancel() // also interrupts handlers that have exceeded the close timeout
	}

	// A subscriber that cannot requeue would lose its remaining messages when it is closed.
	s.storeRemaining()
	r.removeRunningHandler(s.handler)

	// Closing s.out stops the handler, and Watermill logs an error if all handlers stop before its router closes.
	// During a shutdown, therefore wait until Watermill's router is closing too, which r.embeddedClosing signals.
	if r.isClosing() {
		select {
		case <-r.embeddedClosing:
		case <-ctx.Done():
		}
	}
	close(s.out)
	close(s.stopped)
	r.pumps.Done() // Run waits for r.pumps before it closes the subscribers

	if subscriberCommits {
		<-r.closingSubscribers

		// Run now closes the subscriber, which should end the subscription. Close may do nothing, as in a wrapper
		// around a shared subscriber, so a timer cancels the subscription too. The timer must fire within the half of
		// the close timeout for which Run waits for the subscriptions before it closes the publishers.
		cancelTimer := time.AfterFunc(r.cfg.CloseTimeout/4, s.cancel)
		defer cancelTimer.Stop()
	}

	s.requeueUntilClosed(s.in)
	s.cancel()

	// The router can outlive this handler, so let the handler's function be garbage collected.
	r.replaceSubscriberToClose(s.subscriber, s.request.spec.subscriber())
	s.releaseHandlerFunction()
}

// stopAndAwaitHandlers stops taking new work, and waits for the running handlers. It reports whether they have
// settled their messages within the close timeout.
func (s *subscription) stopAndAwaitHandlers() (settledInTime bool) {
	r := s.router

	// finishRescue, awaitSettled and awaitKafkaHandlers share one close timeout.
	timeout := time.After(r.cfg.CloseTimeout)
	s.finishRescue()
	r.health.removeBroker(s.brokerCheck)

	// Deliveries that are waiting, such as for the end of a pause, watch s.ending and stop waiting.
	close(s.ending)

	// Stored messages that are still on their way to the handler return to the inbox.
	s.cancelStored()
	if s.storedIn != nil {
		r.goroutines.Go(func() { s.requeueUntilClosed(s.storedIn) })
	}

	settledInTime = s.awaitSettled(timeout)
	close(s.handlersAwaited) // other subscriptions wait for this in awaitKafkaHandlers

	// Canceling a Kafka subscription makes it leave its consumer group. That starts a rebalance, which would cancel
	// the router's other Kafka handlers, so wait for them first. If awaitSettled has timed out, no time is left, and
	// the timer would not fire again.
	isGroupMember := s.plan.transport.OrdersRecordsByKey || s.plan.transport.Partitioned
	if settledInTime && isGroupMember && r.isClosing() {
		r.awaitKafkaHandlers(timeout)
	}

	return settledInTime
}

// interruptContext returns the context that is canceled when the router stops waiting for running handlers. A
// subscriber watches that context, so that it does not wait longer than the router. The method implements
// [broker.Handshake.Interrupt].
func (s *subscription) interruptContext() context.Context { return s.ctx }

// releaseHandlerFunction removes the references to the function of a stopped handler. The subscription itself
// stays reachable from its context, which a subscriber or a stopped timer can retain.
func (s *subscription) releaseHandlerFunction() {
	s.subscriber = nil

	s.dropSettled()
	allSettled := s.inFlightAfterCompaction == 0
	if allSettled { // a handler that is still running needs its middlewares
		s.composedMiddlewares.Clear()
	}
}

// pump passes messages to the handler until the router closes, the handler is stopped or the
// subscription ends.
//
// Until s.deliveryAllowed is closed, it passes only messages that are near the broker's delivery limit, which
// are stored in the inbox instead of being handled.
func (s *subscription) pump(ctx context.Context) {
	s.router.goroutines.Go(func() {
		defer close(s.deliveryAllowed)
		s.awaitSubscriptionsAndRescues()
		s.awaitChecks()
	})

	// A nil channel disables its case. Once delivery is allowed, pendingStart becomes nil and stored is set.
	pendingStart := s.deliveryAllowed
	var stored <-chan *message.Message

	for ctx.Err() == nil && !s.router.isClosing() {
		select {
		case <-ctx.Done():
			return

		case <-s.router.closing:
			return

		// A delivery has shown that the handler must stop. halt has already recorded the error for Run.
		case <-s.halted:
			s.router.health.recordSubscriptionEnd(s.healthLabel)
			return

		case <-pendingStart:
			pendingStart = nil
			stored = s.storedIn

		case <-s.sweepTimer:
			s.sweepSettled()

		case msg, open := <-s.in:
			if !open {
				s.reportEnd(ctx, "the subscriber closed its message channel")
				return
			}

			s.addHandlerValues(msg)
			if !s.setUpAtFirstMessage(msg) {
				return
			}

			s.receiver.Received(msg)

			// Until delivery is allowed, only a message that needs a rescue may pass. Any other message waits here.
			if pendingStart != nil && !s.needsRescue(msg) {
				awaitAll(ctx, s.router.closing, pendingStart)
			}

			// Some properties of a subscriber show only in its messages.
			s.reportUnreadableContextValues(msg)
			s.reportWrappedSQL(msg)
			s.detectConcurrency(msg)

			if !s.deliverOrRequeue(ctx, msg) {
				return
			}

		case msg, open := <-stored:
			// Unlike the end of s.in, this does not stop the handler, which keeps receiving the broker's messages.
			if !open {
				s.reportEnd(ctx, "the subscription to the inbox's stored messages has ended")
				stored = nil
				continue
			}

			s.addHandlerValues(msg)
			if !s.deliverOrRequeue(ctx, msg) {
				return
			}
		}
	}
}

// reportEnd logs the end of a subscription and fails liveness, unless the handler was stopped or
// the router is closing. Other handlers continue, so the process would otherwise look healthy.
func (s *subscription) reportEnd(ctx context.Context, cause string) {
	if ctx.Err() == nil && !s.router.isClosing() {
		s.router.health.recordSubscriptionEnd(s.healthLabel)
		logSubscriptionEnded.Log(s.router.logger, errors.New(cause), s.logFields())
	}
}

// setUpAtFirstMessage finishes the handler's setup at the first message, if [subscription.prepare] could not discover
// the handler's name and subscriber. It reads the names of both from the message's context, and calls [handler.setUp],
// which sets s.plan.
//
// If the setup fails, setUpAtFirstMessage starts the router's shutdown, requeues the message and returns false.
func (s *subscription) setUpAtFirstMessage(msg *message.Message) bool {
	hasPlan := s.plan.mode != ""
	if hasPlan {
		return true
	}

	ctx := msg.Context()
	spec := s.request.spec
	spec.name = message.HandlerNameFromCtx(ctx)
	spec.subscriberLayers = []message.Subscriber{broker.HiddenSubscriber(message.SubscriberNameFromCtx(ctx))}

	// The router's startup may have ended since Subscribe, and the handler then needs a separate policy.
	s.warningPolicy = s.router.warningPolicyForNewHandler()

	if err := s.setUp(s.ctx, spec); err != nil {
		s.router.recordFailure(err)
		s.router.beginClosing()
		s.requeue(msg) // an inbox subscriber would count an earlier nack as a failure
		return false
	}

	s.router.addToRegistry(s.handler)
	return true
}

// detectConcurrency notices when a subscriber of unknown ordering delivers a message before the
// previous message is acked or nacked. From then on, failed messages spend their backoff in the
// retry queue instead of staying unacked. Unacked messages could otherwise use up the subscriber's
// in-flight limit or the broker's delivery limit.
//
// It signals the change by closing s.concurrencySeen. Until then, it remembers each message in s.previousMessage.
func (s *subscription) detectConcurrency(msg *message.Message) {
	p := &s.plan
	if p.onBackoff != failHoldUntilConcurrent || isClosed(s.concurrencySeen) {
		return
	}

	if s.previousMessage == nil || isSettled(s.previousMessage) {
		s.previousMessage = msg
		return
	}

	s.previousMessage = nil

	if p.onFailure == failHoldUntilConcurrent && p.mayReorderByDefault() {
		// Storing failed messages could reorder them, which Config.Strict forbids. Strict usually fails a delivery
		// that reveals a risk, but that would itself reorder messages. Leave s.concurrencySeen open instead, so that
		// failed messages keep waiting unacked.
		if logOrderingUnknown.Rejected(s.logger) {
			s.logHoldingOnce.Do(func() {
				logOrderingUnknown.Log(s.logger, s.logFields().Add(watermill.LogFields{
					"detail": "The router cannot tell whether this subscriber delivers in order. Config.Strict forbids reordering, so a failed message stays unacked during its backoff.",
				}))
			})
			return
		}

		logOrderingUnknown.Log(s.logger, s.logFields())
	}

	close(s.concurrencySeen)
}

// requeueUntilClosed requeues messages until in is closed. Some subscribers ignore their context while they
// send, and would block without a receiver.
//
// in is s.in or s.storedIn. For s.in, it then closes s.subscriberDrained, for which awaitDiscarding waits.
func (s *subscription) requeueUntilClosed(in <-chan *message.Message) {
	for msg := range in {
		s.addHandlerValues(msg)
		s.requeue(msg)
	}

	if in != s.in { // the channel of stored messages
		return
	}
	close(s.subscriberDrained)

	// If the router has disconnected watermill-amqp to requeue a message, the subscriber reconnects
	// even after Close, and the new connection would stay open. AwaitReconnect is set for that subscriber. Its time
	// limit lies within the half of the close timeout for which Run waits for the subscriptions.
	if awaitReconnect := s.plan.transport.AwaitReconnect; awaitReconnect != nil {
		awaitReconnect(s.router.cfg.CloseTimeout / 4)
	}
}
