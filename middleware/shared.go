package middleware

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SharedConfig configures [Shared].
type SharedConfig struct {
	// MaxMessages is the maximum number of messages in a shared transaction, from 1 to 1,000.
	// Defaults to 100.
	MaxMessages int
	// Order returns a message's position in its subscription. The messages of a transaction are
	// handled in that order. By default, messages keep the order in which they reach the
	// middleware.
	Order func(*message.Message) uint64
	// Inbox and UnitOfWork configure deduplication and the transaction, as they do for the [Inbox]
	// and [UnitOfWork] middlewares. UnitOfWork.Joiner must be nil.
	Inbox      InboxConfig
	UnitOfWork UnitOfWorkConfig
	// Outbox stores the messages that the handler returns. If it is nil, they are returned to
	// Watermill after the commit.
	Outbox Stager
}

// Validate returns all configuration errors, joined.
func (c SharedConfig) Validate() (err error) {
	if c.MaxMessages < 0 || c.MaxMessages > maxBatch {
		err = fmt.Errorf("shared: MaxMessages must be between 1 and %d, got %d; use 0 for the default", maxBatch, c.MaxMessages)
	}
	if c.UnitOfWork.Joiner != nil {
		err = errors.Join(err, errors.New("shared: UnitOfWork.Joiner must be nil, because Shared begins one transaction for several messages and cannot join the subscriber's; remove it, or replace Shared with the UnitOfWork, Inbox and Outbox middlewares"))
	}
	return err
}

// Shared returns a middleware that runs an ordinary handler for several messages in one shared
// transaction. Messages that arrive while others are being handled are collected, and then handled
// one after another with a single commit. With a [SharedStore], their inbox rows are also inserted
// together, and so are the messages that the handler returns.
//
// Shared replaces [UnitOfWork], [Inbox] and [Outbox], and provides the same guarantees for every
// message. If store is nil or inboxstore.Disabled, every message gets a separate transaction.
//
// If one message fails, the whole transaction is rolled back. The failed message is retried in a
// separate transaction, and the others are retried together. A handler can therefore run several
// times for a message that never failed, so use Shared only for handlers whose effects are in the
// database. Transaction settings, such as SET LOCAL, also apply to the later messages in the
// transaction.
//
// Shared falls back to separate transactions:
//
//   - temporarily for all messages, after a shared transaction fails as a whole, for example in a
//     deadlock
//   - for a message that has waited one second for a shared transaction
//   - for a message whose handler runs longer than five seconds; that run is canceled and repeated
//
// If [SharedConfig.Validate] returns an error, every message fails with that error.
func Shared(work *uow.UnitOfWork, store BatchStore, cfg SharedConfig) message.HandlerMiddleware {
	if err := cfg.Validate(); err != nil {
		return func(message.HandlerFunc) message.HandlerFunc {
			return func(*message.Message) ([]*message.Message, error) { return nil, err }
		}
	}
	cfg.MaxMessages = cmp.Or(cfg.MaxMessages, DefaultBatch)
	cfg.Inbox.setDefaults()
	cfg.UnitOfWork.setDefaults()
	return func(next message.HandlerFunc) message.HandlerFunc {
		next = blameHandler(next)
		staging := next
		if cfg.Outbox != nil {
			staging = Outbox(cfg.Outbox)(next)
		}
		if store == nil {
			return UnitOfWork(work, cfg.UnitOfWork)(staging)
		}
		u := &unitOfWork{work: work, cfg: cfg.UnitOfWork, runsHandler: true}
		alone := Inbox(store, cfg.Inbox)(staging)
		if _, forgets := store.(interface{ RemembersNothing() }); forgets || cfg.MaxMessages == 1 {
			return u.wrap(alone)
		}
		s := &sharer{
			work: work, store: store, whole: whole(store), cfg: cfg, next: next, alone: u.separately(alone), deadlines: &u.deadlines, leaders: map[*leader]bool{},
			inbox: &inboxMiddleware{store: store, cfg: cfg.Inbox, lines: handlerEnded, metrics: withActivity(store, telemetry.NewInbox(cfg.Inbox.MeterProvider))},
		}
		return reported(func(msg *message.Message) ([]*message.Message, error) {
			if isProbe(msg) {
				return next(msg)
			}
			return s.handle(msg)
		})
	}
}
