package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/uow"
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
// already processed, the delivery is acked as a duplicate.
func Attempts(store FailureStore, cfg AttemptsConfig) message.HandlerMiddleware {
	a := newAttempts(store, cfg)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			defer msg.SetContext(msg.Context())
			return a.newTurn(msg, next, turnOptions{}).run()
		}
	}
}

func init() {
	pipeline.NewAttempts = func(store FailureStore, cfg AttemptsConfig) pipeline.Attempts { return newAttempts(store, cfg) }
}

func newAttempts(store FailureStore, cfg AttemptsConfig) *attempts {
	cfg.setDefaults()
	cfg.Max = cmp.Or(cfg.Max, DefaultAttempts)
	a := &attempts{store: store, cfg: cfg, metrics: telemetry.NewInbox(cfg.MeterProvider), rescues: make(chan struct{}, maxRescues)}
	a.ids.Functions, a.keepsPayloads = cfg.functions(), logIDReused.Rejected(cfg.Logger)
	a.pauses.ends.Limit = maxBackoffs
	a.postponer, _ = unwrap.As[Postponer](store)
	a.seer, _ = unwrap.As[Seer](store)
	a.finder, _ = unwrap.As[finder](store)
	a.readCopy, a.moveCopy = identity.ReaderOf(store), identity.MoverOf(store)
	return a
}

type attempts struct {
	store     FailureStore
	postponer Postponer // nil if the store is not a Postponer
	seer      Seer      // nil if the store is not a Seer
	finder    finder    // nil if the store is not a finder
	cfg       AttemptsConfig
	metrics   *telemetry.Inbox
	pauses    pauses
	// phantoms counts empty messages on a plain Watermill router. A closing AMQP channel yields a
	// few spurious ones, so only a high count shows that a producer really sent an empty message.
	// Package router makes this distinction before the messages reach Attempts.
	phantoms transport.EmptyCounter
	ids      identity.Resolver
	payloads identity.Payloads
	readCopy identity.CopyReader // nil for a custom store
	moveCopy identity.CopyMover  // also nil for the memory store
	// reusedIDs has the consumers for which payloads has found a reused ID.
	reusedIDs     sync.Map
	keepsPayloads bool // see delivery.Details
	// weakIsolation has the consumers whose dead hook has asked for a stricter level than it got.
	weakIsolation sync.Map
	// overdue has the failed messages whose ack came too late to reach the broker.
	overdue overdueMessages
	unacked failureCounts
	nacks   failureCounts // the uncounted failures that handlers have caused
	// rescues limits the concurrent calls of [turn.rescue], which stores a message that is near the
	// broker's delivery limit. Storing all prefetched messages concurrently would exhaust the
	// database's connections.
	rescues chan struct{}

	unfinished timedDeliveries
}

// Handle implements [pipeline.Attempts].
func (a *attempts) Handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	defer msg.SetContext(msg.Context())
	return a.newTurn(msg, next, turnOptions{canProbe: true}).run()
}

// StorePaused implements [pipeline.Attempts].
func (a *attempts) StorePaused(msg *message.Message, next message.HandlerFunc) bool {
	defer msg.SetContext(msg.Context())
	return a.newTurn(msg, next, turnOptions{canProbe: true, paused: true}).storePaused() == nil
}

type turnOptions struct {
	canProbe bool // next keeps a probe from the handler
	paused   bool // the message is stored instead of being handled
}

// turn is the state of one delivery in [Attempts].
type turn struct {
	*attempts
	turnOptions
	ctx       context.Context
	attempt   attemptContext // ctx points to it
	msg       *message.Message
	next      message.HandlerFunc
	record    identity.Record   // as identified before the application's middlewares
	entered   delivery.Snapshot // the message at that point
	queuedID  string            // the ID under which behind looked the message up
	rowID     string            // the ID under which the failed message was stored
	lastProbe *delivery.Probe   // nil if no probe has run
	skipHook  bool              // see errDropped
	spentHook bool              // the dead hook is recorded without running; see buryReused
	policy    RetryPolicy
	grace     time.Duration // see RetryPolicy.grace
	holdUntil time.Time
	timed     *timedDelivery // nil without an ack deadline
	// ordered is set if the subscription preserves the order through the retry queue; see
	// [delivery.Hold]. The blocked field then reports whether the inbox still has an unprocessed
	// message with this message's ordering key.
	ordered bool
	began   time.Time // set only if the message has an ordering key
	blocked func(context.Context) bool
}

// newTurn replaces the context of msg. The caller restores it.
func (a *attempts) newTurn(msg *message.Message, next message.HandlerFunc, options turnOptions) *turn {
	t := &turn{attempts: a, turnOptions: options, msg: msg, next: next, record: a.ids.Enter(msg)}
	t.record.Details.KeepPayloads = a.keepsPayloads && t.record.Delivery.Stored == nil
	t.attempt.Context, t.attempt.turn = msg.Context(), t
	t.ctx, t.entered = &t.attempt, delivery.Capture(msg)
	msg.SetContext(t.ctx)
	t.setPolicy()
	t.holdUntil = t.holdLimit(cmp.Or(t.policy.Hold, defaultHold))
	return t
}

// run handles the delivery. If an earlier message with the same ordering key is unprocessed, it
// stores the message for later. Otherwise it waits out any backoff and calls next, and calls next
// again after a failure whose backoff ends during this delivery.
func (t *turn) run() (_ []*message.Message, err error) {
	defer func() { err = t.finish(err) }()
	if t.hasAckDeadline() {
		if !t.awaitEarlier() {
			return nil, errOverlap
		}
		defer t.unfinished.remove(plain(t.record.Key), t.timed)
	}
	if t.rescue() {
		return nil, nil
	}
	if kept, err := t.keepOverdue(); kept || err != nil {
		return nil, err
	}
	kept, waits, err := t.behind()
	if kept || err != nil {
		return nil, err
	}
	if !t.resume() {
		return nil, errHeld
	}
	for {
		produced, err := t.deliver(waits)
		if !errors.Is(err, errDue) {
			t.noteOverdue(err)
			if err == nil {
				t.unacked.forget(t.record.Key)
			}
			return produced, err
		}
		t.entered.Restore(t.msg)
	}
}

func (t *turn) setPolicy() {
	p := RetryPolicy{CountBeforeStart: t.cfg.CountBeforeStart}
	if t.cfg.Retry != nil {
		p = t.cfg.Retry(t.msg)
	}
	t.grace = p.grace()
	switch {
	case p.MaxAttempts != 0:
	case len(p.Pauses) > 0:
		p.MaxAttempts = len(p.Pauses) + 1
	default:
		p.MaxAttempts = t.cfg.Max
	}
	if hold := t.record.Delivery.Hold; hold.Key != "" && !p.Aside && t.postponer != nil {
		t.ordered = true
		p.Aside, p.OrderingKey = !hold.Unacked, cmp.Or(p.OrderingKey, hold.Key)
	}
	t.policy = p
	t.setLane()
}

// errDue tells run that a failed delivery has waited out its backoff in the process, so the
// handler should run again.
var errDue = errors.New("the message's retry is due")

// deliver calls next once and acts on the result. waits is true if the retry queue holds a copy of
// this message that blocks later messages with the same ordering key. That copy is deleted if next
// succeeds.
func (t *turn) deliver(waits bool) ([]*message.Message, error) {
	d := t.record.Delivery
	if d.Stored != nil && d.Stored.Invalid != "" { // only its dead hook is retried
		cause := errors.New(d.Stored.Invalid)
		d.Report(delivery.Failed, cause)
		return nil, t.markInvalidDead(t.record, cause)
	}
	begun := t.begin()
	t.attempt.start(begun)
	if begun > t.policy.MaxAttempts && begun > 0 {
		err := t.markDead(t.record.WithOrigin(t.ctx, t.entered), begun-1, errBegun, logDeadAfterCrashes)
		if !errors.Is(err, inbox.ErrInFlight) {
			return nil, err
		}
		// The earlier delivery did not crash; it is still running. Continue to the inbox
		// middleware, which detects the concurrent delivery and keeps the handler from running
		// twice.
	}
	d.Report(delivery.Unknown, nil)
	sighting, produced, err := t.runSighted(t.next)
	t.msg.SetContext(t.ctx)
	t.observe(d)
	if outcome, _ := d.Outcome(); err == nil && outcome == delivery.Unknown && (t.record.Details.Probed || d.Probed.Load()) {
		return nil, t.markDroppedDead()
	}
	if err == nil {
		switch outcome, swallowed := d.Outcome(); {
		case outcome == delivery.Unknown && d.HasInbox:
			d.Report(delivery.Filtered, nil)
		case outcome == delivery.Failed && d.Stored != nil:
			return produced, t.markSwallowedDead(swallowed, begun > 0)
		case waits && outcome != delivery.Failed:
			t.retire()
		}
		if begun > 0 {
			t.adjust("forget", t.store.Forget)
		}
		return produced, t.checkReuse(sighting)
	}
	d.Report(delivery.Failed, err)
	if t.payloads.Differs(sighting, d) { // this message can replace the other in the retry queue
		t.warnOfReuse()
	}
	switch {
	case errors.Is(err, inbox.ErrPhantom) && unsent(t.msg, t.record.Key) && t.phantoms.Sent(message.SubscriberNameFromCtx(t.ctx)):
		return nil, t.markInvalidDead(t.record, unusableKey{inbox.ErrNoMessageID})
	case inbox.Transient(err) && !unusable(err):
		if begun > 0 {
			t.adjust("take back", t.store.Uncount)
		}
		return nil, t.uncounted(err)
	}
	return nil, t.failed(sighting, err, begun > 0)
}

// errHeld nacks a redelivered message that is still in its backoff, when the delivery has waited
// for as long as RetryPolicy.Hold allows or is interrupted, for example by a shutdown.
var errHeld = fmt.Errorf("%w: the message failed earlier and its retry is not due yet", inbox.ErrInterrupted)

// begin counts the delivery as failed in advance if CountBeforeStart is set, and returns the new
// failure count, or 0 if it did not count. Store errors are ignored: if the database is
// unavailable, [UnitOfWork] waits for it later in this delivery.
func (t *turn) begin() int {
	if !t.policy.CountBeforeStart || t.policy.MaxAttempts < 0 || t.record.Key.Validate() != nil || delivery.UnreadableIn(t.ctx) != nil {
		return 0
	}
	n, err := t.store.Fail(delivery.WithDetails(t.ctx, delivery.Details{Provisional: true}), t.record.Failure(errBegun, false))
	if err != nil {
		return 0
	}
	return n
}

var errBegun = errors.New("the delivery started but did not finish; the process may have crashed")

// adjust calls write to update the message's failure record, even if the delivery's context is
// canceled. Errors are only logged.
func (t *turn) adjust(operation string, write func(ctx context.Context, consumer, messageID string) error) {
	ctx, cancel := t.storeContext(t.record)
	defer cancel()
	key := t.record.Key
	t.logUncounted(write(ctx, key.Consumer, key.MessageID), operation, key)
}

// logUncounted logs a failed write of a failure record. It does nothing if err is nil.
func (a *attempts) logUncounted(err error, operation string, key inbox.Key) {
	if err != nil {
		logFailureNotRecorded.Log(a.cfg.Logger, err,
			fields(key).Add(watermill.LogFields{"operation": operation}))
	}
}

// logNextTry logs when a failed message will be retried.
func (a *attempts) logNextTry(key inbox.Key, topic string, attempts int, wait time.Duration, cause error) {
	logRetryScheduled.Log(a.cfg.Logger, fields(key).Add(watermill.LogFields{
		"topic": topic, "attempts": attempts, "next_try_in": wait.Round(time.Second / 10).String(), "next_try_at": time.Now().Add(wait).UTC().Format(time.RFC3339),
		"error": inbox.Clean(cause.Error(), shortErrorLength),
	}))
}

// storeContext returns the context for recording a failure. It is not canceled with the delivery's
// context.
func (t *turn) storeContext(r identity.Record) (context.Context, context.CancelFunc) {
	r.Details.Tenant = r.Key.Tenant
	return context.WithTimeout(delivery.WithDetails(context.WithoutCancel(t.ctx), r.Details), countTimeout)
}

func (t *turn) untilAvailable(call func() error) error {
	return retryLookup(t.ctx, t.policy.Ending, t.logUnavailable, call)
}

func (t *turn) logUnavailable(err error) {
	logDatabaseUnavailable.Log(t.cfg.Logger, err, fields(t.record.Key))
}

// Attempt returns the attempt number of the current delivery: the message's failed deliveries plus
// one, as MaxAttempts counts them. Pass it the message's context, also in a batch handler:
//
//	attempt, err := middleware.Attempt(msg.Context())
//
// Immediate retries share a number. Failures that do not count as attempts do not advance it. The
// number restarts at 1 when a dead message is replayed or redelivered.
//
// The first call in a delivery reads the failure count with one query, in the handler's transaction
// if there is one. With CountBeforeStart, no query is needed. Return any error from the handler.
//
// Outside a handler, Attempt returns 0 and no error. It returns [errors.ErrUnsupported] if the
// handler has no inbox, or if the inbox store cannot report the count.
func Attempt(ctx context.Context) (int, error) {
	d := delivery.In(ctx)
	n, _ := ctx.Value(attemptKey{}).(*attemptContext)
	if d == nil || n == nil && d.HasInbox { // a subscriber decorator runs before Attempts
		return 0, nil
	}
	if d.Probe != nil {
		d = d.Probe.Of
	}
	// An in-process broker can pass on the context of another handler's delivery.
	if n == nil || n.turn.record.Delivery != d || message.HandlerNameFromCtx(n) != message.HandlerNameFromCtx(ctx) {
		return 0, fmt.Errorf("attempt: the handler has no inbox, so its failures are not counted; enable the inbox for it: %w", errors.ErrUnsupported)
	}
	return n.number(ctx)
}

// finder reads failure counts; see [delivery.WithFailureCountOnly]. The stores of package
// inboxstore implement it.
type finder interface {
	Find(context.Context, inbox.Lookup) ([]inbox.Finding, error)
}

type attemptKey struct{}

// attemptContext is the context that [Attempts] passes on. It caches the attempt number.
type attemptContext struct {
	context.Context
	turn *turn

	mu     sync.Mutex
	known  int  // 0 until the number is known
	queued bool // a failure is counted under the ID that the message has in the retry queue
}

func (c *attemptContext) Value(key any) any {
	if key == (attemptKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// start begins an attempt. known is its number, or 0 if that must be read from the store.
func (c *attemptContext) start(known int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known, c.queued = known, c.turn.policy.Aside && len(c.turn.policy.Pauses) > 0
}

func (c *attemptContext) number(ctx context.Context) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known > 0 {
		return c.known, nil
	}
	t, r := c.turn, c.turn.record
	if r.Key.Validate() != nil { // such a message is dead after its first failure
		return 1, nil
	}
	if t.finder == nil {
		return 0, fmt.Errorf("attempt: the inbox store has no Find method to read the failure count: %w. %s", errors.ErrUnsupported, pipeline.UnwrapRemedy)
	}
	failures := 0
	for _, id := range r.CountedIDs(c.queued) {
		found, err := t.finder.Find(delivery.WithFailureCountOnly(ctx), inbox.Lookup{Consumer: r.Key.Consumer, MessageID: id})
		if err != nil {
			return 0, fmt.Errorf("attempt: %w", err)
		}
		for _, f := range found {
			if f.State != inbox.StateDead && f.State != inbox.StateEdited {
				failures = max(failures, f.Attempts)
			}
		}
	}
	if errors.Is(uow.AfterCommit(ctx, func() {}), uow.ErrJoined) {
		// A subscriber such as watermill-sql's redelivers a message in the same transaction, whose
		// snapshot can predate the failures.
		failures = max(failures, t.unacked.get(r.Key))
	}
	c.known = failures + 1
	return c.known, nil
}

// failureCounts remembers the failure counts that this process has recorded for messages that are
// still in their broker.
type failureCounts struct{ counts bounded.Map[inbox.Key, int] }

func (f *failureCounts) get(key inbox.Key) int {
	n, _ := f.counts.Get(plain(key))
	return n
}

func (f *failureCounts) set(key inbox.Key, n int) { f.counts.Set(plain(key), n) }
func (f *failureCounts) forget(key inbox.Key)     { f.counts.Delete(plain(key)) }
