// Package delivery carries the state of one delivery between the subscriber, the middlewares and
// the store. The state travels in the message's context, because the application's middlewares run
// between these layers.
package delivery

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Delivery is one delivery of a message to one handler, including its immediate retries. The
// exported fields are set before the application's middlewares run, and are read-only afterward.
type Delivery struct {
	context.Context // embedding the parent saves an allocation per message
	Pipeline

	// Stored is set if the inbox delivers the message, and nil if a broker does.
	Stored *Stored
	// Original is a copy of the message from the start of the delivery, before any middleware
	// changed it. If the delivery fails, this copy is stored for the retry or as the dead letter.
	Original Snapshot
	// Message points to the message with which the delivery began. It is not a copy.
	Message *message.Message
	// Recorded holds the last failure that the inbox store has added to the message's history.
	Recorded atomic.Value
	// Pause is safe for concurrent use, and can change at any time.
	Pause Pause
	// PassedOn is set once the application's middlewares may have passed the message on without its being
	// processed: in a failed run, or in a probe.
	PassedOn atomic.Bool
	// Shortened is set if a consumer pause or a nacked delivery has used part of the ack deadline. A handler that
	// misses such a deadline spends no attempt.
	Shortened atomic.Bool
	// FailureLogged is set once a failure of the handler has been logged.
	FailureLogged atomic.Bool
	// Uncommitted is set if the latest failed run of the handler has ended in an [UncommittedError]. The application's
	// middlewares can replace that error.
	Uncommitted atomic.Bool
	// HoldUntil passes the hold limit from one run of middleware.Attempts to the next.
	HoldUntil time.Time
	// BeforeCommit, if set, runs in the transaction that records a key as processed, after the handler has succeeded.
	BeforeCommit atomic.Pointer[func(context.Context, inbox.Key) error]
	// AfterJoin is set while the delivery runs in a joined transaction. It collects the functions that
	// run if that work succeeds.
	AfterJoin atomic.Pointer[[]func()]
	// Rejoin is set once a run has succeeded in a joined transaction. It calls a function in a savepoint of that
	// transaction, whose writes are not visible elsewhere yet.
	Rejoin atomic.Pointer[func(context.Context, func(context.Context) error) error]

	decorating    atomic.Bool // a broker's message is passing the subscriber decorators
	transportRead atomic.Bool // a decorator has read a context value of the transport

	bind    sync.Once // sets handler
	handler string
	parent  parentCache

	mu           sync.Mutex
	begun        bool // a pipeline has adopted the delivery
	entry        Entry
	key          inbox.Key // as confirmed after the application's middlewares
	parts        []string  // see Parts
	firstID      *string   // see IsFirst
	outcome      Outcome
	cause        error
	runs         Runs
	failedInside bool
	passedInside bool

	correlationID    string // see NoteCorrelationID
	correlationNoted bool   // correlationID is set; it is empty if a middleware has removed the ID
}

// Pipeline describes the chain of middlewares through which a delivery passes.
type Pipeline struct {
	Route
	// Undecorated is set if the Delivery is created before Watermill's subscriber decorators run,
	// so that Original does not include their changes.
	Undecorated bool
	// HasInbox is set if the handler's middlewares are known to include one that deduplicates, such
	// as middleware.Inbox.
	HasInbox bool
	// Subscription, if set, is the context of the subscription. Unlike per-message context values,
	// its values still exist when the inbox retries a message.
	Subscription context.Context
	// SeenFormerly, if set, reports whether the consumer handled a message under its former name.
	SeenFormerly func(context.Context, inbox.Key) (bool, error)
	// Hold configures how a subscription preserves the order after a failure, by storing later
	// messages behind the failed one. It is set only for messages from a broker.
	Hold Hold
	// Rescue is set if the message must be stored in the inbox before it is handled, because it is
	// close to the broker's delivery limit.
	Rescue bool
	// KeepIdentical is set for a redelivery from a subscriber that orders by key. If the inbox already
	// stores the message, later messages may have run, so the handler must not run now.
	KeepIdentical bool
	// KeepFirst is set if the subscriber delivers in order, or orders by key; see [Queueing.KeepFirst].
	KeepFirst bool

	// CancelsAtDeadline is set if the subscriber signals an overdue ack by canceling the message's
	// context, instead of giving that context a deadline.
	CancelsAtDeadline bool
	// Discards, if set, reports whether a nack after the given error would discard a message that the
	// broker should redeliver.
	Discards func(error) bool
}

// Route describes where a message came from and which handler it is for. It is set when the message
// enters package router or middleware.Chain. New messages that a middleware or decorator creates
// from that message inherit it.
type Route struct {
	// Handler is package router's internal object for the handler that receives the message.
	Handler any
	// Consumer is the consumer name under which middleware.Chain deduplicates the message.
	Consumer string
	// Position is the message's sequence number in its subscription. It is used to restore the
	// order, because Watermill handles each message in a separate goroutine.
	Position uint64
	// Sent is set if the message is known to come from a producer. If Sent is false, an empty
	// message is assumed to be spurious, like those that a closing AMQP channel yields.
	Sent bool
	// FromInbox is set if the message comes from the inbox table rather than from a broker.
	FromInbox bool
	// Probe is set if the message must not reach the handler.
	Probe *Probe
}

// For returns the route of a new delivery to consumer, which does not inherit a probe.
func (r Route) For(consumer string) Route {
	r.Consumer, r.Probe = consumer, nil
	return r
}

// RouteIn returns the Route of the Delivery most recently added to ctx, or the zero Route.
func RouteIn(ctx context.Context) Route {
	if d := In(ctx); d != nil {
		return d.Route
	}
	return Route{}
}

// Stored describes the row from which the inbox delivers a message.
type Stored struct {
	rowformat.Origin
	Key         inbox.Key
	OrderingKey string
	// Claim is the store's lease on the row.
	Claim inbox.Claim
	// Retry is set if the row is in the retry queue, or the inbox has delivered it before.
	Retry bool
	// TimedOut reports whether the delivery has exceeded the subscriber's HandleTimeout.
	TimedOut func() bool
	// OnlyWaited reports whether a broker's message was stored before its handler ran, and has never failed.
	// Its first call can query the database.
	OnlyWaited func() (bool, error)
	// Failed is set if the message has spent an attempt since it was stored or replayed.
	Failed bool
	// ExpiredLeases is how often the message's lease has expired during a delivery. It can be 0 for a count below
	// [MinExpiredLeases].
	ExpiredLeases int
	// Dropped is set if the message must be deleted without being processed: it has only waited and a middleware has
	// swallowed its error, or it is the copy of another row.
	Dropped atomic.Bool
	// Start, if set, must be called before the handler runs. Until then, the message can be canceled.
	// After an error, the delivery must be nacked.
	Start func() error
	// Waited is how long the delivery has waited for the handler's in-flight limit, as a time.Duration.
	Waited atomic.Int64
	// Deadline is when HandleTimeout cancels the delivery, or zero if it does not apply.
	Deadline time.Time
	// Unreadable is set if the row holds a message that the broker's marshaler still cannot decode.
	Unreadable error
	// Decoded is the payload of a message that the row holds undecoded, once the marshaler has decoded it.
	Decoded []byte
}

// Entry holds a message's IDs and key as they were before the application's middlewares ran.
type Entry struct {
	UUID string
	// Key is the result of the application's MessageID and IdempotencyKey functions before its
	// middlewares run.
	Key inbox.Key
	// ID is the ID under which the message's failures are recorded. It is Key.MessageID if a broker
	// delivers the message, and the ID of the stored row if the inbox does.
	ID string
	// Set is true once [Delivery.Enter] has recorded the entry. Only middleware.Attempts does that,
	// so Set stays false if that middleware is not used.
	Set bool
}

// parentCache holds the properties of the parent context that every stage and statement reads. Each read would
// otherwise pass through all contexts of the subscriber. The zero value caches nothing.
type parentCache struct {
	handlerName any
	done        <-chan struct{} // the deadline is valid only if done is set
	deadline    time.Time
	hasDeadline bool
}

func cacheOf(ctx context.Context) parentCache {
	c := parentCache{handlerName: ctx.Value(handlerNameKey), done: ctx.Done()}
	c.deadline, c.hasDeadline = ctx.Deadline()
	return c
}

// Deadline implements context.Context.
func (d *Delivery) Deadline() (time.Time, bool) {
	if d.parent.done == nil {
		return d.Context.Deadline()
	}
	return d.parent.deadline, d.parent.hasDeadline
}

// Done implements context.Context.
func (d *Delivery) Done() <-chan struct{} {
	if d.parent.done == nil {
		return d.Context.Done()
	}
	return d.parent.done
}

type deliveryKey struct{}

// Value implements context.Context.
func (d *Delivery) Value(key any) any {
	if key == (deliveryKey{}) {
		return d
	}
	if d.parent.handlerName != nil && key == handlerNameKey {
		return d.parent.handlerName
	}
	value := d.Context.Value(key)
	if value != nil && d.decorating.Load() && !IsRouterKey(key) && d.Subscription.Value(key) == nil {
		d.transportRead.Store(true)
	}
	return value
}

// In returns the Delivery most recently added to ctx, or nil.
func In(ctx context.Context) *Delivery {
	d, _ := ctx.Value(deliveryKey{}).(*Delivery)
	return d
}

// Of returns the delivery of msg, or nil. It ignores the delivery of another handler, whose context
// an in-process broker can pass on with a message.
func Of(msg *message.Message) *Delivery {
	if d := In(msg.Context()); d != nil && d.belongsTo(msg) {
		return d
	}
	return nil
}

func (d *Delivery) belongsTo(msg *message.Message) bool {
	handler := message.HandlerNameFromCtx(msg.Context())
	return d.boundHandler(handler) == handler
}

// boundHandler returns the name of the delivery's handler, which is the argument of the first call.
func (d *Delivery) boundHandler(name string) string {
	d.bind.Do(func() { d.handler = name })
	return d.handler
}

// StoredOf returns the row from which the inbox delivers msg, or nil.
func StoredOf(msg *message.Message) *Stored {
	if d := In(msg.Context()); d != nil && d.Stored != nil && d.belongsTo(msg) {
		return d.Stored
	}
	return nil
}

// IsRetry reports whether the inbox is redelivering a message that was delivered before. d may be
// nil.
func (d *Delivery) IsRetry() bool { return d != nil && d.Stored != nil && d.Stored.Retry }

// Consumer returns the consumer name in the row of msg if the inbox delivers msg, regardless of
// which handler receives it. Otherwise it returns fallback.
func Consumer(msg *message.Message, fallback string) string {
	if stored := StoredOf(msg); stored != nil {
		return stored.Key.Consumer
	}
	return fallback
}

// New starts a delivery from a broker and adds it to the context of msg.
func New(msg *message.Message, p Pipeline) *Delivery {
	ctx := msg.Context()
	d := &Delivery{Context: ctx, Pipeline: p, Original: Capture(msg), Message: msg, begun: true, parent: cacheOf(ctx)}
	d.boundHandler(message.HandlerNameFromCtx(d))
	d.decorating.Store(p.Undecorated && p.Subscription != nil)
	msg.SetContext(d)
	return d
}

// Begin returns the Delivery for a message that is entering the middlewares. For a message from the
// inbox subscriber, it reuses the Delivery that the subscriber put in the context. For any other
// message, it creates one.
func Begin(msg *message.Message, p Pipeline) *Delivery {
	d := Of(msg)
	if d == nil || d.Stored == nil || !d.adopt(msg, p) {
		return New(msg, p)
	}
	if d.storedDecorated() {
		d.Original.Restore(msg)
	}
	return d
}

func (d *Delivery) adopt(msg *message.Message, p Pipeline) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.begun && (d.Message == msg || msg.UUID == d.Original.UUID || d.storedDecorated()) {
		d.Message, d.Pipeline, d.begun = msg, p, true
	}
	return d.Message == msg
}

// storedDecorated reports whether the stored message already includes the changes of Watermill's
// subscriber decorators. The decorators run again when the inbox delivers it, so the caller must
// undo those repeated changes.
func (d *Delivery) storedDecorated() bool {
	return d.Stored != nil && d.Stored.Broker && !d.Stored.Undecorated
}

// AfterDecorators is called after Watermill's subscriber decorators have run. If a decorator
// replaced the delivered message with a different one, it starts a new Delivery for msg. If msg
// comes from an inbox row that already includes the decorators' changes, it undoes the repeated
// changes instead. uuidIsID is true if the UUID is the message ID, so that an unchanged UUID
// identifies the same message.
func AfterDecorators(msg *message.Message, uuidIsID bool) {
	d := Of(msg)
	if d == nil {
		return
	}
	d.decorating.Store(false)
	switch {
	case d.storedDecorated():
		d.Original.Restore(msg)
	case d.Message == msg, d.Stored != nil && (d.Stored.GeneratedID || d.Stored.Decoded != nil):
	case msg.UUID == d.Original.UUID && (uuidIsID || d.Stored != nil):
	default:
		p := d.Pipeline
		p.Undecorated = false
		New(msg, p)
	}
}

// Ensure returns the Delivery of msg, and begins one if msg has none. That happens, for example,
// when the middlewares are used without package router or middleware.Chain.
func Ensure(msg *message.Message) *Delivery {
	if d := Of(msg); d != nil && d.continues(msg) {
		return d
	}
	return Begin(msg, Pipeline{Route: RouteIn(msg.Context())})
}

func (d *Delivery) continues(msg *message.Message) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.begun && (!d.entry.Set || d.entry.UUID == msg.UUID)
}

// Enter records the identity of the message before the application's middlewares run.
func (d *Delivery) Enter(entry Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	entry.Set = true
	d.entry, d.key, d.parts = entry, inbox.Key{}, nil
}

// Entry returns the identity recorded by Enter.
func (d *Delivery) Entry() Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.entry
}

// Confirm records the deduplication key that was computed after the application's middlewares ran.
// A later call replaces that key only while its message ID equals the delivered ID. If a middleware
// splits the message, the key of the first part with a new ID is therefore kept.
func (d *Delivery) Confirm(key inbox.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if key.Consumer != d.entry.Key.Consumer {
		return
	}
	if d.parts == nil && d.key.Consumer != "" && d.key.MessageID != key.MessageID {
		d.parts = []string{d.key.MessageID}
	}
	if d.parts != nil && d.parts[len(d.parts)-1] != key.MessageID {
		d.parts = append(d.parts, key.MessageID)
	}
	if d.key.Consumer == "" || d.key.MessageID == d.entry.ID {
		d.key = key
	}
}

// Parts returns the message IDs that Confirm has received, or nil unless they differ.
func (d *Delivery) Parts() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.parts)
}

// HasPartWithOwnID reports whether one of the Parts has the ID with which the message was delivered or stored.
func (d *Delivery) HasPartWithOwnID() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.parts, func(id string) bool {
		return id != "" && (id == d.entry.ID || id == d.entry.Key.MessageID || d.Stored != nil && id == d.Stored.DeliveredID)
	})
}

// Confirmed returns the key recorded by Confirm, and whether there is one.
func (d *Delivery) Confirmed() (inbox.Key, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.key, d.key.Consumer != ""
}

// IsFirst reports whether id equals the first ID passed to IsFirst during this delivery. If a
// middleware splits a message into several, this identifies the first of them.
func (d *Delivery) IsFirst(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.firstID == nil {
		d.firstID = &id
	}
	return *d.firstID == id
}

// Starter is implemented by the [inbox.Claim] of an inbox subscriber.
type Starter interface {
	// Start is called before each run of a handler that has no transaction. If the outcome is
	// [inbox.Fresh], the lease is current, and it is too late to cancel the message. The outcome is
	// [inbox.Duplicate] if the message is canceled, erased or processed.
	Start(ctx context.Context) (inbox.Outcome, error)
}

// Outcome is the result of a delivery. An ack does not imply success: failed messages are also
// acknowledged once they are stored or dead-lettered.
type Outcome string

const (
	// Unknown means that no middleware has reported an outcome for the current handler run yet.
	Unknown Outcome = ""
	// Handled means that the handler succeeded and its unit of work completed.
	Handled Outcome = "handled"
	// Duplicate means that the inbox already has the message or its idempotency key.
	Duplicate Outcome = "duplicate"
	// Failed means that the handler or a middleware returned an error.
	Failed Outcome = "failed"
	// Blocked means that the message was stored for later delivery, because an earlier message with
	// the same ordering key is still unprocessed.
	Blocked Outcome = "blocked"
	// Filtered means that an application's middleware returned success without calling the next
	// handler, so the message is acked without being handled or recorded in the inbox.
	Filtered Outcome = "filtered"
)

// Report records the outcome, and the cause of a failure. It does nothing on a nil delivery.
func (d *Delivery) Report(outcome Outcome, cause error) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.outcome, d.cause, d.failedInside = outcome, cause, d.failedInside && outcome == Failed
	d.passedInside = d.passedInside || outcome == Duplicate
}

// Leave records the result of the middleware that runs the handler and commits its work. The
// outcome is Failed if err is not nil. Otherwise it is Handled, unless the message was skipped as a
// Duplicate.
func (d *Delivery) Leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failedInside, d.passedInside = err != nil, err == nil; err != nil {
		d.outcome, d.cause = Failed, err
		d.PassedOn.Store(true) // a deduplicating middleware would drop the retry
		if !inbox.Transient(err) {
			d.Uncommitted.Store(errors.As(err, new(UncommittedError)))
		}
	} else if d.outcome != Duplicate {
		d.outcome = Handled
	}
}

// FailedInside reports whether the last run failed in the handler, its transaction or the
// deduplication, rather than in one of the application's middlewares around them.
func (d *Delivery) FailedInside() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failedInside
}

// PassedInside reports whether the latest run that reached the deduplication was handled or skipped as a duplicate.
func (d *Delivery) PassedInside() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.passedInside
}

// Outcome returns the most recently recorded outcome and its cause. d may be nil.
func (d *Delivery) Outcome() (Outcome, error) {
	if d == nil {
		return Unknown, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.outcome, d.cause
}

// Runs describes the calls that the application's middlewares have made to the next stage.
type Runs struct {
	Started bool  // there was a call
	LastErr error // as the middlewares received it; nil after a panic
	Failed  bool  // a call has returned an error that counts as an attempt
	Passed  bool  // a call has succeeded
}

// ForgetRuns is called before the application's middlewares run.
func (d *Delivery) ForgetRuns() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs = Runs{}
}

// StartRun records that the application's middlewares have passed the message on. d may be nil.
func (d *Delivery) StartRun() { d.EndRun(nil) }

// EndRun records the error that the application's middlewares receive. d may be nil.
func (d *Delivery) EndRun(err error) {
	if d == nil {
		return
	}
	failed := err != nil && !inbox.Transient(err)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs = Runs{Started: true, LastErr: err, Failed: d.runs.Failed || failed, Passed: d.runs.Passed}
}

// PassRun records that the application's middlewares receive a success. d may be nil.
func (d *Delivery) PassRun() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs.Passed = true
}

// Runs returns the runs since ForgetRuns.
func (d *Delivery) Runs() Runs {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.runs
}

// Interrupted reports whether the delivery is canceled for a reason that does not count as an attempt,
// such as a shutdown. d may be nil.
func (d *Delivery) Interrupted() bool {
	return d != nil && d.Err() != nil && !d.ExceededHandleTimeout() && !d.ExceededAckDeadline()
}

// ExceededHandleTimeout reports whether the inbox subscriber's HandleTimeout has expired. d may be nil.
func (d *Delivery) ExceededHandleTimeout() bool {
	return d != nil && d.Stored != nil && d.Stored.TimedOut()
}

// ExceededAckDeadline reports whether the handler had the whole ack deadline, and failed after it. d may be nil.
func (d *Delivery) ExceededAckDeadline() bool {
	outcome, _ := d.Outcome()
	return outcome == Failed && d.MissedAckDeadline() && !d.Shortened.Load()
}

// CorrelationKey is the metadata key of Watermill's CorrelationID middleware.
const CorrelationKey = "correlation_id"

// NoteCorrelationID records the current correlation ID of msg, which a middleware or the handler
// may have changed since the delivery began. d may be nil.
func (d *Delivery) NoteCorrelationID(msg *message.Message) {
	if d == nil {
		return
	}
	id := msg.Metadata[CorrelationKey]
	d.mu.Lock()
	defer d.mu.Unlock()
	d.correlationID, d.correlationNoted = id, true
}

type severalKey struct{}

// ForSeveral marks ctx, which derives from the context of one message, as serving several messages.
// It then has no correlation ID.
func ForSeveral(ctx context.Context) context.Context {
	return context.WithValue(ctx, severalKey{}, In(ctx))
}

// CorrelationID returns the correlation ID of the message that is being handled in ctx. handling is
// false if ctx does not belong to exactly one message.
func CorrelationID(ctx context.Context) (id string, handling bool) {
	d := In(ctx)
	if d == nil || ctx.Value(severalKey{}) == d {
		return "", false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.correlationNoted {
		return d.correlationID, true
	}
	return d.Original.Metadata[CorrelationKey], true
}
