// Package inboxtest gives tests the protocol of an inbox store, to seed failed messages and to inject faults.
package inboxtest

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
)

// Calls is the protocol of a store, with defaults for the arguments that only the stages can supply. Its messages come
// from a broker, have a final key, and run no dead hook.
type Calls struct{ storeapi.Inbox }

// Protocol returns the protocol of store, which is or embeds a store of package inboxstore.
func Protocol(store any) Calls { return Calls{storeapi.InboxOf(store.(storeapi.SealedInbox))} }

// BrokerDetails returns the details of a broker's message whose key is final.
func BrokerDetails() delivery.Details {
	return delivery.Details{Broker: true, KeyConfirmed: true, NoHook: true}
}

// Seen calls [dedupapi.Protocol.Seen].
func (c Calls) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	return c.Inbox.Seen(ctx, key, nil)
}

// TryBeginBatch calls [dedupapi.Protocol.TryBeginBatch].
func (c Calls) TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	return c.Inbox.TryBeginBatch(ctx, keys, delivery.BeginOptions{})
}

// TryBeginShared calls [dedupapi.Protocol.TryBeginShared].
func (c Calls) TryBeginShared(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, func(context.Context) error, error) {
	return c.Inbox.TryBeginShared(ctx, keys, nil)
}

// TakeLease calls [storeapi.Leases.TakeLease].
func (c Calls) TakeLease(ctx context.Context, key inbox.Key, d time.Duration) (inbox.Outcome, delivery.Lease, error) {
	return c.Inbox.TakeLease(ctx, key, d, nil)
}

// Fail calls [storeapi.Failures.Fail].
func (c Calls) Fail(ctx context.Context, f delivery.Failure) (attempts int, err error) {
	return c.Inbox.Fail(ctx, f, delivery.Details{})
}

// Uncount calls [storeapi.Failures.Uncount].
func (c Calls) Uncount(ctx context.Context, consumer, messageID string) error {
	const retainFirstCount = false
	return c.Inbox.Uncount(ctx, consumer, messageID, retainFirstCount)
}

// Postpone calls [storeapi.Failures.Postpone].
func (c Calls) Postpone(
	ctx context.Context,
	p delivery.Postponed,
	backoff func(attempts int) time.Duration,
) (attempts int, wait time.Duration, err error) {
	return c.Inbox.Postpone(ctx, p, backoff, BrokerDetails())
}

// Behind calls [storeapi.Failures.Behind].
func (c Calls) Behind(ctx context.Context, p delivery.Postponed) (kept, hasCopy bool, err error) {
	return c.Inbox.Behind(ctx, p, BrokerDetails())
}

// Bury calls [storeapi.Failures.Bury]. The row is not marked as coming from a broker, so a replay delivers it
// regardless of its topic.
func (c Calls) Bury(ctx context.Context, dead inbox.Dead) error {
	return c.Inbox.Bury(ctx, dead, delivery.Details{UUID: dead.MessageID, NoHook: true})
}

// Store has the methods of router.Inbox. That package is not imported, because its tests use this one.
type Store interface {
	inboxstore.Acceptor
	TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error)
	Complete(ctx context.Context, key inbox.Key) error
	Abandon(ctx context.Context, key inbox.Key) (bool, error)
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
	Pause(ctx context.Context, p inbox.Pause) (changed bool, err error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
	Check(ctx context.Context) error
	Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error)
	Observe(provider metric.MeterProvider, consumers func() []string) (stop func())
}

// WithProtocol returns store with another protocol. To replace one operation, embed the store's protocol:
//
//	type failingBury struct{ storeapi.Inbox }
//
//	func (failingBury) Bury(context.Context, inbox.Dead, delivery.Details) error { return errDown }
//
//	faulty := inboxtest.WithProtocol(store, failingBury{storeapi.InboxOf(store)})
func WithProtocol(store Store, protocol storeapi.Inbox) Store {
	// The store is deeper than the handle and the handle within that, whose methods therefore hide the store's.
	type inner struct{ Store }
	type nested struct{ inner }

	return struct {
		nested
		storeapi.InboxHandle
	}{nested: nested{inner{store}}, InboxHandle: storeapi.NewInboxHandle(protocol)}
}
