package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Burier stores dead letters, which are messages that cannot be handled. The stores of package
// inboxstore implement it.
type Burier interface {
	// Bury stores a message as dead. It returns [inbox.ErrInFlight] if the message is already
	// processed or another delivery is handling it.
	Bury(ctx context.Context, dead inbox.Dead) error
}

// FailureStore counts failed deliveries and stores dead letters for [Attempts]. The stores of
// package inboxstore implement it.
type FailureStore interface {
	Burier
	// Fail records a failed delivery and returns the message's total number of failed deliveries.
	Fail(ctx context.Context, f inbox.Failure) (attempts int, err error)
	// Uncount reverts the count of one delivery that was counted before its handler ran. See
	// [AttemptsConfig.CountBeforeStart].
	Uncount(ctx context.Context, consumer, messageID string) error
	// Forget resets the failure count of a message.
	Forget(ctx context.Context, consumer, messageID string) error
}

// AttemptsConfig configures [Attempts].
type AttemptsConfig struct {
	InboxConfig
	// Max is the number of failed deliveries after which a message is dead. A delivery counts once,
	// regardless of its immediate retries. If Max is negative, the number of deliveries is
	// unlimited, but a permanent error still makes the message dead.
	//
	// Defaults to 5.
	Max int
	// CountBeforeStart counts each delivery in a separate transaction before the handler runs, so
	// that a message that crashes the process eventually becomes dead. It costs two extra short
	// transactions per message.
	//
	// A success removes the count. If the last attempt crashes, the next delivery marks the message
	// as dead without running the handler, unless it is processed or another delivery is handling
	// it. In leased mode, the lease must expire first.
	//
	// By default, a delivery is counted after it has failed.
	CountBeforeStart bool
	// Retry returns the retry policy for a message. If Retry is set, [RetryPolicy.CountBeforeStart]
	// replaces [AttemptsConfig.CountBeforeStart]. Max applies only if the policy sets neither
	// MaxAttempts nor Pauses.
	//
	// By default there is no backoff: a failed delivery is nacked immediately.
	Retry func(*message.Message) RetryPolicy
	// OnDead runs in the transaction that marks a message as dead; see [DeadHook]. By default there
	// is no hook.
	OnDead DeadHook
}

// DefaultAttempts is the default number of failed deliveries after which a message is dead.
const DefaultAttempts = 5

// countTimeout limits a write that records a failure. Such a write continues after the delivery's
// context is canceled. The timeout allows for waiting on a busy connection pool.
const countTimeout = 30 * time.Second

// Attempts returns a middleware that counts a message's failed deliveries in the store, so that the
// count survives restarts. After [AttemptsConfig.Max] failed deliveries, or after a [Permanent]
// error, it stores the message as dead and acks the delivery. Place it outside [Retry].
//
// Errors for which [inbox.Transient] returns true are not counted. A message that its handler has
// nacked backs off nevertheless. If the count cannot be written, the delivery is nacked, so the
// message is not lost.
//
// A message whose ID or idempotency key cannot be stored is dead immediately. An invalid ID is
// replaced with a generated ID that begins with "invalid-". If a delivery fails but the message is
// already processed, the delivery is acked as a duplicate. It is kept instead if a middleware may have
// split the message, and only a part is processed.
func Attempts(store FailureStore, cfg AttemptsConfig) message.HandlerMiddleware {
	a := newAttempts(store, cfg)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			defer msg.SetContext(msg.Context())
			return a.newExecutor(msg, next, executorOptions{}).run()
		}
	}
}

func init() {
	pipeline.NewAttempts = func(store FailureStore, cfg AttemptsConfig) pipeline.Attempts { return newAttempts(store, cfg) }
}

func newAttempts(store FailureStore, cfg AttemptsConfig) *attemptsStage {
	onlyUUID := cfg.MessageID == nil && cfg.IdempotencyKey == nil
	cfg.setDefaults()
	cfg.Max = cmp.Or(cfg.Max, DefaultAttempts)
	a := &attemptsStage{store: store, cfg: cfg, metrics: telemetry.NewInbox(cfg.MeterProvider), rescues: make(chan struct{}, maxRescues)}
	a.ids.Functions, a.ids.OnlyUUID, a.keepsPayloads = cfg.functions(), onlyUUID, logIDReused.Rejected(cfg.Logger)
	a.backoffs.ends.Limit = maxBackoffs
	// A broker redelivers failed messages in the same order.
	a.backoffs.ends.EvictRandom, a.nacks.counts.EvictRandom, a.unacked.counts.EvictRandom = true, true, true
	a.retryQueue, _ = unwrap.As[Postponer](store)
	a.duplicates, _ = unwrap.As[Seer](store)
	a.finder, _ = unwrap.As[finder](store)
	a.readCopy, a.moveCopy = identity.ReaderOf(store), identity.MoverOf(store)
	a.parts = identity.PartStoreOf(store)
	return a
}

// attemptsStage is the state that the deliveries of one [Attempts] middleware share.
type attemptsStage struct {
	store      FailureStore
	retryQueue Postponer // nil if the store is not a Postponer
	duplicates Seer      // nil if the store is not a Seer
	finder     finder    // nil if the store is not a finder
	cfg        AttemptsConfig
	metrics    *telemetry.Inbox
	backoffs   backoffs
	// phantoms counts empty messages on a plain Watermill router. A closing AMQP channel yields a
	// few spurious ones, so only a high count shows that a producer really sent an empty message.
	// Package router makes this distinction before the messages reach Attempts.
	phantoms              transport.EmptyCounter
	ids                   identity.Resolver
	payloads              identity.Payloads
	readCopy              identity.CopyReader // nil for a custom store
	moveCopy              identity.CopyMover  // also nil for the memory store
	parts                 identity.PartStore  // nil for a custom store
	markReads, markWrites throttle
	// unconfirmed has the processed messages that Config.Strict keeps, because they may have further parts.
	unconfirmed failureCounts
	// reusedIDs has the consumers for which payloads has found a reused ID.
	reusedIDs     sync.Map
	ambiguousIDs  sync.Map // see warnOfAmbiguousID
	keepsPayloads bool     // see delivery.Details
	// weakIsolation has the consumers whose dead hook has asked for a stricter level than it got.
	weakIsolation sync.Map
	// overdue has the failed messages whose ack came too late to reach the broker.
	overdue overdueMessages
	unacked failureCounts
	nacks   failureCounts // the uncounted failures that handlers have caused
	// rescues limits the concurrent calls of [executor.rescue], which stores a message that is near the
	// broker's delivery limit. Storing all prefetched messages concurrently would exhaust the
	// database's connections.
	rescues chan struct{}

	unfinished timedDeliveries
	summaries  delivery.Summaries
}

// Handle implements [pipeline.Attempts].
func (a *attemptsStage) Handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	defer msg.SetContext(msg.Context())
	return a.newExecutor(msg, next, executorOptions{canProbe: true}).run()
}

// StorePaused implements [pipeline.Attempts].
func (a *attemptsStage) StorePaused(msg *message.Message, next message.HandlerFunc) bool {
	defer msg.SetContext(msg.Context())
	defer a.summaries.Invalidate()
	return a.newExecutor(msg, next, executorOptions{canProbe: true, paused: true}).storePaused() == nil
}

type executorOptions struct {
	canProbe bool // next keeps a probe from the handler
	paused   bool // the message is stored instead of being handled
}

// executor runs one delivery in [Attempts].
type executor struct {
	*attemptsStage
	executorOptions
	ctx          context.Context
	number       attemptContext // ctx points to it
	msg          *message.Message
	next         message.HandlerFunc
	record       identity.Record   // as identified before the application's middlewares
	entered      delivery.Snapshot // the message at that point
	queuedID     string            // the ID under which queueIfBlocked looked the message up
	rowID        string            // the ID under which the failed message was stored
	lastProbe    *delivery.Probe   // nil if no probe has run
	skipHook     bool              // see errDropped
	spentHook    bool              // the dead hook is recorded without running; see buryMaybeProcessed
	hasRemainder atomic.Bool       // keepRemainder has succeeded
	policy       RetryPolicy
	grace        time.Duration // see RetryPolicy.grace
	holdUntil    time.Time
	timed        *timedDelivery // nil without an ack deadline
	// ordered is set if the subscription preserves the order through the retry queue; see
	// [delivery.Hold]. The blocked field then reports whether the inbox still has an unprocessed
	// message with this message's ordering key.
	ordered bool
	began   time.Time // set only if the message has an ordering key
	blocked func(context.Context) bool
}

// newExecutor replaces the context of msg. The caller restores it.
func (a *attemptsStage) newExecutor(msg *message.Message, next message.HandlerFunc, options executorOptions) *executor {
	e := &executor{attemptsStage: a, executorOptions: options, msg: msg, next: next, record: a.ids.Enter(msg)}
	e.record.Details.KeepPayloads = a.keepsPayloads && e.record.Delivery.Stored == nil
	e.number.Context, e.number.executor = msg.Context(), e
	e.ctx, e.entered = &e.number, delivery.Capture(msg)
	msg.SetContext(e.ctx)
	e.setPolicy()
	e.holdUntil = e.holdLimit(cmp.Or(e.policy.Hold, defaultHold))
	return e
}

// run handles the delivery. If an earlier message with the same ordering key is unprocessed, it
// stores the message for later. Otherwise it waits out any backoff and calls next, and calls next
// again after a failure whose backoff ends during this delivery.
func (e *executor) run() (_ []*message.Message, err error) {
	defer func() {
		err = e.finish(err)
		if d := e.record.Delivery; !d.Hold.Arrived.IsZero() {
			if outcome, _ := d.Outcome(); err != nil || outcome != delivery.Handled && outcome != delivery.Filtered {
				e.summaries.Invalidate()
			}
		}
	}()
	if e.hasAckDeadline() {
		if !e.awaitEarlier() {
			return nil, errOverlap
		}
		defer e.unfinished.remove(messageKey(e.record.Key), e.timed)
	}
	if e.rescue() {
		return nil, nil
	}
	if kept, err := e.keepOverdue(); kept || err != nil {
		return nil, err
	}
	kept, hasCopy, err := e.queueIfBlocked()
	if kept || err != nil {
		return nil, err
	}
	if !e.awaitBackoff() {
		return nil, errHeld
	}
	for {
		produced, err := e.deliver(hasCopy)
		if !errors.Is(err, errDue) {
			e.noteOverdue(err)
			if err == nil {
				e.unacked.forget(e.record.Key)
			}
			return produced, err
		}
		e.entered.Restore(e.msg)
	}
}

func (e *executor) setPolicy() {
	p := RetryPolicy{CountBeforeStart: e.cfg.CountBeforeStart}
	if e.cfg.Retry != nil {
		p = e.cfg.Retry(e.msg)
	}
	e.grace = p.grace()
	switch {
	case p.MaxAttempts != 0:
	case len(p.Pauses) > 0:
		p.MaxAttempts = len(p.Pauses) + 1
	default:
		p.MaxAttempts = e.cfg.Max
	}
	if hold := e.record.Delivery.Hold; hold.Key != "" && !p.Aside && e.retryQueue != nil {
		e.ordered = true
		p.Aside, p.OrderingKey = !hold.Unacked, cmp.Or(p.OrderingKey, hold.Key)
	}
	if p.Aside && p.OrderingKey == "" && e.record.Delivery.Subscription == nil && e.slot() != nil { // package kafka without package router
		p.OrderingKey = rowformat.StorableKey(string(introspect.RecordIn(e.ctx).Key))
	}
	e.policy = p
	e.setOrderingKey()
}

// errDue tells run that a failed delivery has waited out its backoff in the process, so the
// handler should run again.
var errDue = errors.New("the message's retry is due")

// deliver calls next once and acts on the result. hasCopy is true if the retry queue holds a copy of
// this message that blocks later messages with the same ordering key. That copy is deleted if next
// succeeds.
func (e *executor) deliver(hasCopy bool) ([]*message.Message, error) {
	begun, ok, err := e.begin()
	if !ok {
		return nil, err
	}
	d := e.record.Delivery
	d.Report(delivery.Unknown, nil)
	next := e.next
	if d.Stored != nil {
		next = e.keepingRemainder(next)
	}
	sighting, produced, err := e.runSighted(next)
	e.msg.SetContext(e.ctx)
	e.observe(d)
	if err != nil {
		return nil, e.afterFailure(sighting, err, begun)
	}
	if outcome, _ := d.Outcome(); outcome == delivery.Unknown && (e.record.Details.Probed || d.Probed.Load()) {
		return nil, e.markDroppedDead()
	}
	switch outcome, swallowed := d.Outcome(); {
	case outcome == delivery.Unknown && d.HasInbox:
		d.Report(delivery.Filtered, nil)
	case outcome == delivery.Failed && d.Stored != nil:
		return produced, e.markSwallowedDead(swallowed, begun)
	case hasCopy && outcome != delivery.Failed:
		e.retire()
	}
	if begun {
		e.adjust("forget", e.store.Forget)
	}
	return produced, e.checkReuse(sighting)
}

// begin starts an attempt, and reports whether it was counted in advance. If ok is false, the message is
// dead instead, and err is the result of the delivery.
func (e *executor) begin() (counted, ok bool, err error) {
	if d := e.record.Delivery; d.Stored != nil && d.Stored.Invalid != "" { // only its dead hook is retried
		cause := errors.New(d.Stored.Invalid)
		d.Report(delivery.Failed, cause)
		return false, false, e.markInvalidDead(e.record, cause)
	}
	begun := e.countBeforeStart()
	e.number.start(begun)
	if begun > e.policy.MaxAttempts && begun > 0 {
		if err := e.loadMark(countTimeout); err != nil {
			return true, false, fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		err := e.markDead(e.record.WithOrigin(e.ctx, e.entered), begun-1, errBegun, logDeadAfterCrashes)
		if !errors.Is(err, inbox.ErrInFlight) {
			return true, false, err
		}
		// The earlier delivery did not crash; it is still running. Continue to the inbox
		// middleware, which detects the concurrent delivery and keeps the handler from running
		// twice.
	}
	return begun > 0, true, nil
}

// afterFailure returns the result of a delivery for which next has returned err.
func (e *executor) afterFailure(sighting identity.Sighting, err error, counted bool) error {
	d := e.record.Delivery
	d.Report(delivery.Failed, err)
	// A part of a split message that is still running can overwrite that outcome.
	defer e.summaries.Invalidate()

	if e.payloads.Differs(sighting, d) { // this message can replace the other in the retry queue
		e.warnOfReuse()
	}
	if checkErr := e.checkForParts(err); checkErr != nil {
		return errors.Join(err, checkErr)
	}
	if moved, moveErr := e.failRemainder(err); moved || moveErr != nil {
		return moveErr
	}
	switch {
	case errors.Is(err, inbox.ErrPhantom) && unsent(e.msg, e.record.Key) && e.phantoms.Sent(message.SubscriberNameFromCtx(e.ctx)):
		return e.markInvalidDead(e.record, unusableKey{inbox.ErrNoMessageID})
	case inbox.Transient(err) && !unusable(err):
		if counted {
			e.adjust("take back", e.store.Uncount)
		}
		return e.uncounted(err)
	}
	return e.failed(sighting, err, counted)
}

// errHeld nacks a redelivered message that is still in its backoff, when the delivery has waited
// for as long as RetryPolicy.Hold allows or is interrupted, for example by a shutdown.
var errHeld = fmt.Errorf("%w: the message failed earlier and its retry is not due yet", inbox.ErrInterrupted)

// countBeforeStart counts the delivery as failed in advance if CountBeforeStart is set, and returns the new
// failure count, or 0 if it did not count. Store errors are ignored: if the database is
// unavailable, [UnitOfWork] waits for it later in this delivery.
func (e *executor) countBeforeStart() int {
	if !e.policy.CountBeforeStart || e.policy.MaxAttempts < 0 || e.record.Key.Validate() != nil || delivery.UnreadableIn(e.ctx) != nil {
		return 0
	}
	n, err := e.store.Fail(delivery.WithStoreOptions(e.ctx, delivery.Details{Provisional: true}), e.record.Failure(errBegun, false))
	if err != nil {
		return 0
	}
	return n
}

var errBegun = errors.New("the delivery started but did not finish; the process may have crashed")

// adjust calls write to update the message's failure record, even if the delivery's context is
// canceled. Errors are only logged.
func (e *executor) adjust(operation string, write func(ctx context.Context, consumer, messageID string) error) {
	ctx, cancel := e.storeContext(e.record)
	defer cancel()
	key := e.record.Key
	e.logUncounted(write(ctx, key.Consumer, key.MessageID), operation, key)
}

// logUncounted logs a failed write of a failure record. It does nothing if err is nil.
func (a *attemptsStage) logUncounted(err error, operation string, key inbox.Key) {
	if err != nil {
		logFailureNotRecorded.Log(a.cfg.Logger, err,
			fields(key).Add(watermill.LogFields{"operation": operation}))
	}
}

// logNextTry logs when a failed message will be retried.
func (a *attemptsStage) logNextTry(key inbox.Key, topic string, attempts int, wait time.Duration, cause error) {
	logRetryScheduled.Log(a.cfg.Logger, fields(key).Add(watermill.LogFields{
		"topic": topic, "attempts": attempts, "next_try_in": wait.Round(time.Second / 10).String(), "next_try_at": time.Now().Add(wait).UTC().Format(time.RFC3339),
		"error": inbox.Clean(cause.Error(), shortErrorLength),
	}))
}

// storeContext returns the context for recording a failure. It is not canceled with the delivery's
// context.
func (e *executor) storeContext(r identity.Record) (context.Context, context.CancelFunc) {
	r.Details.Tenant = r.Key.Tenant
	return context.WithTimeout(delivery.WithStoreOptions(context.WithoutCancel(e.ctx), r.Details), countTimeout)
}

func (e *executor) untilAvailable(call func() error) error {
	return retryLookup(e.ctx, e.policy.Ending, e.logUnavailable, call)
}

func (e *executor) logUnavailable(err error) {
	logDatabaseUnavailable.Log(e.cfg.Logger, err, fields(e.record.Key))
}
