package delivery

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Stored describes the row from which the inbox delivers a message.
type Stored struct {
	rowformat.Origin
	Key         inbox.Key // has the row's digest
	Topic       string
	OrderingKey string
	// Claim is the store's lease on the row.
	Claim inbox.Claim
	// IsRetry is set if the row is in the retry queue, or the inbox has delivered it before.
	IsRetry bool
	// TimedOut reports whether the delivery has exceeded its Deadline after having nearly all of its time; see
	// InFlightWait.
	TimedOut func() bool
	// Subscription is canceled when the inbox subscriber's subscription ends.
	Subscription context.Context
	// OnlyWaited reports whether a broker's message was stored before its handler ran, and has never failed. Its first
	// call can query the database. If a middleware swallows the error of such a message, the row is deleted, because an
	// ack to the broker would have dropped the message too.
	OnlyWaited func() (bool, error)
	// HasFailed is set if the message has spent an attempt since it was stored or replayed.
	HasFailed bool
	// MustRun is set if the message has failed in its handler, or has been dead. It must then not be dropped as ignored.
	MustRun bool
	// ExpiredLeases is how often the message's lease has expired during a delivery, which suggests that the message
	// crashes the process. To save a query, the subscriber can leave it 0 for a count below [MinExpiredLeases].
	ExpiredLeases int
	// MustDelete makes the inbox subscriber delete the row, although the message was not processed. It is set if the
	// row is the copy of another row, or if a middleware has swallowed the error of a message that only waited.
	MustDelete atomic.Bool
	// RecordStart, if set, records in the store that the handler starts, and must be called before it runs. Until then,
	// Cancel and Reschedule can end the lease. After an error, the delivery must be nacked.
	RecordStart func() error
	// InFlightWait is how long the delivery has waited for the handler's in-flight limit, as a time.Duration. After a
	// long wait, TimedOut returns false, so that the timeout does not count against the handler.
	InFlightWait atomic.Int64
	// Deadline is when the subscriber cancels the delivery, or zero if the delivery has no time limit.
	Deadline time.Time
	// DecodeErr is set if the row holds a message that the broker's marshaler still cannot decode. The router returns
	// it as a permanent error instead of running the handler.
	DecodeErr error
	// DecodedPayload and DecodedMetadata are those of a message that the row holds undecoded, once the marshaler has
	// decoded it. The message's digest covers them instead of the row's content.
	DecodedPayload  []byte
	DecodedMetadata map[string]string
}

// StoredOf returns the row from which the inbox delivers msg, or nil.
func StoredOf(msg *message.Message) *Stored {
	if d := FromContext(msg.Context()); d != nil && d.Stored != nil && d.bindAndMatchHandler(msg) {
		return d.Stored
	}
	return nil
}

// IsRetry reports whether the inbox is redelivering a message that was delivered before. d may be
// nil.
func (d *Delivery) IsRetry() bool { return d != nil && d.Stored != nil && d.Stored.IsRetry }

// StoredConsumerOr returns the consumer name in the row of msg if the inbox delivers msg, regardless of
// which handler receives it. Otherwise it returns fallback.
func StoredConsumerOr(msg *message.Message, fallback string) string {
	if stored := StoredOf(msg); stored != nil {
		return stored.Key.Consumer
	}
	return fallback
}

// LeaseStarter is implemented by the [inbox.Claim] of an inbox subscriber.
type LeaseStarter interface {
	// Start is called before each run of a handler that has no transaction, and to check the lease. If the outcome is
	// [inbox.Fresh], the lease is current, and it is too late to cancel the message. The outcome is
	// [inbox.Duplicate] if the message is canceled, erased or processed.
	Start(ctx context.Context) (inbox.Outcome, error)
	// NotRenewed returns a channel that receives a value when a renewal of the lease has skipped the row. Either the
	// lease is lost, or a transaction had merely locked the row. Another call of Start tells which.
	NotRenewed() <-chan struct{}
}

// LeaseQueryTimeout limits one try to release or check a lease.
const LeaseQueryTimeout = 5 * time.Second

// IsClaimLost reports whether the store confirms that an inbox subscriber has lost its lease. claim may be nil.
// d is the duration of the lease, which [connpool.ForLease] needs to get a connection in time.
func IsClaimLost(ctx context.Context, claim inbox.Claim, d time.Duration) bool {
	starter, ok := claim.(LeaseStarter)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(connpool.ForLease(ctx, d), LeaseQueryTimeout)
	defer cancel()

	// Start also records that the handler has started. It already has, so the call only serves as a check here. An
	// error confirms nothing.
	outcome, err := starter.Start(ctx)
	return err == nil && outcome != inbox.Fresh
}

// MinExpiredLeases is the lowest number of expired leases that makes a message dead. If one message crashes the
// process, the leases of the healthy messages that ran beside it expire too. The subscriber runs such suspects one at a
// time only after repeated expiries, so a lower limit could make healthy messages dead.
const MinExpiredLeases = 5

// ExpiredLeasesError returns the last error of a stored message after n expired leases.
func ExpiredLeasesError(n int) error {
	return fmt.Errorf("the lease expired before the delivery finished; the process may have crashed (expired leases: %d)", n)
}
