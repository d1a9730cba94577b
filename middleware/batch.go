package middleware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// BatchFunc handles several messages of one consumer in one transaction, which ctx and the context
// of each message carry; what your middlewares say of one message is in its own context. None of them
// has been handled before, no two are the same message, and they are in the order in which they came.
// What it returns is staged in the outbox, in the same transaction.
//
// An error rolls everything back, and the messages are then handled one by one, each in a
// transaction of its own, so one that cannot be handled keeps no other from it: the function must
// do the same for a batch of one. A [BatchError] names the ones that failed, and the others are
// handled together again.
type BatchFunc func(ctx context.Context, messages []*message.Message) ([]*message.Message, error)

// BatchError is the error of a [BatchFunc] that knows which messages failed: their indexes in the
// batch, and why. Their work is rolled back together with the batch's, and each of them is handled by
// itself then. Return nil when there are none: an empty one is an error of the whole batch.
type BatchError map[int]error

// Error names the first of them.
func (e BatchError) Error() string {
	if len(e) == 0 {
		return "a batch error without messages"
	}
	first := slices.Min(slices.Collect(maps.Keys(e)))
	return fmt.Sprintf("%d messages of the batch failed, number %d first: %v", len(e), first, e[first])
}

// Unwrap gives the errors in no particular order.
func (e BatchError) Unwrap() []error { return slices.Collect(maps.Values(e)) }

// BatchStore is what [Batch] needs of an inbox. Those of package inboxstore fit.
type BatchStore interface {
	InboxStore
	// TryBeginBatch stages the rows of several messages of one consumer, one outcome a key.
	TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error)
}

// BatchConfig configures [Batch].
type BatchConfig struct {
	// MaxMessages is the greatest number of messages in a batch, 1 to 1,000. Default: 100.
	MaxMessages int
	// Wait is how long a batch that is not full waits for more messages. Default: 0, a batch is what
	// has come while the one before was being handled, so a lone message is not delayed.
	Wait time.Duration
	// Order gives a message's place in its subscription. Default: the order of arrival here.
	Order func(*message.Message) uint64
	// Inbox and UnitOfWork configure the middlewares that a batch stands for.
	Inbox      InboxConfig
	UnitOfWork UnitOfWorkConfig
	// Outbox stages what the function returns. Default: none, then it must return no messages.
	Outbox Stager
}

// DefaultBatch is the greatest number of messages in a batch, unless the configuration says otherwise.
const DefaultBatch = 100

const maxBatch = 1000

// Validate reports every fault at once.
func (c BatchConfig) Validate() error {
	var errs []error
	if c.MaxMessages < 0 || c.MaxMessages > maxBatch {
		errs = append(errs, fmt.Errorf("batch: MaxMessages is %d; use 1 to %d", c.MaxMessages, maxBatch))
	}
	if c.Wait < 0 {
		errs = append(errs, fmt.Errorf("batch: Wait is %s; use a positive duration", c.Wait))
	}
	return errors.Join(errs...)
}

// Batch makes a handler that takes what is ready, up to MaxMessages, and handles it in one
// transaction of work, with one insert of inbox rows and one commit. It stands in place of
// [UnitOfWork], [Inbox], [Outbox] and the handler's function, and makes the same promises for every
// message. A nil store handles without an inbox. One batch is handled at a time, so a subscription
// should have at least twice MaxMessages in flight. More than 1000 messages count as 1000, and a
// negative Wait as none; with a negative MaxMessages every message fails by the error of
// [BatchConfig.Validate].
func Batch(work *uow.UnitOfWork, store BatchStore, cfg BatchConfig, fn BatchFunc) message.HandlerFunc {
	cfg.MaxMessages, cfg.Wait = min(cfg.MaxMessages, maxBatch), max(cfg.Wait, 0)
	if err := cfg.Validate(); err != nil {
		return func(*message.Message) ([]*message.Message, error) { return nil, err }
	}
	cfg.MaxMessages = cmp.Or(cfg.MaxMessages, DefaultBatch)
	cfg.Inbox.setDefaults()
	cfg.UnitOfWork.setDefaults()
	b := &batcher{
		work: work, store: store, cfg: cfg, fn: fn,
		inbox: &inboxMiddleware{store: store, cfg: cfg.Inbox, lines: batchEnded, metrics: telemetry.NewInbox(cfg.Inbox.MeterProvider)},
		full:  make(chan struct{}, 1),
	}
	b.drained = b.enough
	b.alone = func(msg *message.Message) ([]*message.Message, error) {
		produced, err := b.call(msg.Context(), []*message.Message{msg})
		// What the function has put around it, such as Permanent, is said of this message too.
		if named, bare := err.(BatchError); bare && named[0] != nil { //nolint:errorlint // see above
			err = named[0] // the log and the dead row tell of this message, not of a batch
		}
		return produced, err
	}
	if cfg.Outbox != nil {
		b.alone = Outbox(cfg.Outbox)(b.alone)
	}
	if store != nil {
		b.alone = Inbox(store, cfg.Inbox)(b.alone)
	}
	b.alone = UnitOfWork(work, cfg.UnitOfWork)(b.alone)
	return reported(b.handle)
}
