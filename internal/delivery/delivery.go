package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Delivery is one delivery of a message to one handler, including its immediate retries. It is also the message's
// context, through which the stages share it. Except for HoldUntil and the atomic values, the exported fields are set
// before the application's middlewares run, and are read-only afterward.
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
	// LastRecordedFailure holds the last failure that the inbox store has added to the message's journal. The store
	// compares it with a new failure, so that it does not add the same entry twice.
	LastRecordedFailure atomic.Value
	// NackedForPause is set if the delivery ends because of a pause, so the nack is not a failure.
	NackedForPause atomic.Bool
	// DeadlineShortened is set if the message has used part of its ack deadline to wait, during a pause or between two
	// runs. A handler that then misses the deadline spends no attempt, because it did not have the whole time.
	DeadlineShortened atomic.Bool
	// FailureLogged is set once a failure of the handler has been logged. Package router then marks the returned error
	// as logged, so that it does not appear again in Watermill's log line.
	FailureLogged atomic.Bool
	// HoldUntil is the time until which the message may stay unacked. After a handler's nack, middleware.Attempts runs
	// again for the same unacked message, and reads HoldUntil so that the limit does not start over.
	HoldUntil time.Time
	// AfterJoin is set while the delivery runs in a joined transaction. It collects the functions that run if that work
	// succeeds. The inbox stage adds the increment of its metric for handled messages, for example.
	AfterJoin atomic.Pointer[[]func()]
	// Rejoin is set once a run has succeeded in a joined transaction. It calls a function in a savepoint of that
	// transaction, whose writes are not visible elsewhere yet. An outer stage uses it to check whether that transaction
	// contains the message's inbox row.
	Rejoin atomic.Pointer[func(context.Context, func(context.Context) error) error]

	// A retry from the inbox lacks the context values that the broker's subscriber has set for one message. While
	// inDecorators is set, [Delivery.Value] notes in decoratorReadTransport whether a decorator depends on such a
	// value.
	inDecorators           atomic.Bool // a broker's message is passing the subscriber decorators
	decoratorReadTransport atomic.Bool // a decorator has read a context value of the transport

	enclosesMiddlewares atomic.Bool // see EnclosingIn
	abandonedBy         atomic.Pointer[AbandonedError]
	halt                atomic.Pointer[Halt]      // see Halt
	conflict            atomic.Pointer[inbox.Key] // see RecordConflict
	compensation        compensation              // see ChecksHookRecords

	rehearsal atomic.Pointer[Rehearsal] // set only by package routertest

	bindHandlerOnce sync.Once   // sets handler
	handlerName     string      // Watermill's name of the handler; see OfMessage
	parentCache     parentCache // saves lookups in the parent context
	effects         Effects     // of the handler's latest run

	mu             sync.Mutex
	hasPipeline    bool      // a pipeline has adopted the delivery
	entry          Entry     // the identity before the application's middlewares
	confirmedKey   inbox.Key // as confirmed after the application's middlewares
	journal        journal
	runStorage     runStorage
	intakeMessages *intakeMessages // see RecordIntakeMessage

	rejectedContext context.Context // see RecordRejectedContext
	rerunCause      error           // see RequestRerun
	rollback        rollbackState

	correlationID    string // see NoteCorrelationID
	hasCorrelationID bool   // correlationID is set; it is empty if a middleware has removed the ID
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
	// Loopback is set if the stores must reject the messages that the handler sends to itself.
	Loopback *Loopback
	// BrokerTopic is the topic from which the handler receives a broker's messages, or "" if it reads only the inbox.
	BrokerTopic string
	// Subscription, if set, is the context of the subscription. Unlike per-message context values,
	// its values still exist when the inbox retries a message.
	Subscription context.Context
	// SeenUnderFormerName, if set, reports whether the consumer handled a message under its former name.
	SeenUnderFormerName func(context.Context, inbox.Key, *Firsts) (bool, error)
	// Ordering configures how a subscription preserves the order after a failure, by storing later
	// messages behind the failed one. It is set only for messages from a broker.
	Ordering OrderingPlan
	// NearDeliveryLimit is set if the message must be stored in the inbox before it is handled, because it is
	// close to the broker's delivery limit. At shutdown, or when a handler stops, the router also sets it for the last
	// messages of a subscriber that cannot requeue them, whatever their delivery count is.
	NearDeliveryLimit bool
	// AckIfStoredUnchanged is set for a redelivery from a subscriber that orders by key. If the inbox already stores the
	// unchanged message, the redelivery is acked without running the handler. Later messages may have run since, so
	// running it now would break the order.
	AckIfStoredUnchanged bool
	// AckIfStoredFirst is set if the subscriber delivers in order, or orders by key. A redelivery is then acked without
	// running the handler if its stored copy is the first of its ordering key; see [BehindOptions.AckIfStoredFirst].
	AckIfStoredFirst bool

	// SkipsStored is set if the router delivers no stored messages to the handler, as with EnableAccepted off. The
	// store then counts a failed redelivery of a message whose stored retry is due, because that retry may never run.
	SkipsStored bool

	// CancelsAtDeadline is set if the subscriber signals an overdue ack by canceling the message's
	// context, instead of giving that context a deadline.
	CancelsAtDeadline bool
	// AckDeadline is the time after which the broker's subscriber cancels the delivery, or 0 if it does not.
	AckDeadline time.Duration
	// NackDiscards, if set, reports whether a nack after the given error would discard a message that the broker should
	// redeliver.
	NackDiscards func(error) bool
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
	// KnownFromProducer is set if the message is known to come from a producer. Otherwise an empty message is assumed
	// to be spurious, like those that a closing AMQP channel yields.
	KnownFromProducer bool
	// FromInbox is set if the message comes from the inbox table rather than from a broker. No ack deadline and no
	// subscriber's transaction then apply to it.
	FromInbox bool
}

// ForConsumer returns the route of a new delivery to consumer.
func (r Route) ForConsumer(consumer string) Route {
	r.Consumer = consumer
	return r
}

// RouteIn returns the Route of the Delivery most recently added to ctx, or the zero Route.
func RouteIn(ctx context.Context) Route {
	if d := FromContext(ctx); d != nil {
		return d.Route
	}
	return Route{}
}

// FromContext returns the Delivery most recently added to ctx, or nil.
func FromContext(ctx context.Context) *Delivery {
	d, _ := ctx.Value(deliveryKey{}).(*Delivery)
	return d
}

// OfMessage returns the delivery of msg, or nil. It ignores the delivery of another handler, whose context an in-process
// broker can pass on with a message.
//
// A delivery that the inbox subscriber has created does not know its handler yet. The first call of OfMessage or
// [StoredOf] binds it to the handler that the context of msg names.
func OfMessage(msg *message.Message) *Delivery {
	if d := FromContext(msg.Context()); d != nil && d.bindAndMatchHandler(msg) {
		return d
	}
	return nil
}

// bindAndMatchHandler reports whether msg is on its way to the handler of d. If d has no handler yet, it binds d to the
// handler that the context of msg names.
func (d *Delivery) bindAndMatchHandler(msg *message.Message) bool {
	handler := message.HandlerNameFromCtx(msg.Context())
	return d.bindHandler(handler) == handler
}

// bindHandler makes name the delivery's handler, unless an earlier call has set one. It returns the name in force.
func (d *Delivery) bindHandler(name string) string {
	d.bindHandlerOnce.Do(func() { d.handlerName = name })
	return d.handlerName
}

// New starts a delivery from a broker and adds it to the context of msg.
func New(msg *message.Message, p Pipeline) *Delivery {
	ctx := msg.Context()
	d := &Delivery{
		Context:     ctx,
		Pipeline:    p,
		Original:    Capture(msg),
		Message:     msg,
		hasPipeline: true,
		parentCache: newParentCache(ctx),
	}
	d.bindHandler(message.HandlerNameFromCtx(d))

	// Watch the decorators' lookups only if they have yet to run. Without the subscription's context, Value could not
	// tell which values belong to this message alone.
	d.inDecorators.Store(p.Undecorated && p.Subscription != nil)

	msg.SetContext(d)
	return d
}

// Begin returns the Delivery for a message that is entering the middlewares. For a message from the inbox subscriber,
// it reuses the Delivery that the subscriber put in the context. For any other message, it creates one. If the stored
// row already includes the changes of the subscriber decorators, which have just run again, Begin also resets msg to
// the stored version.
func Begin(msg *message.Message, p Pipeline) *Delivery {
	d := OfMessage(msg)
	if d == nil || d.Stored == nil || !d.adopt(msg, p) {
		return New(msg, p)
	}

	if d.rowIncludesDecorators() {
		d.Original.Restore(msg)
	}

	return d
}

// adopt makes msg the Message and p the Pipeline of a delivery that the inbox subscriber has created, and sets
// hasPipeline. It changes nothing if another pipeline has adopted d, or if msg is not the stored message. It reports
// whether d is then the delivery of msg.
func (d *Delivery) adopt(msg *message.Message, p Pipeline) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.hasPipeline {
		return d.Message == msg
	}

	// A decorator can have replaced the message with a copy, which has the same UUID. If the row already includes the
	// decorators' changes, the UUID is not compared: a decorator may have changed it a second time, which [Begin]
	// undoes.
	isStoredMessage := d.Message == msg || msg.UUID == d.Original.UUID || d.rowIncludesDecorators()
	if !isStoredMessage {
		return false
	}

	d.Message = msg
	d.Pipeline = p
	d.hasPipeline = true
	return true
}

// rowIncludesDecorators reports whether the stored message already includes the changes of Watermill's subscriber
// decorators. That is the case for a broker's message that was copied after the decorators had run. The decorators run
// again when the inbox delivers the message, so the caller must undo those repeated changes.
func (d *Delivery) rowIncludesDecorators() bool {
	return d.Stored != nil && d.Stored.Broker && !d.Stored.Undecorated
}

// AfterDecorators is called after Watermill's subscriber decorators have run. If a decorator
// replaced the delivered message with a different one, it starts a new Delivery for msg. If msg
// comes from an inbox row that already includes the decorators' changes, it undoes the repeated
// changes instead. uuidIsID is true if the UUID is the message ID, so that an unchanged UUID
// identifies the same message.
func AfterDecorators(msg *message.Message, uuidIsID bool) {
	d := OfMessage(msg)
	if d == nil {
		return
	}

	// Later lookups in the context are not those of a decorator, so Value must stop noting them.
	d.inDecorators.Store(false)

	if d.rowIncludesDecorators() {
		d.Original.Restore(msg)
		return
	}

	if d.isSameMessage(msg, uuidIsID) {
		return
	}

	p := d.Pipeline
	p.Undecorated = false // the new delivery's Original includes the decorators' changes
	New(msg, p)
}

// isSameMessage reports whether msg, the result of the subscriber decorators, is still the message of d.
func (d *Delivery) isSameMessage(msg *message.Message, uuidIsID bool) bool {
	if d.Message == msg {
		return true
	}

	if d.Stored == nil {
		return uuidIsID && msg.UUID == d.Original.UUID
	}

	// The message from the row may lack its real UUID if the library has generated the row's ID, or if the row held the
	// message undecoded. A different UUID then does not show a different message.
	return d.Stored.GeneratedID || d.Stored.DecodedPayload != nil || msg.UUID == d.Original.UUID
}

// Ensure returns the Delivery of msg, and begins one if msg has none. That happens, for example,
// when the middlewares are used without package router or middleware.Chain.
func Ensure(msg *message.Message) *Delivery {
	if d := OfMessage(msg); d != nil && d.isUnderwayFor(msg) {
		return d
	}
	return Begin(msg, Pipeline{Route: RouteIn(msg.Context())})
}

// isUnderwayFor reports whether a pipeline has begun d, and msg still has the UUID with which d entered the
// application's middlewares, if it has entered them. Another UUID means that a middleware has derived a new message,
// which needs a separate Delivery.
func (d *Delivery) isUnderwayFor(msg *message.Message) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hasPipeline && (!d.entry.IsRecorded || d.entry.UUID == msg.UUID)
}
