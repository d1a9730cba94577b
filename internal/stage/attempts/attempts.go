package attempts

import (
	"cmp"
	"context"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/txlimit"
)

// This file has the API of [Stage], and the state that its deliveries share. Each delivery gets an [executor],
// which has the logic.

// Store counts failed deliveries and stores dead letters. It mirrors middleware.FailureStore.
type Store interface {
	inboxkey.Store
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
	storeapi.SealedInbox
}

// Config mirrors middleware.AttemptsConfig, which documents the fields.
type Config struct {
	inboxkey.Config
	Max              int
	CountBeforeStart bool
	Retry            PolicyFunc
	OnDead           delivery.DeadHook
}

// PolicyFunc returns the policy for a message.
//
// crowded may be nil. Otherwise it is closed when the failed delivery, kept unacked during its backoff, is delaying other
// messages. The message then moves to the retry queue.
type PolicyFunc func(*message.Message) (policy Policy, crowded <-chan struct{})

// DefaultMax is the default number of failed deliveries after which a message is dead.
const DefaultMax = 5

// New returns the stage for a handler whose middlewares are unknown. middleware.Attempts states the guarantees.
func New(store Store, cfg Config) *Stage {
	cfg.SetDefaults()
	cfg.Max = cmp.Or(cfg.Max, DefaultMax)

	a := &Stage{
		store:             store,
		protocol:          storeapi.InboxOf(store),
		cfg:               cfg,
		metrics:           telemetry.NewInbox(cfg.MeterProvider),
		forcedStoreSlots:  make(chan struct{}, maxForcedStores),
		checksHookRecords: cfg.OnDead != nil,
	}
	a.hookLimit.Logger = cfg.Logger
	a.ids.KeyFunctions = cfg.Functions()
	a.backoffs.ends.Limit = maxBackoffs

	// These four maps have a limited size, and evict a random entry when they are full. A broker redelivers failed
	// messages in the same order, so evicting the oldest entry would always forget the message that arrives next.
	a.backoffs.ends.EvictRandom = true
	a.nackCounts.counts.EvictRandom = true
	a.unackedAttempts.counts.EvictRandom = true
	a.lostLeaseCounts.counts.EvictRandom = true

	return a
}

// NewInPipeline is like [New] for package router and middleware.Chain. They know whether the application has
// middlewares, which could change a message's tenant or idempotency key.
func NewInPipeline(store Store, cfg Config, application pipeline.Application) *Stage {
	a := New(store, cfg)

	// Without middlewares, a message keeps the identity with which it was delivered.
	a.ids.HasNoMiddlewares = application.HasNoMiddlewares

	a.hasCustomID = application.HasCustomID
	a.checksHookRecords = a.checksHookRecords || application.IsLeased

	// The lookup costs a query and a connection, and only spares the middlewares an error.
	a.skipsCopiesEarly = !application.HasNoMiddlewares && !application.HasJoiner

	return a
}

// Stage counts the failed deliveries of a handler, and holds, stores or buries their messages. Its fields are the
// state that those deliveries share.
type Stage struct {
	store          Store // as the application has passed it, for the exported methods
	protocol       storeapi.Inbox
	cfg            Config
	metrics        *telemetry.Inbox
	loggedWarnings sync.Map // the events and consumers that recordFirstWarning has seen

	checksHookRecords bool // see [delivery.Delivery.CheckHookRecords]
	skipsCopiesEarly  bool // see [executor.skipCopyIfCompensated]
	hasCustomID       bool // see [pipeline.Application]

	ids identity.Resolver // identifies a message before the application's middlewares

	// emptyMessages counts empty messages on a plain Watermill router. A closing AMQP channel yields a
	// few spurious ones, so only a high count shows that a producer really sent an empty message.
	// Package router makes this distinction before the messages reach this stage.
	emptyMessages broker.EmptyCounter
	// hookLimit subjects the transactions of the dead hook to the pool's limit.
	hookLimit txlimit.Limit
	// forcedStoreSlots limits the concurrent calls of [queuer.forceStore]. Storing all prefetched messages concurrently
	// would exhaust the database's connections.
	forcedStoreSlots chan struct{}

	// The remaining fields are what this process remembers about messages between their deliveries.
	backoffs        unackedBackoffs
	unackedAttempts failureCounts   // the attempts of failed messages that remain in their broker
	nackCounts      failureCounts   // the uncounted failures that handlers have caused
	lostLeaseCounts failureCounts   // the leases that leased handlers have lost
	timedDeliveries timedDeliveries // the running deliveries that have an ack deadline
	messageLocks    messageLocks    // the running deliveries under CountBeforeStart
	overdue         overdueMessages // the messages that were stored after their ack deadline

	// summaries caches which IDs and ordering keys have stored messages, which saves a lookup per delivery. A delivery
	// that may have stored a message must invalidate the cache, or a later message could overtake the stored one.
	summaries delivery.Summaries
}

// Wrap is the stage as a middleware, for use outside a pipeline.
func (a *Stage) Wrap(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		return a.Handle(msg, next)
	}
}

// Handle implements [pipeline.Attempts]. It runs one delivery, and then restores the context of msg.
func (a *Stage) Handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	defer msg.SetContext(msg.Context())

	e := newExecutor(a, msg)
	if a.checksHookRecords {
		next = e.skippingCompensated(next)
	}
	return e.handle(next)
}

// StorePaused implements [pipeline.Attempts]. It stores the message of a paused consumer in the retry queue without
// running it, and reports whether it did. Like Handle, it restores the context of msg, which newExecutor replaces.
func (a *Stage) StorePaused(msg *message.Message) bool {
	defer msg.SetContext(msg.Context())
	defer a.summaries.Invalidate() // a cached summary lacks the message that is stored here
	return newExecutor(a, msg).queuer.storePaused()
}

// MayDeadLetter implements [pipeline.Attempts]. It reports whether a failed delivery may go to the dead-letter topic.
// It must not if the message is processed or a duplicate, or if the delivery is halted or has lost its lease.
func (a *Stage) MayDeadLetter(msg *message.Message) bool {
	e := executorOf(msg)
	if e == nil {
		return true
	}

	d := e.record.Delivery
	if d.Halted() != nil { // only the dead row keeps the message from being mistaken for a duplicate
		return false
	}

	if d.Verdict().SucceededInside {
		// A run has processed or skipped the message, and a middleware has failed afterwards. If the message is an
		// accepted one (Key.Claim is set), that run has finished its row, which a lookup would not show, so the run's
		// result is trusted. Any other message is dead-lettered unless the store confirms that it is processed.
		return e.record.Key.Claim == nil && !e.isConfirmedKeyDuplicate()
	}

	if d.Stored != nil && delivery.IsClaimLost(context.WithoutCancel(e.ctx), d.Stored.Claim, delivery.LeaseQueryTimeout) {
		return false
	}

	return !e.isDuplicateFailedInMiddleware()
}

// CheckIdentity implements [pipeline.Attempts].
func (a *Stage) CheckIdentity(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if err := a.reportAmbiguousID(msg); err != nil {
			return nil, err
		}
		if err := a.dropIfCopyOfFailed(msg); err != nil {
			return nil, err
		}
		return next(msg)
	}
}

// reportAmbiguousID warns once per consumer if a Kafka record's ID depends on which subscriber delivers it; see
// [identity.UUIDAmbiguous]. Under Config.Strict, each such record fails permanently.
func (a *Stage) reportAmbiguousID(msg *message.Message) error {
	// Only the application's MessageID function can make an ID ambiguous.
	if !a.hasCustomID || !a.ids.AmbiguousID(msg) {
		return nil
	}

	consumer := a.cfg.Consumer(msg)
	about := watermill.LogFields{"consumer": consumer}
	if a.recordFirstWarning(identity.LogIDAmbiguous.Event, consumer) {
		identity.LogIDAmbiguous.Log(a.cfg.Logger, about)
	}

	// Err returns the warning as an error under Config.Strict, and nil otherwise.
	if err := identity.LogIDAmbiguous.Err(a.cfg.Logger, about); err != nil {
		delivery.OfMessage(msg).RefuseRun(msg, err)
		return failure.Permanent(err)
	}

	return nil
}

// recordFirstWarning returns true only in its first call for an event and a consumer. The caller then logs the warning,
// which would otherwise repeat for every message.
func (a *Stage) recordFirstWarning(event, consumer string) bool {
	_, logged := a.loggedWarnings.LoadOrStore([2]string{event, consumer}, true)
	return !logged
}
