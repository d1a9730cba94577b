package modapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// Receipt has the fields of [delivery.Receipt] that a module's subscriber sets. They tell the router what the
// subscriber knows about one message, and are documented on that type. Receipt is a separate struct, so that the
// library's type can change without breaking the modules.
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

// Unreadable describes a message that its subscriber cannot decode. The field Original is passed to the function from
// [OfferDecoder] on replay. Unreadable is not an alias, so that the methods of the library's type do not become part of
// this API.
type Unreadable delivery.Unreadable

// Slot is a message's place in the subscriber's in-flight limit. Modules implement it, so it cannot gain a method.
type Slot = delivery.Slot

// ContextLayers is the storage for a message's context. A subscriber makes it a field of its own state for
// the delivery, which saves allocations.
type ContextLayers struct {
	record  introspect.RecordContext
	receipt delivery.ReceiptContext
}

// Init returns a child of ctx that carries record and r. It must be called only once, because the result points into l,
// and a second call would change a context that is in use.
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

// Nacked reports whether this process has delivered the message of ctx before, according to its [Receipt]. A subscriber
// uses it for its Redelivered method.
func Nacked(ctx context.Context) bool { return delivery.ReceiptIn(ctx).Nacked }

// DeliveryContext returns the context with which the subscriber delivered the message that ctx belongs to, or
// context.Background if that is unknown. A Joiner needs it, because the subscriber ends its transaction when that
// context is canceled, whatever the handler's context says.
func DeliveryContext(ctx context.Context) context.Context { return delivery.From(ctx) }

// ContextKeyOf returns the unexported context key that lookup reads. With the key, a module can set a value for which
// another package exports only an accessor, such as watermill-sql's TxFromContext.
func ContextKeyOf(lookup func(context.Context)) any { return delivery.KeyOf(lookup) }
