package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// hold is the lease on one message while its handler runs.
//
// If the message is delivered from the inbox table and key.Claim is set, the inbox subscriber
// already holds and renews a lease on it. hold then takes no second lease, and uses the
// subscriber's lease to mark the message as processed.
type hold struct {
	*leased
	key    inbox.Key
	d      time.Duration
	lease  inbox.Lease
	firsts *inbox.Firsts // why a duplicate is skipped
}

// releaseTimeout limits the time spent releasing the lease after a handler has failed.
const releaseTimeout = 5 * time.Second

// take acquires the lease in a separate transaction, unless the inbox subscriber already holds one.
// It retries while the database is unavailable. If an earlier try committed but its response was
// lost, take recognizes that lease by its token and uses it.
func (h *hold) take(msg *message.Message) (outcome inbox.Outcome, err error) {
	if h.key.Claim != nil {
		return h.start(msg.Context())
	}
	_, err = h.unitOfWork.handle(msg, nil, func(msg *message.Message) ([]*message.Message, error) {
		ctx, mine := msg.Context(), h.lease
		asking, firsts := inbox.WithFirsts(ctx)
		h.firsts = firsts
		outcome, h.lease, err = h.store.TakeLease(asking, h.key, h.d)
		switch {
		case err != nil:
			h.lease = mine
			return nil, fmt.Errorf("%w: %w", inbox.ErrStore, err)
		case outcome != inbox.InFlight:
			return nil, nil
		case mine.Receipt != "" && h.store.RenewLease(ctx, h.key, mine, h.d) == nil:
			outcome, h.lease = inbox.Fresh, mine
			return nil, nil
		}
		return nil, inbox.ErrInFlight // roll back, because the transaction may be aborted
	})
	switch {
	case errors.Is(err, inbox.ErrInFlight):
		return inbox.InFlight, nil
	case err != nil && !inbox.Transient(err):
		// The handler has not run, so the failure must not count against the message.
		err = fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	return outcome, err
}

// start checks the inbox subscriber's lease. The message may have been canceled or erased since it
// was claimed, or since the handler's last run.
func (h *hold) start(ctx context.Context) (inbox.Outcome, error) {
	claim, ok := h.key.Claim.(delivery.Starter)
	if !ok {
		return inbox.Fresh, nil
	}
	outcome, err := claim.Start(ctx)
	if err != nil {
		err = fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	return outcome, err
}

// complete marks the message as processed and calls stage to insert its outgoing messages, in one
// transaction. It retries while the database is unavailable. If an earlier try committed but its
// response was lost, complete finds the message already processed and returns nil.
func (h *hold) complete(msg *message.Message, stage func(context.Context) error) error {
	tries := 0
	_, err := h.unitOfWork.handle(msg, nil, func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		tries++
		err := h.finish(ctx)
		if errors.Is(err, inbox.ErrLeaseLost) && tries > 1 {
			if outcome, lookErr := h.store.TryBegin(ctx, h.key); lookErr == nil && outcome == inbox.Duplicate {
				return nil, nil
			}
		}
		if err != nil {
			return nil, err
		}
		if err := beforeCommit(ctx, h.key); err != nil {
			return nil, fmt.Errorf("%w: %w", inbox.ErrStore, err) // retried without the handler
		}
		return nil, stage(ctx)
	})
	return err
}

func (h *hold) finish(ctx context.Context) error {
	if h.key.Claim == nil {
		err := h.store.CompleteLease(ctx, h.key, h.lease)
		if err != nil && !errors.Is(err, inbox.ErrLeaseLost) {
			return fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		return err
	}
	switch outcome, err := h.store.TryBegin(ctx, h.key); {
	case err != nil:
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	case outcome != inbox.Fresh:
		return inbox.ErrLeaseLost
	}
	return h.store.Complete(ctx, h.key)
}

// release releases the lease. If that fails, the lease simply expires.
func (h *hold) release(ctx context.Context) {
	if h.key.Claim != nil { // this writes nothing, but tells the inbox that the handler failed
		_ = h.store.ReleaseLease(ctx, h.key, h.lease)
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(ctx)), releaseTimeout)
	defer cancel()
	err := h.work.Do(ctx, func(ctx context.Context) error {
		return h.store.ReleaseLease(ctx, h.key, h.lease)
	}, uow.Retry(h.unitOfWork.cfg.Retries))
	if err != nil && !errors.Is(err, inbox.ErrLeaseLost) {
		logLeaseNotReleased.Log(h.cfg.Inbox.Logger, err, fields(h.key))
	}
}

// renew extends the lease every quarter of its duration, until stop is called or ctx is canceled.
// It calls cancel if the lease is lost, or if no renewal has succeeded for a whole lease duration.
func (h *hold) renew(ctx context.Context, cancel context.CancelCauseFunc) (stop func()) {
	if h.key.Claim != nil {
		return func() {}
	}
	done := make(chan struct{})
	var beating sync.WaitGroup
	beating.Go(func() {
		valid := time.Now() // start of the last successful renewal, on the monotonic clock
		beat := time.NewTicker(max(h.d/4, time.Millisecond))
		defer beat.Stop()
		for {
			select {
			case <-done:
				return
			case <-ctx.Done():
				return
			case <-beat.C:
			}
			at := time.Now()
			err := h.beat(ctx)
			switch {
			case err == nil:
				valid = at
			case errors.Is(err, inbox.ErrLeaseLost), time.Since(valid) >= h.d:
				cancel(inbox.ErrLeaseLost)
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(done)
		beating.Wait()
	})
}

// beat renews the lease once. The timeout keeps a slow renewal from delaying the next.
func (h *hold) beat(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(h.d/4, 50*time.Millisecond))
	defer cancel()
	return h.work.Do(ctx, func(ctx context.Context) error { return h.store.RenewLease(ctx, h.key, h.lease, h.d) })
}
