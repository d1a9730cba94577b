package router

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// namer is an inbox that knows since when a consumer has its name. The stores of package inboxstore are.
type namer interface {
	NameConsumer(ctx context.Context, consumer, former string) (kept bool, err error)
	SeenFormerly(ctx context.Context, key inbox.Key, former string) (bool, error)
}

// naming returns the settings from which the name of a handler's consumer is derived.
func (c Config) naming(handler, explicit string) rowformat.Naming {
	return rowformat.Naming{Explicit: explicit, Handler: handler, Service: c.Service, NewService: c.NewService}
}

// formerRows says whether rows are left of what a consumer handled under the handler's name alone, before Config.Service was set.
type formerRows struct {
	mu      sync.Mutex
	checked time.Time // when it was looked last whether anything is left; the zero time: never
	kept    bool
}

// nameConsumers remembers since when the handlers' consumers have their names: what another service takes under a handler's name from then on is
// its own.
func (r *Router) nameConsumers(ctx context.Context) error {
	names, can := r.cfg.Inbox.(namer)
	if !can || r.cfg.Service == "" {
		return nil
	}
	named := map[string]bool{}
	r.mu.Lock()
	for _, b := range r.registered {
		named[b.handler] = b.cfg.Consumer != ""
	}
	r.mu.Unlock()
	var errs []error
	for handler := range r.Handlers() {
		if named[handler] {
			continue
		}
		consumer, former := rowformat.ResolveConsumer(r.cfg.naming(handler, ""))
		_, err := names.NameConsumer(ctx, consumer, former)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// nameConsumer records the name of a subscription's consumer before its first message.
// If the database is unavailable, the first delivery does so.
func (r *Router) nameConsumer(ctx context.Context, b *binding) {
	if names, ok := r.cfg.Inbox.(namer); ok && b.seenFormerly != nil {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		b.hasFormerRows(ctx, names, r.cfg.Retention.Every)
	}
}

// formerLookup returns the lookup of messages under the former name of the binding's consumer, or nil if there is none.
func (r *Router) formerLookup(b *binding) func(context.Context, inbox.Key) (bool, error) {
	names, ok := r.cfg.Inbox.(namer)
	if !ok || !b.inbox || b.former == "" {
		return nil
	}
	return func(ctx context.Context, key inbox.Key) (bool, error) {
		if key.Consumer != b.consumer { // an inbox subscriber delivers the messages of another consumer
			_, key.Consumer = rowformat.ResolveConsumer(r.cfg.naming(key.Consumer, key.Consumer))
			if key.Validate() != nil {
				return false, nil
			}
			return r.cfg.Inbox.Seen(ctx, key)
		}
		if !b.hasFormerRows(ctx, names, r.cfg.Retention.Every) {
			return false, nil
		}
		return names.SeenFormerly(ctx, key, b.former)
	}
}

// seenFormerly skips the messages that a consumer has handled under its former name.
func (r *Router) seenFormerly(next message.HandlerFunc) message.HandlerFunc {
	if r.cfg.Service == "" {
		return next
	}
	check := middleware.SeenFormerly(seer{}, r.inboxConfig(), func(*message.Message) bool { return true }, r.closing)
	return when(func(b *binding) bool { return b.seenFormerly != nil }, check)(next)
}

// hasFormerRows reports whether any such rows are left. Once there are none, none can come.
func (b *binding) hasFormerRows(ctx context.Context, names namer, every time.Duration) bool {
	f := b.formerRows
	if !f.mu.TryLock() { // another delivery is looking them up
		return true
	}
	defer f.mu.Unlock()
	if f.kept || f.checked.IsZero() {
		if time.Since(f.checked) < every {
			return true
		}
		kept, err := names.NameConsumer(ctx, b.consumer, b.former)
		if err != nil {
			return true // the look-up itself will fail, too, and the unit of work waits
		}
		f.kept, f.checked = kept, time.Now()
	}
	return f.kept
}

// seer looks up messages by their consumer's former name.
type seer struct{}

func (seer) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	return bindingFrom(ctx).seenFormerly(ctx, key)
}

func (c Config) serviceFault() error {
	if fault := inbox.TextFault(c.Service, inbox.MaxID/2); fault != "" {
		return fmt.Errorf("router: Service %s", fault)
	}
	if c.NewService && c.Service == "" {
		return errors.New("router: NewService is set, but Service is empty; name the service")
	}
	return nil
}
