package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// InboxStore is what [Inbox] needs of a store. Those of package inboxstore fit.
type InboxStore interface {
	// TryBegin stages the message's row in the unit of work of ctx and says what it found.
	TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error)
	// Complete is called when the handler has succeeded, still in the unit of work. It is a hook for stores of your own, to write something with
	// the success: for those of package inboxstore the row that TryBegin has staged says it all.
	Complete(ctx context.Context, key inbox.Key) error
	// Abandon reports whether no row says that the message is handled, so that its redelivery will run the handler. It only reads, outside any
	// unit of work.
	Abandon(ctx context.Context, key inbox.Key) (bool, error)
}

// InboxConfig configures [Inbox]. The functions must be pure and safe for concurrent use. Their results behind the
// application's middlewares deduplicate the message. [Attempts] also calls them in front of those middlewares.
type InboxConfig struct {
	// Consumer names the consumer. It is part of the key, so it must stay the same from release
	// to release. Default: the stored consumer of a message that the inbox delivers, otherwise the name of Watermill's handler.
	Consumer func(*message.Message) string
	// MessageID gives the message's id. Default: its UUID.
	MessageID func(*message.Message) string
	// IdempotencyKey gives a second identity that the business knows, or "" for none, and the
	// tenant that scopes it. Default: none.
	IdempotencyKey func(*message.Message) (tenant, key string)
	// Logger gets skipped messages at debug level and misuse at info or error level. Default: none.
	Logger watermill.LoggerAdapter
	// MeterProvider takes the metrics. Default: OpenTelemetry's global one.
	MeterProvider metric.MeterProvider
}

func (c *InboxConfig) setDefaults() {
	if c.Consumer == nil {
		c.Consumer = defaultConsumer
	}
	if c.MessageID == nil {
		c.MessageID = func(msg *message.Message) string { return msg.UUID }
	}
	if c.IdempotencyKey == nil {
		c.IdempotencyKey = func(*message.Message) (string, string) { return "", "" }
	}
	c.Logger = cmp.Or[watermill.LoggerAdapter](c.Logger, watermill.NopLogger{})
}

func defaultConsumer(msg *message.Message) string {
	return delivery.Consumer(msg, message.HandlerNameFromCtx(msg.Context()))
}

// Inbox lets a message through to the handler once per consumer. It stages the message's row in
// the unit of work of the message's context, so it belongs inside [UnitOfWork]; a redelivery of
// what was committed is acknowledged without calling the handler. Errors: [inbox.ErrInFlight],
// the errors of [inbox.Key.Validate], [uow.ErrNoTransaction] where there is no unit of work.
func Inbox(store InboxStore, cfg InboxConfig) message.HandlerMiddleware {
	cfg.setDefaults()
	i := &inboxMiddleware{store: store, cfg: cfg, lines: handlerEnded, metrics: telemetry.NewInbox(cfg.MeterProvider)}
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			return i.handle(msg, next)
		}
	}
}

type inboxMiddleware struct {
	store   InboxStore
	cfg     InboxConfig
	lines   endedLines
	metrics *telemetry.Inbox
}

// endedLines are the log lines about a handler, or a batch function, that committed the transaction itself.
type endedLines struct{ succeeded, failed string }

var (
	handlerEnded = endedLines{
		"WARNING: the handler committed the transaction itself; the message is handled. Let the unit of work commit",
		"The handler committed the transaction itself and then failed: its inbox row is committed with it, so its redelivery will be skipped and what had not run never will. Let the unit of work commit",
	}
	batchEnded = endedLines{
		"WARNING: the batch function committed the transaction itself; the message is handled. Let the unit of work commit",
		"The batch function committed the transaction itself and then failed: its inbox row is committed with it, so its redelivery will be skipped and what had not run never will. Let the unit of work commit",
	}
)

func (i *inboxMiddleware) handle(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	ctx, key := msg.Context(), keyOf(msg, i.cfg)
	if unsent(msg, key) {
		return nil, inbox.ErrPhantom
	}
	if err := key.Validate(); err != nil {
		return nil, unusableKey{err}
	}
	began := i.metrics.Now(ctx)
	asking, firsts := inbox.WithFirsts(ctx)
	outcome, err := i.store.TryBegin(asking, key)
	began = i.metrics.Stage.Since(ctx, began, key.Consumer)
	switch {
	case errors.Is(err, uow.ErrNoTransaction):
		return nil, err // the middlewares are in a wrong order
	case err != nil:
		return nil, fmt.Errorf("%w: %w", inbox.ErrStore, err)
	case outcome == inbox.Duplicate:
		skip(msg, i.metrics, key, firsts, i.cfg.Logger)
		return nil, nil
	case outcome == inbox.InFlight:
		i.metrics.InFlight.Add(ctx, 1, key.Consumer)
		return nil, inFlightError{inbox.ErrInFlight, i.patience()}
	}
	h := &handling{inboxMiddleware: i, ctx: ctx, key: key, began: began, err: errUnfinished}
	return h.run(msg, next)
}

// inFlightError marks the inbox's own answer that another delivery has the message. The same error may come
// from the handler.
type inFlightError struct {
	error
	hold time.Duration // how long the delivery may last before it is nacked
}

func (e inFlightError) Unwrap() error { return e.error }

// patience is how long the inbox waits for another delivery of a message. A store of an application's own that does not
// say it has waited already.
func (i *inboxMiddleware) patience() time.Duration {
	if s, ok := unwrap.As[interface{ LockWait() time.Duration }](i.store); ok {
		return s.LockWait()
	}
	return 0
}

// handling is one run of the handler, behind a row that is staged.
type handling struct {
	*inboxMiddleware
	ctx   context.Context
	key   inbox.Key
	began time.Time // the part that is under way, if durations are wanted
	err   error     // what the handler has returned
}

// errUnfinished stands for the result of a handler that did not return.
var errUnfinished = errors.New("the handler panicked")

func (h *handling) run(msg *message.Message, next message.HandlerFunc) (produced []*message.Message, err error) {
	// These two fail where there is no transaction to end, as with the Disabled store.
	_ = uow.Confirm(h.ctx, func(ctx context.Context) (bool, error) { return h.ended(ctx, h.err, h.key) })
	_ = uow.AfterCommit(h.ctx, h.committed)
	defer func() {
		if h.err != nil {
			h.metrics.Failed.Add(h.ctx, 1, h.key.Consumer)
		}
	}()
	produced, h.err = next(msg)
	h.began = h.metrics.Handler.Since(h.ctx, h.began, h.key.Consumer) // the commit
	if h.err != nil {
		return nil, h.err
	}
	if err := h.store.Complete(h.ctx, h.key); err != nil {
		return nil, fmt.Errorf("inbox: complete: %w", err)
	}
	return produced, nil
}

func (h *handling) committed() {
	if h.err == nil { // else the handler committed, and failed afterwards
		h.metrics.Commit.Since(h.ctx, h.began, h.key.Consumer)
		h.metrics.Handled.Add(h.ctx, 1, h.key.Consumer)
	}
}

// ended answers the unit of work when the handler has ended the transaction itself: the rows, looked up in
// fresh transactions, decide whether the messages are handled.
func (i *inboxMiddleware) ended(ctx context.Context, handlerErr error, keys ...inbox.Key) (committed bool, err error) {
	if committed, err = i.rowsExist(ctx, keys); committed {
		i.logEnded(ctx, handlerErr, keys...)
	}
	return committed, err
}

// rowsExist reports whether the rows are there although nobody here has committed them. Each is looked up: after a rollback
// one may be there again because another delivery has handled its message since.
func (i *inboxMiddleware) rowsExist(ctx context.Context, keys []inbox.Key) (bool, error) {
	for _, key := range keys {
		if gone, err := i.store.Abandon(ctx, key); err != nil || gone {
			return false, err
		}
	}
	return true, nil
}

func (i *inboxMiddleware) logEnded(ctx context.Context, handlerErr error, keys ...inbox.Key) {
	for _, key := range keys {
		if handlerErr == nil {
			i.cfg.Logger.Info(i.lines.succeeded, fields(key))
			continue
		}
		i.metrics.AbandonRefused.Add(ctx, 1, key.Consumer)
		i.cfg.Logger.Error(i.lines.failed, handlerErr, fields(key))
	}
}

// unusableKey marks a fault of the delivery's own key, which no retry can fix. The same errors of
// package inbox may come from the handler, about a message that it sends; those are its own.
type unusableKey struct{ error }

func (u unusableKey) Unwrap() error { return u.error }

func unusable(err error) bool {
	var key unusableKey
	var message delivery.UnreadableError
	return errors.As(err, &key) || errors.As(err, &message)
}

// IsPhantom reports whether a delivery is empty through and through, as those are that a closing AMQP channel yields. A Kafka
// tombstone without a header is as empty, and somebody has sent it.
func IsPhantom(msg *message.Message) bool {
	return msg.UUID == "" && len(msg.Payload) == 0 && len(msg.Metadata) == 0
}

// unsent reports whether nobody has sent a message, as far as that can be told.
func unsent(msg *message.Message, key inbox.Key) bool {
	return key.MessageID == "" && IsPhantom(msg) && !delivery.RouteIn(msg.Context()).Sent
}

func fields(key inbox.Key) watermill.LogFields {
	return watermill.LogFields{"message_uuid": key.MessageID, "consumer": key.Consumer}
}
