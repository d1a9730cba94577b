package delivery

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
)

// BrokerInfo holds the facts that a subscriber of this library knows about one message from its broker. It travels in
// the message's context, because the application can wrap that subscriber.
type BrokerInfo struct {
	// Unreadable is set if the marshaler could not decode the message.
	Unreadable *Unreadable
	// NearDeliveryLimit asks the router to store the message and ack it without running the handler, because the
	// message is close to the broker's delivery limit; see broker.Rescue. The router copies it to
	// [Delivery.NearDeliveryLimit], which it also sets at shutdown, whatever the limit is, if the subscriber cannot
	// requeue.
	NearDeliveryLimit bool
	// IsOrderedByKey is set if the subscriber has ordered the message by OrderingKey. The router then warns if it later
	// computes another ordering key for the message.
	IsOrderedByKey bool
	OrderingKey    string
	// RequeueRequested is shared with the subscriber, and may be nil. Setting it before a nack makes the subscriber
	// requeue the message.
	RequeueRequested *atomic.Bool
	// MayHaveBeenAcked is set if the message may have been acked before, and the broker cannot tell. The stages then
	// ack it without running the handler if the inbox already stores it; see [Pipeline.AckIfStoredUnchanged].
	MayHaveBeenAcked bool
	// ArrivedAt is when the message reached a subscriber that keeps a backlog in memory; see [Summaries].
	ArrivedAt time.Time
	// DeliveredBefore is set if this process has delivered the message before. Package kafka reports such a message as
	// redelivered, which keeps it out of shared transactions.
	DeliveredBefore bool
	// IsTombstone is set if the message comes from a Kafka record without a value.
	IsTombstone bool
	// ConsumerGroup is the Kafka consumer group that has received the message.
	ConsumerGroup string
	// Payload is the read-only copy that the subscriber keeps for a redelivery. [Capture] reuses it instead of making
	// another copy. It may be nil.
	Payload []byte
	// Slot is the message's place in the subscriber's in-flight limit. It may be nil.
	Slot Slot

	node ctxvalue.Node // see AddTo
}

// Slot lets other messages run while a message waits unacked.
type Slot interface {
	// Yield frees the slot. Later messages with the same ordering key still wait for this message.
	Yield()
	// Resume waits for a slot after Yield. It returns false if ctx is canceled first.
	Resume(ctx context.Context) bool
	// Stall is like Yield, but also stops the message's partition until the message is acked or nacked.
	// It returns false, and does nothing, if another message has stalled the partition.
	Stall() bool
}

type brokerInfoKey struct{}

// AddTo is like [WithBrokerInfo], but stores the context in info. A subscriber can make info a field of its own state
// for the delivery, which saves an allocation. info must not change afterward.
func (info *BrokerInfo) AddTo(ctx context.Context) context.Context {
	return info.node.WithValue(ctx, brokerInfoKey{}, info)
}

// WithBrokerInfo returns a message context that carries r.
func WithBrokerInfo(ctx context.Context, r BrokerInfo) context.Context {
	return r.AddTo(ctx)
}

// BrokerInfoIn returns the BrokerInfo of ctx, or the zero value.
func BrokerInfoIn(ctx context.Context) BrokerInfo {
	if r, ok := ctx.Value(brokerInfoKey{}).(*BrokerInfo); ok {
		return *r
	}
	return BrokerInfo{}
}

// Unreadable describes a message that its subscriber's marshaler cannot decode.
type Unreadable struct {
	Err      error
	Original string // data besides the payload that is needed to decode the message
	Position string // identifies the message across redeliveries; empty if the broker cannot
	rejected atomic.Bool
}

// UnreadableError is the error for a message that the subscriber's marshaler cannot decode.
type UnreadableError struct{ Err error }

func (e UnreadableError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e UnreadableError) Unwrap() error { return e.Err }

// UnreadableIn returns the [BrokerInfo.Unreadable] of ctx.
func UnreadableIn(ctx context.Context) *Unreadable { return BrokerInfoIn(ctx).Unreadable }

// Reject tells the subscriber to reject the undecodable message at the broker without requeuing it.
// It is used if the handler has neither an inbox nor a dead-letter topic to keep the message in.
func (u *Unreadable) Reject() { u.rejected.Store(true) }

// Rejected reports whether Reject was called. u may be nil.
func (u *Unreadable) Rejected() bool { return u != nil && u.rejected.Load() }
