package delivery

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file makes a Delivery the context of its message. It behaves like its parent context, except that it supplies a
// few values itself, and answers frequent questions from a cache.

// parentCache holds the properties of the parent context that every stage and statement reads. Each read would
// otherwise pass through all contexts of the subscriber. The zero value caches nothing.
type parentCache struct {
	handlerName any             // the value of handlerNameKey, which Watermill's router sets
	done        <-chan struct{} // if nil, neither it nor the deadline is cached
	deadline    time.Time
	hasDeadline bool
}

func newParentCache(ctx context.Context) parentCache {
	c := parentCache{handlerName: ctx.Value(handlerNameKey), done: ctx.Done()}
	c.deadline, c.hasDeadline = ctx.Deadline()
	return c
}

// Deadline returns the parent's deadline, from the cache if there is one. A Delivery that [New] has not created, or
// whose parent cannot be canceled, has no cached channel and asks the parent.
func (d *Delivery) Deadline() (time.Time, bool) {
	if d.parentCache.done == nil {
		return d.Context.Deadline()
	}
	return d.parentCache.deadline, d.parentCache.hasDeadline
}

// Done returns the parent's channel. Like Deadline, it uses the cache if there is one.
func (d *Delivery) Done() <-chan struct{} {
	if d.parentCache.done == nil {
		return d.Context.Done()
	}
	return d.parentCache.done
}

type deliveryKey = txmark.DeliveryKey

// Value returns d itself for [FromContext], and the delivery's [Effects] for [txmark.ObserverKey], through which code
// reports a use of the database. For other keys, it returns the parent's values.
//
// While Watermill's subscriber decorators run, Value also records whether they read a value that the broker's
// subscriber has set. A retry from the inbox lacks that value, so the metadata that the decorators derive from it must
// be stored; see [Delivery.TransportMetadata].
func (d *Delivery) Value(key any) any {
	if key == (deliveryKey{}) {
		return d
	}
	if key == (txmark.ObserverKey{}) {
		return &d.effects
	}
	if d.parentCache.handlerName != nil && key == handlerNameKey {
		return d.parentCache.handlerName
	}

	// d.inDecorators is set from the creation of d until the subscriber decorators have run. It is never set if
	// d.Subscription, the context that was passed to Subscribe, is nil.
	value := d.Context.Value(key)
	if value != nil && d.inDecorators.Load() {
		// Watermill's router and the subscription also supply their values to a retry.
		setByTransport := !IsRouterKey(key) && d.Subscription.Value(key) == nil
		if setByTransport {
			d.decoratorReadTransport.Store(true)
		}
	}

	return value
}
