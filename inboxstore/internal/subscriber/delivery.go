package subscriber

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queueapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file performs one delivery of a stored message. The engine of package queue claims the row, and calls Deliver.
// That waits for a worker, records the start, sends the message to the subscription's channel, and turns the ack or nack
// into the result that the engine writes. Often nothing is left to write, because the handler's transaction, Postpone or
// Bury has already stored the outcome.

// deliverer is the [queue.Destination] of one queue (accepted messages or retries). It sends the messages to a
// subscription's channel.
type deliverer struct {
	consumer        string
	queue           string // the consumer's own queue or its retry queue
	source          *trackedQueue
	expiries        *expiryCounts
	timeout         time.Duration // SubscriberConfig.HandleTimeout
	retryPolicy     queue.RetryPolicy
	telemetry       *queue.Telemetry
	watchdog        *watchdog
	subscriptionCtx context.Context // canceled when the subscription ends
	routerIsEnding  func() bool     // reports whether the router has begun to end the subscription
	routerInterrupt <-chan struct{} // closed when the router stops waiting for handlers
	workerSlots     chan struct{}   // limits the concurrent deliveries of both queues
	out             chan *message.Message
	pauses          *pauses.Cache
	plan            func() broker.InboxPlan // how the router's handler wants messages delivered
	inProgress      sync.WaitGroup          // the running calls of Deliver

	// These fields decide whether the start of a delivery needs a statement; see start.go.
	handlerFences      atomic.Bool   // the handler's middlewares record the start
	startSlots         chan struct{} // limits the concurrent starts until firstAckOrNack is closed
	firstAckOrNack     chan struct{} // closed after the first ack or nack
	firstAckOrNackOnce sync.Once
}

// errNacked is used in place of the handler's error, which a subscriber does not see.
var errNacked = errors.New("the delivery was nacked")

// RetryPolicy implements [queue.Destination].
func (d *deliverer) RetryPolicy(*queue.Row) queue.RetryPolicy { return d.retryPolicy }

// Deliver implements [queue.Destination]. It gives the delivery its span and its context, which is canceled when Deliver
// returns.
func (d *deliverer) Deliver(ctx context.Context, row *queue.Row) queue.Result {
	d.inProgress.Add(1)
	defer d.inProgress.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The time limit of an accepted message begins now. [deliverer.send] sets that of a retry.
	if !rowformat.IsRetryQueue(d.queue) {
		limitTimer := time.AfterFunc(d.timeout, cancel)
		defer limitTimer.Stop()
	}

	ctx, span := d.telemetry.StartSpan(ctx, row)
	defer span.Finish()

	result := d.send(ctx, row)
	switch result.Action {
	case queue.Complete:
		span.SetSucceeded()
	case queue.Reject:
		span.SetFailed("rejected")
	default:
		span.SetFailed(telemetry.ErrorOther)
	}

	return result
}

// send sends a row's message to the subscription's channel and waits for its ack or nack; see
// [deliverer.finishDelivery]. It releases a message that cannot start now, so that no failure is counted.
func (d *deliverer) send(ctx context.Context, row *queue.Row) queue.Result {
	// Decode changes msg: it removes the library's header from the stored message, and returns what that header says
	// about the message's origin.
	msg := row.Envelope.NewMessage()
	origin := rowformat.Decode(d.queue, msg)

	// A retry has a time limit only if its broker had an ack deadline, and then gets the longer of that and
	// HandleTimeout. Its timer starts below, once it has a worker.
	timeLimit := d.timeout
	var cancelRetry context.CancelFunc
	if rowformat.IsRetryQueue(d.queue) && origin.AckDeadlineMillis > 0 {
		timeLimit = max(timeLimit, time.Duration(origin.AckDeadlineMillis)*time.Millisecond)
		ctx, cancelRetry = context.WithCancel(ctx)
		defer cancelRetry()
	}

	claim, state := d.registerDelivery(ctx, msg, row, origin)

	queued := time.Now()
	if !claim.InRetryQueue {
		state.Stored.Deadline = queued.Add(d.timeout)
	}

	// A message whose lease keeps expiring may be crashing the process. Only one such message runs at a time, so
	// that a further crash is not also counted against the other suspects; see expiry.go.
	state.Stored.ExpiredLeases = d.expiries.countIfSuspect(ctx, row)
	if state.Stored.ExpiredLeases > 0 {
		select {
		case d.expiries.suspectSlot <- struct{}{}:
			defer func() { <-d.expiries.suspectSlot }()
		default: // waiting would occupy a worker for as long as another consumer's handler hangs
			return queue.Rejected(delivery.ExpiredLeasesError(state.Stored.ExpiredLeases))
		}
	}

	select {
	case d.workerSlots <- struct{}{}:
		defer func() { <-d.workerSlots }()
	case <-d.subscriptionCtx.Done():
		return queue.Released()
	case <-ctx.Done():
		return queue.Released()
	}

	// The consumer may have been paused since the claim.
	if d.pauses.Paused(ctx, d.consumer) {
		return queue.Released()
	}

	// A replayed message may have to wait behind other messages of its topic. MergeKeysAndCheckHead checks that, and
	// can rewrite the ordering keys of stored rows to do so.
	plan := d.plan()
	isHead, err := d.source.queues.ordering.MergeKeysAndCheckHead(ctx, &claim.Claim, &row.Envelope, plan.TopicKey)
	if err != nil {
		return queue.Rejected(err)
	}
	if !isHead {
		return queue.Released()
	}

	// Cancel and Reschedule can end the lease until its start is recorded. With StartsLate, the message must still
	// wait for the handler's in-flight limit, so the handler's stages call RecordStart after that wait. watched is
	// the watchdog's timer for a hung handler, and begins only once all waits are over.
	watched := &watchedRun{watchdog: d.watchdog, claim: claim}
	if plan.StartsLate {
		state.Stored.RecordStart = sync.OnceValue(func() error { return d.recordLateStart(ctx, claim, watched) })
	} else {
		start, err := d.recordStart(ctx, claim)
		if err != nil {
			return queue.Rejected(err)
		}
		if start != startAllowed {
			return queue.Released()
		}
	}

	// HandleTimeout also runs while the message waits for a free worker. If that wait took a tenth
	// of the timeout or more, the handler does not get its full time, so a timeout counts as an
	// interruption instead of a failure.
	waited := time.Since(queued)
	if cancelRetry != nil { // a retry's limit begins now
		waited = 0
		state.Stored.Deadline = time.Now().Add(timeLimit)
		limitTimer := time.AfterFunc(timeLimit, cancelRetry)
		defer limitTimer.Stop()
	}

	state.Stored.TimedOut = func() bool {
		totalWait := waited + time.Duration(state.Stored.InFlightWait.Load())
		hadFullTime := totalWait < timeLimit/10
		return hadFullTime && ctx.Err() != nil && d.subscriptionCtx.Err() == nil
	}

	select {
	case d.out <- msg:
	case <-d.subscriptionCtx.Done():
		return queue.Released()
	case <-ctx.Done():
		return queue.Released()
	}

	if !plan.StartsLate {
		watched.start()
	}

	acked := d.awaitAck(ctx, msg)
	handlerStarted := watched.end()

	// Closing firstAckOrNack lifts the limit on concurrent starts; see maxInitialStarts. It is deferred because
	// finishDelivery must run first: it can learn that starts need no statement, and the waiting deliveries then skip
	// that statement.
	defer d.firstAckOrNackOnce.Do(func() { close(d.firstAckOrNack) })

	return d.finishDelivery(ctx, claim, row, acked, handlerStarted)
}

// finishDelivery returns the result of a delivery that has ended:
//   - An acked message is completed.
//   - A nacked message is rejected, and delivered again after a backoff.
//   - A message that was stopped, or whose failure is already stored, is released. That counts no failure, and keeps
//     the later messages of its ordering key from running.
//
// The queue skips that write if the outcome is already stored; see [writeBack].
//
// After an ack, it can mark the message as dead or delete its failure count; see handleAck. After a shutdown, it notes
// whether the handler was interrupted, so that the release moves the message behind the others.
func (d *deliverer) finishDelivery(
	ctx context.Context,
	claim *heldLease,
	row *queue.Row,
	acked, handlerStarted bool,
) queue.Result {
	state := claim.state

	// A stored failure is checked before the ack, because handleAck would report the failed message as completed.
	switch {
	case claim.IsFailureStored(), claim.lostBeforeStart.Load():
		return queue.Released()
	case acked:
		d.noteIfHandlerFences(claim, state)
		return d.handleAck(claim, state, row)
	case state.NackedForPause.Load():
		return queue.Released()
	case d.subscriptionCtx.Err() != nil, d.routerIsEnding():
		handlerCanceled := handlerStarted && (ctx.Err() != nil || d.isRouterInterrupted())
		claim.interrupted.Store(handlerCanceled)
		return queue.Released()
	default:
		return queue.Rejected(errNacked)
	}
}

// isRouterInterrupted reports whether the router has stopped waiting for handlers.
func (d *deliverer) isRouterInterrupted() bool {
	select {
	case <-d.routerInterrupt:
		return true
	default:
		return false
	}
}

// registerDelivery creates the claim and the delivery state of a decoded message, registers the claim with the queue,
// and makes the state the message's context.
func (d *deliverer) registerDelivery(
	ctx context.Context,
	msg *message.Message,
	row *queue.Row,
	origin rowformat.Origin,
) (*heldLease, *delivery.Delivery) {
	envelope := queueapi.EnvelopeOfRow(row.Envelope)
	key := inbox.Key{
		Consumer:       d.consumer,
		MessageID:      envelope.Message.UUID,
		Tenant:         envelope.Tenant,
		IdempotencyKey: envelope.IdempotencyKey,
		Digest:         row.Inbox.Digest,
	}
	claim := &heldLease{
		Lease:          row.Lease,
		Store:          d.source.queues.store,
		Key:            key,
		InRetryQueue:   rowformat.IsRetryQueue(d.queue),
		HasOrderingKey: envelope.OrderingKey != "",
		FailedBefore:   row.Rejections > 0,
		Acked:          msg.Acked(),
		queues:         d.source.queues,
		mayHaveCrashed: unexplainedClaims(row.Attempt, row.Rejections) > 0,
	}

	if !claim.InRetryQueue { // a retry has no inbox row to fence, so it is deduplicated like a broker's delivery
		key.Claim = claim
	}

	claim.Stored = delivery.Stored{
		Origin:       origin,
		Key:          key,
		Topic:        envelope.Topic,
		OrderingKey:  envelope.OrderingKey,
		Claim:        claim,
		IsRetry:      claim.InRetryQueue || row.Attempt > 1,
		HasFailed:    claim.FailedBefore,
		MustRun:      row.Inbox.MustRun,
		OnlyWaited:   neverWaited,
		Subscription: d.subscriptionCtx,
	}

	// Only such a row can have been stored merely to wait; see handleAck. onlyWaited asks the store whether it was.
	if claim.InRetryQueue && !claim.FailedBefore {
		claim.Stored.OnlyWaited = claim.onlyWaited
	}

	state := &delivery.Delivery{
		Context:  delivery.WithKey(introspect.WithKafkaValues(ctx, origin.KafkaValues), msg.UUID, key),
		Message:  msg,
		Original: delivery.Snapshot{UUID: msg.UUID, Payload: msg.Payload, Metadata: envelope.Message.Metadata},
		Stored:   &claim.Stored,
	}

	claim.state = state
	d.source.track(claim)

	// Middlewares can change msg in place, so the snapshot must not share its payload or metadata. msg is a
	// copy of envelope.Message. Middlewares never see envelope.Message, so the snapshot can use it as is.
	//
	// An empty payload has no bytes to change, and is taken from msg: database drivers do not distinguish nil from
	// empty, and Decode has restored that difference only in msg.
	if len(msg.Payload) > 0 {
		state.Original.Payload = envelope.Message.Payload
	}

	// The snapshot needs a clone only if the metadata of msg differs from that of envelope.Message: Decode removes the
	// library's header, and NewMessage can add entries such as the content type.
	if !maps.Equal(msg.Metadata, envelope.Message.Metadata) {
		state.Original.Metadata = maps.Clone(msg.Metadata)
	}

	msg.SetContext(state)

	// The application can read the envelope that it passed to Accept from the message. The idempotency key is flagged
	// as inherited, so that publishing the message does not reuse it. A broker's message gets no envelope, because it
	// had none on its first delivery.
	if !origin.Broker {
		// Options hold neither field, because outboxstore.FromMessage fills in both from its arguments. Message must
		// also be nil so that the options do not keep the message alive.
		envelope.Topic = ""
		envelope.Message = nil
		delivery.SetRowOptions(msg, delivery.Options{Envelope: envelope, KeyInherited: envelope.IdempotencyKey != ""})
	}

	return claim, state
}

// awaitAck waits until msg is acked or nacked, and reports whether it was acked.
//
// A canceled ctx alone does not end the wait, and neither does the end of the subscription, because the handler may
// still be running. awaitAck gives up and returns false once both have happened, or once the router has stopped waiting
// for handlers.
func (d *deliverer) awaitAck(ctx context.Context, msg *message.Message) (acked bool) {
	// The loop waits for each of the two channels in turn, so it ends only when both are closed.
	for _, done := range []<-chan struct{}{ctx.Done(), d.subscriptionCtx.Done()} {
		select {
		case <-msg.Acked():
			return true
		case <-msg.Nacked():
			return false
		case <-done:
		case <-d.routerInterrupt:
			// The router's interrupt also ends the subscription. Waiting for that lets finishDelivery see a shutdown
			// instead of a nack.
			<-d.subscriptionCtx.Done()
		}
	}

	select {
	case <-msg.Acked(): // the select above does not prefer an ack
		return true
	default:
		return false
	}
}

// handleAck handles the ack of a message that the inbox delivered. If a middleware acked it
// although the handler failed, the message is marked as dead. Otherwise it is completed: its row
// is marked as processed or, in the retry queue, deleted.
//
// The exception is a message that has only waited: a broker's message that was stored before its handler ran, as
// during a pause, and had not failed before this delivery. It is deleted instead of marked as dead, because an ack to
// the broker would have dropped it too.
func (d *deliverer) handleAck(claim *heldLease, state *delivery.Delivery, row *queue.Row) queue.Result {
	// The outcome is already stored, for example by the handler's transaction. finishDelivery has already handled a
	// stored failure.
	if claim.HasNothingToWrite() {
		return queue.Completed()
	}

	outcome, cause := state.Outcome()

	// The outcome is unknown if the application calls TryBegin itself instead of using the inbox
	// middlewares. Treat a rolled-back transaction as a failure of the handler.
	if outcome == delivery.Unknown && claim.RolledBack() {
		outcome = delivery.Failed
	}

	// The message is already acked, so the writes below must run even if its context is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(state), inboxtx.DetachedTimeout)
	defer cancel()

	queues := d.source.queues
	key := claim.Key

	// The stored message already includes the changes of the subscriber decorators. They run again on a retry, and one
	// of them may ack its own output as invalid. The message then never enters the inbox middlewares, and completing it
	// would lose it.
	ackedBeforeInbox := outcome == delivery.Unknown && state.Stored.Decorated && !state.Entry().IsRecorded

	isUnwanted := outcome == delivery.Filtered || outcome == delivery.Ignored

	var err error
	switch {
	// The stages have decided to delete the message unprocessed: it has only waited and a middleware has swallowed its
	// error, or it is a copy of another row. Only its failure count must be deleted here.
	case state.Stored.MustDelete.Load():
		err = queues.failures.Reset(ctx, key.Consumer, key.MessageID)

	case outcome == delivery.Failed, ackedBeforeInbox:
		err = d.buryAcked(ctx, claim, state, row, ackedReason(ackedBeforeInbox, cause))
		if err == nil {
			return queue.Released()
		}

	// An accepted message was acked without running the handler. Its inbox row is deleted, so that a later message with
	// the same ID is not skipped.
	case isUnwanted && !claim.InRetryQueue:
		err = queues.removeFiltered(ctx, claim)

	case isUnwanted, outcome == delivery.Duplicate:
		// The message may have no inbox row that shows it as processed. Delete its failure count, or it would still be
		// listed as retrying.
		err = queues.failures.Reset(ctx, key.Consumer, key.MessageID)
	}

	// ErrDuplicate means that Bury has found the message already processed or accepted, so this row can be completed.
	if err != nil && !errors.Is(err, delivery.ErrDuplicate) {
		return queue.Rejected(err)
	}

	return queue.Completed()
}

// ackedReason returns the error text for a message that was acked without being processed. cause is the
// handler's error, or nil.
func ackedReason(ackedBeforeInbox bool, cause error) string {
	reason := "acknowledged although its handler had failed, for example by a middleware that sent it to a dead-letter topic"
	if ackedBeforeInbox { // for example, a decoder that drops its own output as malformed
		reason = "the retry was acked before the inbox middlewares and the handler ran; if a subscriber decorator drops the message, apply that decorator only to the broker's subscriber, not to the inbox subscriber"
	}

	if cause != nil {
		reason += ": " + cause.Error()
	}
	return reason
}

// doubtAboutAck returns the reason not to run the dead hook of a message that was acked without being processed, or "".
func doubtAboutAck(state *delivery.Delivery) delivery.Doubt {
	if doubt := state.Verdict().Doubt; doubt != "" {
		return doubt
	}

	// Only a poison queue declares that the message has failed. Another middleware may regard the error as harmless.
	outcome, cause := state.Outcome()
	if outcome == delivery.Failed && !pipeline.Poisoned(state, state.Message, cause) {
		return delivery.DoubtSwallowed
	}

	return ""
}

// buryAcked marks a message that was acked without being processed as dead, with the content that it had
// before the middlewares ran.
func (d *deliverer) buryAcked(
	ctx context.Context,
	claim *heldLease,
	state *delivery.Delivery,
	row *queue.Row,
	reason string,
) error {
	details := delivery.Details{Origin: state.Stored.Origin, UUID: state.Original.UUID}

	// A doubt is a reason to think that the handler's work may have succeeded, although its run counts as a
	// failure. The dead hook could then undo a success, so it does not run, and the stored error says why.
	if doubt := doubtAboutAck(state); doubt != "" && details.DeadHook(ctx) != nil {
		details.NoHook = true
		reason = doubt.Explain(errors.New(reason)).Error()
	}

	key := claim.Key
	dead := inbox.Dead{
		Consumer:       key.Consumer,
		MessageID:      key.MessageID,
		Tenant:         key.Tenant,
		IdempotencyKey: key.IdempotencyKey,
		Topic:          row.Envelope.Topic,
		Payload:        state.Original.Payload,
		Metadata:       state.Original.Metadata,
		Error:          reason,
		Attempts:       row.Rejections + 1,
	}
	err := d.source.queues.retries.Bury(ctx, dead, details)
	if !errors.Is(err, delivery.ErrHadSuccess) {
		return err
	}

	// Only the store knows of an earlier delivery's success.
	details.NoHook = true
	dead.Error = delivery.DoubtSucceeded.Explain(errors.New(reason)).Error()
	return d.source.queues.retries.Bury(ctx, dead, details)
}
