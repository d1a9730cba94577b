package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Burier keeps messages that cannot be handled. The stores of package inboxstore fit.
type Burier interface {
	// Bury returns inbox.ErrInFlight when another delivery of the message is being handled or was.
	Bury(ctx context.Context, dead inbox.Dead) error
}

// FailureStore is what [Attempts] needs of an inbox. The stores of package inboxstore fit.
type FailureStore interface {
	Burier
	// Fail counts a failed delivery and returns how many of the message's deliveries have failed.
	Fail(ctx context.Context, f inbox.Failure) (attempts int, err error)
	// Uncount takes back the count of a delivery that was counted as it began.
	Uncount(ctx context.Context, consumer, messageID string) error
	// Forget forgets the failures of a message.
	Forget(ctx context.Context, consumer, messageID string) error
}

// AttemptsConfig configures [Attempts].
type AttemptsConfig struct {
	InboxConfig
	// Max is the number of failed deliveries at which a message is dead. Each delivery counts once,
	// however often the retry policy tries it in the process. Default: 5; negative: never, only a
	// permanent failure makes it dead.
	Max int
	// CountBeforeStart counts a delivery before the handler runs, in a transaction of its own, so
	// that a message which kills the process is dead at last too. It costs two short transactions a
	// message. Default: a delivery is counted when it has failed.
	CountBeforeStart bool
	// Retry gives the policy of a message, which takes the place of Max and CountBeforeStart. Default: none, a failed delivery
	// is nacked at once.
	Retry func(*message.Message) RetryPolicy
}

// DefaultAttempts is the number of failed deliveries at which a message is dead.
const DefaultAttempts = 5

// countTimeout bounds a count, which runs although the delivery's context has ended. It leaves time to wait
// for a connection of a busy pool.
const countTimeout = 30 * time.Second

// Attempts counts the deliveries of a message that fail, across restarts, and keeps the message as a
// dead inbox row when there were Max of them, or when its error is [Permanent]; the delivery is
// acknowledged then. It belongs outside of the retry policy. Errors that are not the message's fault
// are not counted. When the count cannot be written the delivery is nacked, and nothing is lost.
//
// A message whose id or idempotency key cannot be stored is dead immediately. An invalid id is replaced by one that
// begins with "invalid-". A failed delivery of a message that is already handled is acknowledged as a duplicate.
func Attempts(store FailureStore, cfg AttemptsConfig) message.HandlerMiddleware {
	cfg.setDefaults()
	cfg.Max = cmp.Or(cfg.Max, DefaultAttempts)
	a := &attempts{store: store, cfg: cfg, metrics: telemetry.NewInbox(cfg.MeterProvider)}
	a.postponer, _ = unwrap.As[Postponer](store)
	a.seer, _ = unwrap.As[Seer](store)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) { return a.handle(msg, next) }
	}
}

type attempts struct {
	store     FailureStore
	postponer Postponer // nil if the store lacks the methods
	seer      Seer      // likewise
	cfg       AttemptsConfig
	metrics   *telemetry.Inbox
	pauses    pauses
	// phantoms are empty messages, on a plain Watermill router: that of package router knows more of them.
	phantoms transport.EmptyCounter
	ids      idChanges
}

// turn is one delivery on its way through [Attempts].
type turn struct {
	*attempts
	ctx       context.Context
	msg       *message.Message
	record    record            // as identified in front of the application's middlewares
	entered   delivery.Snapshot // the message at that point
	queuedID  string            // the id that behind has looked up
	policy    RetryPolicy
	grace     time.Duration // see RetryPolicy.grace
	holdUntil time.Time
}

// handle passes the delivery on, unless it is behind an earlier message of its ordering key or is still backing off.
func (a *attempts) handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	defer msg.SetContext(msg.Context())
	t := turn{attempts: a, msg: msg, record: a.enter(msg)}
	t.ctx, t.entered = msg.Context(), delivery.Capture(msg)
	t.setPolicy()
	kept, waits, err := t.behind()
	if kept || err != nil {
		return nil, err
	}
	t.holdUntil = time.Now().Add(cmp.Or(t.policy.Hold, defaultHold))
	if !t.resume() {
		return nil, errHeld
	}
	for {
		produced, err := t.deliver(waits, next)
		if !errors.Is(err, errDue) {
			return produced, err
		}
		t.entered.Restore(msg)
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
	t.policy, t.record.details.OrderingKey = p, p.OrderingKey
}

// errDue says that a failed message was held in its place until its next try.
var errDue = errors.New("the message's next try is due")

// deliver passes the message on once and acts on the result. waits is set if a retry of the message blocks its ordering key.
func (t *turn) deliver(waits bool, next message.HandlerFunc) ([]*message.Message, error) {
	d, begun := t.record.delivery, t.begin()
	if begun > t.policy.MaxAttempts && begun > 0 {
		err := t.markDead(t.withOrigin(t.record), begun-1, errBegun,
			"Message has ended the process too often and is kept as a dead inbox row; replay it when the cause is fixed")
		if !errors.Is(err, inbox.ErrInFlight) {
			return nil, err
		}
		// A counted delivery is still running. The inbox layer waits for it.
	}
	d.Report(delivery.Unknown, nil)
	produced, err := next(t.msg)
	t.msg.SetContext(t.ctx)
	t.detectChangedID()
	if err == nil {
		if outcome, _ := d.Outcome(); outcome == delivery.Unknown && d.HasInbox {
			d.Report(delivery.Filtered, nil)
		} else if waits && outcome != delivery.Failed {
			t.retire()
		}
		if begun > 0 {
			t.adjust("forget", t.store.Forget)
		}
		return produced, nil
	}
	d.Report(delivery.Failed, err)
	switch {
	case errors.Is(err, inbox.ErrPhantom) && unsent(t.msg, t.record.key) && t.phantoms.Sent(message.SubscriberNameFromCtx(t.ctx)):
		return nil, t.markInvalidDead(t.record, unusableKey{inbox.ErrNoMessageID})
	case inbox.Transient(err) && !unusable(err):
		if begun > 0 {
			t.adjust("take back", t.store.Uncount)
		}
		return nil, err
	}
	return nil, t.failed(err, begun > 0)
}

// errHeld is the answer to a delivery that came before the message's next try was due.
var errHeld = fmt.Errorf("%w: the message has failed, and waits for its next try", inbox.ErrInterrupted)

// begin counts the delivery, if so configured, and returns which one it is, else 0. While the database
// is away nothing is counted: the unit of work holds the delivery until it is back.
func (t *turn) begin() int {
	if !t.policy.CountBeforeStart || t.policy.MaxAttempts < 0 || t.record.key.Validate() != nil || delivery.UnreadableIn(t.ctx) != nil {
		return 0
	}
	n, err := t.store.Fail(t.ctx, t.record.failure(errBegun, false))
	if err != nil {
		return 0
	}
	return n
}

var errBegun = errors.New("the delivery was begun and has not ended: the process ended first")

// adjust corrects the count of a delivery that was counted as it began, whatever has become of its context.
func (t *turn) adjust(operation string, write func(ctx context.Context, consumer, messageID string) error) {
	ctx, cancel := t.record.storeContext(t.ctx)
	defer cancel()
	key := t.record.key
	t.logUncounted(write(ctx, key.Consumer, key.MessageID), operation, key)
}

// logUncounted logs what could not be written. The delivery's outcome stands.
func (a *attempts) logUncounted(err error, operation string, key inbox.Key) {
	if err != nil {
		a.cfg.Logger.Error("The failures of a message could not be written; it may be dead a delivery sooner or later than configured", err,
			fields(key).Add(watermill.LogFields{"operation": operation}))
	}
}

// logNextTry says when a message is tried again.
func (a *attempts) logNextTry(key inbox.Key, topic string, attempts int, wait time.Duration, cause error) {
	a.cfg.Logger.Info("Message has failed and is tried again later", fields(key).Add(watermill.LogFields{
		"topic": topic, "attempts": attempts, "next_try_in": wait.Round(time.Second / 10).String(), "next_try_at": time.Now().Add(wait).UTC().Format(time.RFC3339),
		"error": inbox.Clean(cause.Error(), shortErrorLength),
	}))
}
