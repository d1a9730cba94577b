package router

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// naming returns the settings from which the name of a handler's consumer is derived.
func (c Config) naming(handler, explicit string) rowformat.Naming {
	return rowformat.Naming{Explicit: explicit, Handler: handler, Service: c.Service, NewService: c.NewService}
}

// recordNames records when each consumer was first named with the service prefix. Rows written
// later under the unprefixed name belong to another service.
func (r *Router) recordNames(ctx context.Context, specs []handlerSpec) error {
	if r.store.names == nil || r.cfg.Service == "" {
		return nil
	}
	var errs []error
	for name := range r.Handlers() {
		if !slices.ContainsFunc(specs, func(s handlerSpec) bool { return s.name == name && s.cfg.Consumer != "" }) {
			consumer, former := rowformat.ResolveConsumer(r.cfg.naming(name, ""))
			_, err := r.store.names.NameConsumer(ctx, consumer, former)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// formerName looks up the messages that a consumer processed under its former name.
type formerName struct {
	router           *Router
	consumer, former string

	mu      sync.Mutex
	checked time.Time // the time of the last check for rows, or zero
	hasRows bool
}

// Seen implements middleware.Seer.
func (f *formerName) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	r := f.router
	if key.Consumer != f.consumer { // an inbox subscriber delivers the messages of another consumer
		_, key.Consumer = rowformat.ResolveConsumer(r.cfg.naming(key.Consumer, key.Consumer))
		if key.Validate() != nil {
			return false, nil
		}
		return r.cfg.Inbox.Seen(ctx, key)
	}
	if !f.mayHaveRows(ctx) {
		return false, nil
	}
	return r.store.names.SeenFormerly(ctx, key, f.former)
}

// mayHaveRows reports whether rows can remain under the former name. Once they are purged, the
// result stays false. The first successful call records the consumer's name.
func (f *formerName) mayHaveRows(ctx context.Context) bool {
	if !f.mu.TryLock() { // another delivery is checking
		return true
	}
	defer f.mu.Unlock()
	if f.checked.IsZero() || f.hasRows && time.Since(f.checked) >= f.router.cfg.Retention.Every {
		hasRows, err := f.router.store.names.NameConsumer(ctx, f.consumer, f.former)
		if err != nil {
			return true // the following lookup fails too, and the delivery is held
		}
		f.hasRows, f.checked = hasRows, time.Now()
	}
	return f.hasRows
}
