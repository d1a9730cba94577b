package subscriber

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// heldLease is the subscriber's state of one delivery. It adds what only the subscriber needs to the claim that it
// shares with the store's transactions.
type heldLease struct {
	// The application sees the value in inbox.Key.Claim, and may log that key with an encoder. The tags keep the lease token
	// and the message out of such a line.
	rowclaim.Claim `json:"-" xml:"-" yaml:"-"`

	queues *Queues
	state  *delivery.Delivery

	// lostBeforeStart is set if the lease was lost while the message waited for the handler's in-flight limit. The
	// delivery then counts no failure.
	lostBeforeStart atomic.Bool

	// interrupted is set if a shutdown has canceled the running handler. [trackedQueue.Release] then moves the row
	// behind the other due messages.
	interrupted atomic.Bool

	obsolete       atomic.Bool // the message needs no lease anymore; see [heldLease.lookUpObsolete]
	mayHaveCrashed bool        // an earlier lease may have expired; see [deliverer.middlewaresRecordStart]

	readNeverFailed sync.Once // sets neverFailed and neverFailedErr
	neverFailed     bool
	neverFailedErr  error

	mu         sync.Mutex
	leaseUntil time.Time // the lease lasts at least until this time, by the local clock

	// notRenewed tells a handler in leased mode that a renewal has reported the lease as lost. It is guarded by mu, and
	// is nil until such a handler asks for it.
	notRenewed chan struct{}
}

// Return implements [delivery.IntakeClaim].
func (c *heldLease) Return(ctx context.Context, publish func() error) error {
	return c.queues.intakes.Return(ctx, &c.Claim, publish)
}

// onlyWaited implements [delivery.Stored.OnlyWaited] for a retry without counted failures: it reports whether the
// message was stored only to wait, for example behind its ordering key. A replay resets the failure count, so only the
// row's last error shows whether the message has ever failed. The first call reads that error from the store.
func (c *heldLease) onlyWaited() (bool, error) {
	c.readNeverFailed.Do(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.state), inboxtx.DetachedTimeout)
		defer cancel()
		c.neverFailed, c.neverFailedErr = c.queues.retries.NeverFailed(ctx, &c.Claim)
	})
	return c.neverFailed, c.neverFailedErr
}

// neverWaited implements [delivery.Stored.OnlyWaited] for all other messages.
func neverWaited() (bool, error) { return false, nil }
