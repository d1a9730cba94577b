package middleware

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/batch"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// BatchFunc is a batch handler: it handles several messages of one consumer in one transaction.
// Both ctx and each message's context carry that transaction. Read values that middlewares set for
// a message from that message's context.
//
// The messages are in delivery order. The inbox has already removed duplicates, including those
// within the batch. The returned messages are inserted into the outbox in the same transaction.
//
// If the function returns an error, the whole transaction is rolled back. The function is then
// called once per message, each time in a separate transaction, so that a failing message does not
// block the others. It must therefore also work for a batch of one message. Return a [BatchError]
// to identify the failed messages; the others are then retried together.
//
// The same happens after a panic, a failed transaction, or the cancellation of any message's
// context, which also cancels ctx. ctx has the values of the first message. Under package router,
// the messages of a rolled-back batch pass the application's middlewares again. The process
// remembers up to 1,000 messages that failed individually, and passes each alone until it succeeds.
// A message whose lease from leased mode has expired is also passed alone.
type BatchFunc func(ctx context.Context, messages []*message.Message) ([]*message.Message, error)

// BatchError identifies the messages that failed in a [BatchFunc]. It maps the index of each failed
// message in the batch to its error.
//
// The whole batch is rolled back, and each failed message is then retried in a separate
// transaction. An empty BatchError fails the whole batch, so return nil if no message failed.
type BatchError map[int]error

// Error returns the number of failed messages and the error with the lowest index.
func (e BatchError) Error() string {
	if len(e) == 0 {
		return "the batch failed with an empty BatchError"
	}
	first := slices.Min(slices.Collect(maps.Keys(e)))
	return fmt.Sprintf("%d message(s) in the batch failed, the first at index %d: %v", len(e), first, e[first])
}

// Unwrap returns the errors in no particular order.
func (e BatchError) Unwrap() []error { return slices.Collect(maps.Values(e)) }

// ErrBatchOutput is returned if a [BatchFunc] returns messages but has no outbox. Watermill cannot
// publish those messages, because they do not belong to a single delivery.
var ErrBatchOutput = batch.ErrOutput

// BatchStore is an [InboxStore] that can insert several inbox rows in one call, for [Batch] and
// [Shared]. The stores of package inboxstore implement it. A wrapper must embed one of them, or this
// interface.
type BatchStore interface {
	InboxStore
	dedupapi.Sealed
}

// BatchConfig configures [Batch].
type BatchConfig struct {
	// MaxMessages is the maximum number of messages in a batch, from 1 to 1,000. Defaults to 100.
	MaxMessages int
	// Wait is how long an incomplete batch waits for more messages.
	//
	// Defaults to 0: a batch consists of the messages that arrived while the previous batch was
	// running, so a single message is not delayed.
	Wait time.Duration
	// Order returns a message's position in its subscription. Batches are sorted by it. By default,
	// messages keep the order in which they reach the handler.
	Order func(*message.Message) uint64
	// Inbox and UnitOfWork configure deduplication and the transaction, as they do for the [Inbox]
	// and [UnitOfWork] middlewares.
	Inbox      InboxConfig
	UnitOfWork UnitOfWorkConfig
	// Outbox stores the messages that the [BatchFunc] returns. If Outbox is nil, a BatchFunc that
	// returns messages fails with [ErrBatchOutput].
	Outbox Stager
}

func (c BatchConfig) forStage() batch.Config {
	return batch.Config{
		MaxMessages: c.MaxMessages,
		Wait:        c.Wait,
		Order:       c.Order,
		Inbox:       inboxkey.Config(c.Inbox),
		UnitOfWork:  single.TxConfig(c.UnitOfWork),
		Outbox:      c.Outbox,
	}
}

// Validate returns all configuration errors, joined.
func (c BatchConfig) Validate() error {
	return c.forStage().Validate()
}

// Batch returns a Watermill handler that collects up to MaxMessages messages and passes them to fn
// in one call. Each batch uses one transaction of work, with one insert of inbox rows and one
// commit.
//
// The handler includes [UnitOfWork], [Inbox] and [Outbox], and provides the same guarantees for
// every message. If store is nil, messages are not deduplicated.
//
// Only one batch runs at a time. To fill the next batch meanwhile, the subscription should have at
// least twice MaxMessages in flight.
//
// A MaxMessages above 1,000 is treated as 1,000, and a negative Wait as 0. If MaxMessages is
// negative, every message fails with the error from [BatchConfig.Validate].
func Batch(work *uow.UnitOfWork, store BatchStore, cfg BatchConfig, fn BatchFunc) message.HandlerFunc {
	return batch.New[BatchError](work, store, cfg.forStage(), batch.Func(fn))
}
