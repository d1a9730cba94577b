package router

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/unreadable"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SubscriberConfig are the settings of one subscriber. Zero fields mean the router's settings. The
// functions must be pure and safe for concurrent use.
type SubscriberConfig struct {
	// Consumer is the name under which messages are remembered, unique among all that share the tables. Keep it from release
	// to release: a renamed consumer handles every message anew. Default: the handler's name, after that of Config.Service.
	Consumer string
	// MessageID gives the message's id. Default: its UUID.
	MessageID func(*message.Message) string
	// IdempotencyKey gives a second identity that the business knows, or "" for none, and the
	// tenant that scopes it. Default: none.
	IdempotencyKey func(*message.Message) (tenant, key string)
	// Redelivered reports whether the broker says that it has delivered the message before. Such a
	// delivery is looked up first, which skips a duplicate in one round trip. It is a hint: what it
	// says changes no outcome. Default: what the subscriber itself knows, as those of package
	// rabbitmq do, else whether that of watermill-amqp/v3 has marked the message.
	Redelivered func(*message.Message) bool
	// Joiner lets the handler work in the transaction with which the subscriber delivers, such as
	// wmsqluow.Joiner for watermill-sql. The subscriber commits it. Default: none, a transaction of
	// the delivery's own, whatever its context carries.
	Joiner uow.Joiner
	// Mode says how the handler runs. Default: Transactional.
	Mode Mode
	// Batch lets up to so many messages share a transaction: those that have come while others were being handled are handled one after
	// the other, with one insert of inbox rows and one commit. It is for handlers whose effects are in the database; see
	// [middleware.Shared]. A subscriber of package rabbitmq has enough messages in flight then, give others some by [Parallel]. At most
	// 1,000. Default: 1.
	Batch int
	// Lease is how long a message is held in Leased mode without a sign of life of its handler's
	// process; renewed after a quarter. At least 100 ms. Default: 1 min.
	Lease time.Duration
	// Retry is the policy for this handler's failures. Default: the router's, field by field; Pauses and MaxAttempts go together.
	Retry Retry
	// OrderingKey gives the key of a message whose order counts, for a subscriber that hands on one message of a key after the other. A failed
	// one waits in the inbox then, and until its next try later ones of its key wait behind it. That costs each message one
	// look-up more. "" is none. Default: none.
	OrderingKey func(*message.Message) string
	// EnableInbox and EnableOutbox win over the router's. Default: Auto, the router's setting.
	EnableInbox, EnableOutbox Switch
	// EnableAccepted lets the handler get accepted messages too. Default: Auto, the router's setting.
	EnableAccepted Switch
}

// Configure gives a subscriber settings of its own, wherever it is then used: with AddHandler or
// in a Watermill cqrs processor. Of two around one subscriber the outer one counts. Wrappers of your
// own belong inside of it: the router's checks at the start see through none but its own.
func Configure(subscriber message.Subscriber, cfg SubscriberConfig) message.Subscriber {
	if cfg.Batch > 1 && subscriber != nil {
		subscriber = forBatches(subscriber, 2*min(cfg.Batch, inboxstore.MaxBatch))
	}
	return &described{Subscriber: subscriber, describe: func(b *binding) {
		if !b.configured {
			b.cfg, b.configured = cfg, true
		}
	}}
}

// redeliverer is a subscriber that knows what [SubscriberConfig.Redelivered] asks.
type redeliverer interface {
	Redelivered(*message.Message) bool
}

// giver is a subscriber for which a nack may mean that the message is to go away, to a dead-letter
// exchange say. GiveBack is the nack of a message that is to come again.
type giver interface {
	GiveBack(*message.Message)
}

// described tells the router about the subscriber that it wraps. Watermill's router hands our
// decorator only its own wrapper, so the description travels the other way: the decorator puts an
// empty binding into the context of Subscribe, and every wrapper on the way inward fills its part.
type described struct {
	message.Subscriber
	describe func(*binding)
}

func (d *described) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if accepted, ok := ctx.Value(acceptedKey{}).(answerer); ok {
		// The messages' contexts come from this one, and a handler may subscribe with its message's.
		return accepted.Subscribe(context.WithValue(ctx, acceptedKey{}, true), topic)
	}
	if b := bindingFrom(ctx); b != nil && !b.settled { // else a handler subscribes with its message's context
		d.tell(b)
	}
	return d.Subscriber.Subscribe(ctx, topic)
}

// tell fills in what this wrapper knows, and what the subscriber inside of it does. That may be a wrapper of the
// application's around another one that is described: what it alone can do stays known.
func (d *described) tell(b *binding) {
	d.describe(b)
	b.origin = innermost(d)
	if own, ok := b.origin.(redeliverer); ok {
		b.redelivered = own.Redelivered
	}
	if own, ok := b.origin.(giver); ok {
		b.back = own.GiveBack
	}
}

// String is the wrapped subscriber's name, so that Watermill's logs and metrics keep it.
func (d *described) String() string { return telemetry.Component(d.Subscriber) }

// innermost is the subscriber inside all descriptions.
func innermost(subscriber message.Subscriber) message.Subscriber {
	for {
		d, ok := subscriber.(*described)
		if !ok {
			return subscriber
		}
		subscriber = d.Subscriber
	}
}

// goChannel is the one transport that cannot redeliver after a crash: what it holds dies with the
// process. Everything else, also a wrapped GoChannel, counts as a broker.
const goChannel = "gochannel.GoChannel"

// binding is what the router knows of one subscription.
type binding struct {
	topic string
	// handler and publishes are known at the start for handlers that were added by the router's
	// own methods; for others the handler's name comes with the first message.
	handler      string
	subscriber   string
	publisher    message.Publisher
	publishTopic string
	cfg          SubscriberConfig
	configured   bool
	unfit        error                       // why its subscriber cannot be used as it is
	missing      string                      // what the handler was added without: "subscriber", "function"
	redelivered  func(*message.Message) bool // what the subscriber itself knows
	back         func(*message.Message)      // the subscriber's own way to give a message back
	origin       message.Subscriber          // the one inside of our wrappers, if there are any
	arranged     bool                        // the inner middlewares are around its function already
	settled      bool                        // everything is told
	unread       *unreadable.Request         // for messages that the subscriber's marshaler cannot read
	unjoined     *sync.Once                  // says that its Joiner finds nothing
	over         chan struct{}               // closed when its handler gets nothing more, if [Router.arrangeLate] asks for it
	batch        *BatchConfig

	consumer      string
	former        string // see rowformat.ResolveConsumer
	formerRows    *formerRows
	seenFormerly  func(context.Context, inbox.Key) (bool, error) // nil without a former name
	served        *servedQueues
	inbox, outbox bool
	retry         Retry
	pauses        []time.Duration // between failed deliveries
	rejects       bool            // failed messages are the broker's, for its dead-letter exchange
	crowd         chan struct{}   // closed when a message comes while another one is being handled
	ending        chan struct{}   // closed when the subscription is about to end
	holds         time.Duration   // how long a delivery may be held, if that is known
}

// end is called once, when the handler gets nothing more.
func (b *binding) end() {
	if b.over != nil {
		close(b.over)
	}
}

type bindingKey struct{}

func bindingFrom(ctx context.Context) *binding {
	b, _ := ctx.Value(bindingKey{}).(*binding)
	return b
}

// giveBack nacks a message that was not handled through no fault of its own.
func (b *binding) giveBack(msg *message.Message) {
	if b.back != nil {
		b.back(msg)
	}
	msg.Nack()
}

// resolve settles the switches. An unknown subscriber counts as a broker.
func (r *Router) resolve(b *binding) {
	redelivers := b.subscriber != goChannel
	b.inbox = r.cfg.Inbox != nil && decide(b.cfg.EnableInbox, r.cfg.EnableInbox, redelivers)
	b.outbox = r.cfg.Outbox != nil && decide(b.cfg.EnableOutbox, r.cfg.EnableOutbox, redelivers)
	b.consumer, b.former = rowformat.ResolveConsumer(r.cfg.naming(b.handler, b.cfg.Consumer))
	b.seenFormerly = r.formerLookup(b)
	if b.formerRows == nil {
		b.formerRows = &formerRows{}
	}
	if b.unjoined == nil {
		b.unjoined = &sync.Once{}
	}
	b.retry = b.cfg.Retry.over(r.cfg.Retry)
	b.pauses = b.retry.pausesWithin(r.cfg.Retention)
	b.rejects = b.retry.Pauses == nil && b.retry.Aside != On && deadLetters(b.origin)
}

// resolveHandler fills in the name of a handler that was added to the embedded Watermill router, which stands in the
// context of its first message, and what follows from it.
func (r *Router) resolveHandler(b *binding, msg *message.Message) error {
	if b.handler != "" {
		return nil
	}
	b.handler = message.HandlerNameFromCtx(msg.Context())
	b.subscriber = message.SubscriberNameFromCtx(msg.Context())
	r.resolve(b)
	if b.inbox && b.origin == nil {
		r.logger.Info("WARNING: the router has not known this handler before its first message, so a failed one is delivered again at once, and a dead one that is replayed waits for ever. Give its subscriber to router.Configure",
			watermill.LogFields{"consumer": b.consumer, "topic": b.topic})
	}
	return r.claim(b)
}

// consumerFault says why the inbox could deliver no message under the consumer's name.
func (r *Router) consumerFault(b *binding) error {
	if fault := rowformat.ConsumerProblem(b.consumer); fault != "" && r.deliversAccepted(b) {
		return fmt.Errorf("the name of its consumer %s; set SubscriberConfig.Consumer to another one", fault)
	}
	return nil
}

// claim takes the consumer's name for a subscription. A name is one consumer's: with a second one
// each would skip what the other has handled.
func (r *Router) claim(b *binding) error {
	if !b.inbox || b.consumer == "" {
		return nil
	}
	r.metrics.Announce(b.consumer)
	r.mu.Lock()
	defer r.mu.Unlock()
	if other := r.consumers[b.consumer]; other != nil && other != b {
		return fmt.Errorf("router: the consumer name %q of topic %q is taken by a handler of topic %q: the second would skip what the first has handled; give each its own", b.consumer, b.topic, other.topic)
	}
	r.consumers[b.consumer] = b
	return nil
}

// unclaim frees the name: a handler may be stopped and added anew while the router runs.
func (r *Router) unclaim(b *binding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.served, b.served)
	if r.consumers[b.consumer] == b {
		delete(r.consumers, b.consumer)
	}
}

// consumerNames are the consumers that have an inbox and an open subscription.
func (r *Router) consumerNames() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.consumers))
}
