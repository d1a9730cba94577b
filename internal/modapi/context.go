package modapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// Receipt has the fields of [delivery.Receipt] that a module's subscriber sets.
type Receipt struct {
	Payload     []byte
	Unreadable  *Unreadable
	Keyed       bool
	OrderingKey string
	MayRepeat   bool
	Nacked      bool
	Slot        Slot
	Arrived     time.Time
}

// Unreadable describes a message that its subscriber cannot decode.
type Unreadable delivery.Unreadable

// Slot is a message's place in the subscriber's in-flight limit. Modules implement it, so it cannot gain a method.
type Slot = delivery.Slot

// ContextLayers is the storage for a message's context. A subscriber makes it a field of its own state for
// the delivery, which saves allocations.
type ContextLayers struct {
	record  introspect.RecordContext
	receipt delivery.ReceiptContext
}

// Init returns a child of ctx that carries record and r. It must be called only once.
func (l *ContextLayers) Init(ctx context.Context, record Record, r Receipt) context.Context {
	l.record = introspect.RecordContext{Context: ctx, Record: record}
	l.receipt = delivery.ReceiptContext{
		Context: &l.record,
		Receipt: delivery.Receipt{
			Payload:     r.Payload,
			Unreadable:  (*delivery.Unreadable)(r.Unreadable),
			Keyed:       r.Keyed,
			OrderingKey: r.OrderingKey,
			MayRepeat:   r.MayRepeat,
			Nacked:      r.Nacked,
			Slot:        r.Slot,
			Arrived:     r.Arrived,
		},
	}

	return &l.receipt
}

// Nacked returns the [Receipt.Nacked] of a message's context.
func Nacked(ctx context.Context) bool { return delivery.ReceiptIn(ctx).Nacked }

// DeliveryContext returns the context with which the subscriber delivered the message that ctx belongs to,
// or context.Background if that is unknown.
func DeliveryContext(ctx context.Context) context.Context { return delivery.From(ctx) }

// ContextKeyOf returns the unexported context key that lookup reads.
func ContextKeyOf(lookup func(context.Context)) any { return delivery.KeyOf(lookup) }
