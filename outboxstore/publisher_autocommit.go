package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/internal/txmark"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// inTransaction reports whether the message's context has a buffer from [Store.Collect] or a
// transaction, even one that has ended or belongs to another unit of work.
func (p publisher) inTransaction(e Envelope) bool {
	ctx := e.Message.Context()
	_, err := uow.Tx[any](ctx)
	return !errors.Is(err, uow.ErrNoTransaction) || collectorOf(ctx, p.store.UnitOfWork()) != nil
}

// commit inserts messages whose contexts have no transaction, in one new transaction.
func (p publisher) commit(topic string, all []Envelope) error {
	if slices.ContainsFunc(all, mayHaveLostContext) && calledInUnitOfWork() {
		return fmt.Errorf("outboxstore: publish to %q: Publish was called in a handler or a Do callback, but the message does not have its context; "+
			"set that context on the message, or uow.Detach of it to commit the message separately: %w", topic, uow.ErrNoTransaction)
	}
	return p.store.UnitOfWork().Do(output.WithoutDelay(all[0].Message.Context()), func(ctx context.Context) error {
		return stage(ctx, p.store, all)
	}, uow.Retry(ownRetries))
}

// mayHaveLostContext reports whether the message's context derives neither from uow.Detach of a
// transaction nor from a leased handler.
func mayHaveLostContext(e Envelope) bool {
	ctx := e.Message.Context()
	return ctx.Value(txmark.Carried{}) == nil && delivery.HandlingIn(ctx).Mode != delivery.InLease
}

// calledInUnitOfWork reports whether this goroutine is running a leased handler, or the callback of
// Do or Join. The call stack is the only evidence of that when the context was not passed on.
func calledInUnitOfWork() bool {
	for function := range introspect.Callers {
		switch function {
		case "uow.(*tx).finish": // runs the AfterCommit callbacks
			return false
		case "uow.(*UnitOfWork).Do", "uow.(*UnitOfWork).Join", "middleware.(*hold).run":
			return true
		}
	}
	return false
}
