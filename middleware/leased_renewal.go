package middleware

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/health"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// errRenewalOutage accompanies an [inbox.ErrLeaseLost] that says nothing about the message.
var errRenewalOutage = errors.New("the database was unavailable")

// renew extends the lease every quarter of its duration, until stop is called or ctx is canceled.
// It calls lose if the handler must stop.
func (h *hold) renew(ctx context.Context, lose context.CancelCauseFunc) (stop func()) {
	if claim, ok := h.key.Claim.(delivery.Starter); ok {
		return h.watchClaim(ctx, claim, lose)
	} else if h.key.Claim != nil {
		return func() {}
	}
	renewing, cancel := context.WithCancel(ctx) // does not interrupt a statement, which would close its connection
	var beating sync.WaitGroup
	beating.Go(func() {
		valid := time.Now() // start of the last successful renewal, on the monotonic clock
		beat := time.NewTicker(max(h.d/4, time.Millisecond))
		defer beat.Stop()
		for renewing.Err() == nil {
			select {
			case <-renewing.Done():
				return
			case <-beat.C:
			}
			at := time.Now()
			switch err := h.beat(ctx); {
			case err == nil:
				valid = at
			case errors.Is(err, inbox.ErrLeaseLost), time.Since(valid) >= h.d && !h.isBusy(renewing, err):
				if renewing.Err() == nil { // otherwise the handler has returned, and the lease token decides
					h.outage.Store(h.work.Class(err) == dialect.Infrastructure)
					lose(inbox.ErrLeaseLost)
				}
				return
			}
		}
	})
	return func() {
		cancel()
		beating.Wait()
	}
}

// watchClaim is renew for a lease that the inbox subscriber renews. It calls lose only if the store
// confirms the loss.
func (h *hold) watchClaim(ctx context.Context, claim delivery.Starter, lose context.CancelCauseFunc) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	notRenewed := claim.NotRenewed()
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-notRenewed:
			}
			// After an error, the next renewal causes another check.
			if outcome, err := claim.Start(connpool.ForLease(ctx, h.d)); err == nil && outcome != inbox.Fresh && ctx.Err() == nil {
				lose(inbox.ErrLeaseLost)
				return
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// beat renews the lease once. The timeout keeps a slow renewal from delaying the next.
func (h *hold) beat(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(connpool.ForLease(ctx, h.d), max(h.d/4, 50*time.Millisecond))
	defer cancel()
	return h.work.Do(ctx, func(ctx context.Context) error { return h.store.RenewLease(ctx, h.key, h.lease, h.d) })
}

// isBusy reports whether a renewal has only waited too long for a reachable database. The handler then continues,
// because it may be the cause, and its next run would end in the same way. Its lease token stays valid until
// another delivery takes over.
func (h *hold) isBusy(ctx context.Context, err error) bool {
	if !errors.Is(err, context.DeadlineExceeded) && h.work.Class(err) != dialect.Retryable {
		return false
	}
	ctx, cancel := context.WithTimeout(health.BypassPool(ctx), pingTimeout)
	defer cancel()
	err = h.work.Ping(ctx)
	return err == nil || health.AtConnectionLimit(err)
}
