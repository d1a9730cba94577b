package inboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A subscriber claims more messages than it has workers. Cancel and Reschedule can end the lease of
// a claimed message until it starts, so every start checks the lease and excludes them:
//   - The subscriber records the start before it delivers the message, or after the message has
//     waited for the handler's in-flight limit.
//   - If the handler has the inbox middlewares, they do so instead for an accepted message. A
//     handler's transaction locks the row with its fence, which needs no further statement. Leased
//     mode calls [claim.Start].

// startRetry is the delay before a start is recorded again while the database is unavailable.
const startRetry = time.Second

// firstStarts limits the concurrent starts until a delivery has been acked or nacked. That delivery
// usually shows that starts are unnecessary, but it would wait for a connection behind those of all
// other workers.
const firstStarts = 4

// errWithdrawn ends a delivery whose lease was lost before the start; see errEnding.
var errWithdrawn = fmt.Errorf("the message was canceled, rescheduled or claimed again: %w", context.Canceled)

// starter is the part of a *Store or a *Memory that starts deliveries.
type starter interface {
	// start records that the delivery has started. It reports whether held is still the lease.
	start(ctx context.Context, held *claim) (current bool, err error)
	Find(context.Context, inbox.Lookup) ([]inbox.Finding, error)
}

// Claim leases due messages, and marks the leases as not started.
func (s *source) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if store, ok := s.store.lifecycle().(*Store); ok && store.has("start") {
		request.Owner += rowformat.ClaimedSuffix
	}
	return s.Source.Claim(ctx, request)
}

// start records the start of a delivery, unless the handler's middlewares do that.
func (d *deliveries) start(ctx context.Context, held *claim) error {
	if d.fenced.Load() {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.ending, cancel)()
	select {
	case d.starting <- struct{}{}:
		defer func() { <-d.starting }()
	case <-d.answered:
	case <-ctx.Done():
		return errEnding
	}
	if d.fenced.Load() {
		return nil
	}
	switch current, err := held.store.lifecycle().(starter).start(ctx, held); {
	case ctx.Err() != nil:
		return errEnding
	case err != nil:
		return outboxstore.Rejected(err)
	case !current:
		held.settle(true)
		return errWithdrawn
	}
	return nil
}

// noteFence records whether an acked delivery has shown that the subscription's handler has the
// inbox middlewares, on the subscriber's store. Only accepted messages are fenced. A Memory has no
// statement to save, so its fence does not count as a start.
func (d *deliveries) noteFence(held *claim, state *delivery.Delivery) {
	_, inDatabase := held.store.lifecycle().(*Store)
	if fences, _ := held.look(); inDatabase && fences > 0 && held.isSettled() && !held.retry && state.HasInbox {
		d.fenced.Store(true)
	}
}

// Start implements [delivery.Starter].
func (c *claim) Start(ctx context.Context) (inbox.Outcome, error) {
	store := c.store.lifecycle().(starter)
	switch current, err := store.start(ctx, c); {
	case err != nil:
		return inbox.InFlight, err
	case current:
		return inbox.Fresh, nil
	}
	found, err := store.Find(ctx, inbox.Lookup{Consumer: c.key.Consumer, MessageID: c.key.MessageID})
	is := func(state inbox.State) bool {
		return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == state })
	}
	switch {
	case is(inbox.StateHandled) && c.isAcked(): // a middleware's early ack has completed the row
		return inbox.Fresh, nil
	case is(inbox.StateHandled), is(inbox.StateCanceled):
		c.settle(true)
		return inbox.Duplicate, nil
	case errors.Is(err, errors.ErrUnsupported):
		err = nil
	}
	return inbox.InFlight, err
}

// start waits while the database is unavailable, because an outage must not count against a message.
func (s *Store) start(ctx context.Context, held *claim) (current bool, err error) {
	for {
		current, err = s.startOnce(ctx, held)
		waits := errors.As(err, new(*uow.OpError)) || dialect.Connection(err) ||
			slices.Contains([]dialect.Class{dialect.Infrastructure, dialect.Retryable, dialect.LockTimeout}, s.work.Class(err))
		if !waits || !timeutil.Sleep(ctx, startRetry) {
			return current, err
		}
	}
}

func (s *Store) startOnce(ctx context.Context, held *claim) (current bool, err error) {
	switch {
	case s.has("start"):
	case held.retry: // the inbox row of a canceled message makes its retry a duplicate
		return true, nil
	default: // only Erase ends such a lease early, and it marks the message as processed
		return s.Abandon(ctx, held.key)
	}
	err = s.own(ctx, func(ctx context.Context) (err error) {
		current, err = s.row(ctx, "start", []any{held.lease.Seq, held.lease.Receipt, rowformat.ClaimedSuffix}, new(int64))
		return err
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return false, fmt.Errorf("inboxstore: start a delivery: %w", err)
	}
	return current, nil
}
