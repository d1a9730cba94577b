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
	// MaxMessages is the greatest number of messages in a transaction, 1 to 1,000. Default: 100.
	MaxMessages int
	// Order gives a message's place in its subscription. Default: the order of arrival here.
	Order func(*message.Message) uint64
	// Inbox and UnitOfWork configure the middlewares that this one stands for. UnitOfWork has no Joiner.
	Inbox      InboxConfig
	UnitOfWork UnitOfWorkConfig
	// Outbox stages what the handler returns. Default: none, the messages are returned after the commit.
	Outbox Stager
}

// Validate reports every fault.
func (c SharedConfig) Validate() (err error) {
	if c.MaxMessages < 0 || c.MaxMessages > maxBatch {
		err = fmt.Errorf("shared: MaxMessages is %d; use 1 to %d", c.MaxMessages, maxBatch)
	}
	if c.UnitOfWork.Joiner != nil {
		err = errors.Join(err, errors.New("shared: UnitOfWork.Joiner is set: a message works in its subscriber's transaction or shares one with others; remove it, or use UnitOfWork, Inbox and Outbox"))
	}
	return err
}

// Shared lets the messages of an ordinary handler share transactions: those that have come while others were being handled are handled
// one after the other, with one insert of inbox rows and one commit. It stands in place of [UnitOfWork], [Inbox] and [Outbox], and makes
// the same promises for every message. Without a store that remembers messages each is handled by itself.
//
// When a message fails everything is rolled back; the others are handled together once more, and that one by itself. So a handler runs
// more often than it would otherwise: it is for effects in the database. What one message sets for the transaction, by SET LOCAL
// say, holds for those behind it. Where transactions fail as a whole, because handlers wait for one another's rows say, messages have
// their own for a while. So have those that would have to wait for longer than a second, and one that takes longer than five.
//
// With a configuration that [SharedConfig.Validate] refuses every message fails by its error.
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
		if cfg.Outbox != nil {
			next = Outbox(cfg.Outbox)(next)
		}
		if store == nil {
			return UnitOfWork(work, cfg.UnitOfWork)(next)
		}
		alone := UnitOfWork(work, cfg.UnitOfWork)(Inbox(store, cfg.Inbox)(next))
		if _, forgets := store.(interface{ RemembersNothing() }); forgets || cfg.MaxMessages == 1 {
			return alone
		}
		s := &sharer{
			work: work, store: store, whole: whole(store), cfg: cfg, next: next, alone: alone, leaders: map[*leader]bool{},
			inbox: &inboxMiddleware{store: store, cfg: cfg.Inbox, lines: handlerEnded, metrics: telemetry.NewInbox(cfg.Inbox.MeterProvider)},
		}
		return reported(s.handle)
	}
}
