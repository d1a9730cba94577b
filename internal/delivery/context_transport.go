package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// WithoutTransport returns ctx without the per-message values that the broker's subscriber set. The result simulates
// the context of a retry from the inbox, which lacks those values. Values from the subscription's context and from
// Watermill's router remain. Package identity calls the application's key functions with it, to learn which parts of a
// key a retry could not compute.
func (d *Delivery) WithoutTransport(ctx context.Context) context.Context {
	return ctxvalue.WithLookup(ctx, d.valueWithoutTransport)
}

// TransportMetadata returns the metadata entries that Watermill's subscriber decorators added, encoded for storage.
// decorated is the message's metadata after the decorators have run.
//
// The entries need storing only if a decorator read a context value that the broker's subscriber set. A retry from the
// inbox lacks that value, so the decorators could not add the entries again. Otherwise the result is "".
func (d *Delivery) TransportMetadata(decorated message.Metadata) string {
	if !d.decoratorReadTransport.Load() {
		return ""
	}
	return rowformat.AddedMetadata(d.Original.Metadata, decorated)
}

// valueWithoutTransport is the lookup of [Delivery.WithoutTransport].
func (d *Delivery) valueWithoutTransport(parent context.Context, key any) any {
	// d.Context is the context in which the message arrived. A value that it lacks was added later, for
	// example by a middleware, which also runs on a retry. Watermill's router supplies its values to a retry too.
	arrivedWithMessage := d.Context.Value(key) != nil
	if !arrivedWithMessage || IsRouterKey(key) {
		return parent.Value(key)
	}

	// The value arrived with the message. A retry has it only if it comes from the context that was passed to
	// Subscribe.
	if d.Subscription == nil {
		return nil
	}
	return d.Subscription.Value(key)
}
