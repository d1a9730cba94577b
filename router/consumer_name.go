package router

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// naming returns the settings from which the name of a handler's consumer is derived.
func (c Config) naming(handler, explicit string) rowformat.Naming {
	return rowformat.Naming{Explicit: explicit, Handler: handler, Service: c.Service, NewService: c.NewService}
}

// countHandlers is a Watermill plugin that counts the handlers that subscribe at startup.
func (r *Router) countHandlers(embedded *message.Router) error {
	r.startupHandlers = int64(len(embedded.Handlers()))
	if r.startupHandlers == 0 {
		r.finishStartup()
	}
	return nil
}

// recordNames stores the time at which consumers first used the name "service/handler" instead of
// "handler". Inbox rows written under "handler" before that time still count for deduplication.
// Later rows under "handler" are assumed to belong to another service.
//
// After a failed startup, the previous release keeps writing rows under "handler". A new name is
// therefore recorded only when the last handler has subscribed, and its handler waits until then.
func (r *Router) recordNames(ctx context.Context, started *handler) error {
	if r.store.names == nil || r.cfg.Service == "" {
		return nil
	}

	ctx, cancel := r.checkContext(ctx)
	defer cancel()

	started.unnamed = !r.policy.Started() && started.hasNewName(ctx)
	if started.unnamed {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.unnamed = append(r.unnamed, started)
		return nil
	}

	if err := started.recordName(ctx); !r.isClosing() { // a canceled startup is not a failure
		return err
	}

	return nil
}

// recordNewNames records the names that recordNames has left for the end of startup.
func (r *Router) recordNewNames(ctx context.Context) error {
	r.mu.Lock()
	waiting := r.unnamed
	r.unnamed = nil
	r.mu.Unlock()

	var errs []error
	for _, h := range waiting {
		errs = append(errs, h.recordName(ctx))
	}

	if r.isClosing() {
		return nil
	}

	return errors.Join(errs...)
}

// warnOfUnprefixedRows logs a warning if the inbox has rows under the handler's bare name, and the
// application has not said whose they are. It must not record the handler's new name.
func (h *handler) warnOfUnprefixedRows(ctx context.Context) error {
	r := h.router
	p := &h.plan
	if _, inTables := r.store.names.(*inboxstore.Store); !inTables || h.former == nil || p.formerName != p.spec.name || p.name != p.consumer {
		return nil
	}

	if _, throttled := r.hasHandlerOf(p.formerName); throttled { // the rows belong to this service
		return nil
	}

	ctx, cancel := r.checkContext(ctx)
	defer cancel()

	found, err := optional.Query(ctx, r.store.consumerSQL, "has_former", []any{p.consumer, rowformat.RenameMarker, p.formerName},
		sqlrun.Column[bool])

	hasRows := slices.Contains(found, true)
	fields := watermill.LogFields{"consumer": p.consumer, "former": p.formerName}
	if h.former.throttled { // earlier releases start this handler in strict mode too
		if hasRows {
			logline.Advisory(logUnprefixedRows).Log(h.startupLogger(), fields)
		}
		return nil
	}

	if hasRows {
		logUnprefixedRows.Log(h.startupLogger(), fields)
	}

	return r.unchecked(h.logger, logUnprefixedRows, err)
}

// hasNewName reports whether the handler's consumer has a former name, and may not have run under
// its current name before.
func (h *handler) hasNewName(ctx context.Context) bool {
	p := &h.plan
	// An in-process subscriber cannot wait for startup. Without an inbox, nothing else would record
	// its name before the first message.
	if p.formerName == "" || p.name != p.consumer || (p.transport.InProcess && !p.inbox) {
		return false
	}
	recorded, _ := h.router.cfg.Inbox.Seen(ctx, inbox.Key{Consumer: p.consumer, MessageID: rowformat.RenameMarker})
	return !recorded
}

func (h *handler) recordName(ctx context.Context) (err error) {
	switch p := &h.plan; {
	case h.router.isClosing(), p.name != p.consumer:
	case h.former != nil:
		_, _ = h.former.mayHaveRows(ctx) // after an error, the first delivery records the name
	case p.spec.cfg.Consumer == "":
		if _, err = h.router.store.names.NameConsumer(ctx, p.consumer, p.formerName); err == nil {
			h.router.noticeFormerPause(p.consumer, p.formerName)
		}
	}

	return err
}

// formerName finds the messages that a consumer processed before Config.Service added a prefix to
// its name, so that they still count as duplicates.
type formerName struct {
	router           *Router
	consumer, former string
	throttled        bool

	recorded atomic.Bool // the store has the time of the rename

	mu      sync.Mutex
	checked time.Time // the time of the last check for rows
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

	if hasRows, err := f.mayHaveRows(ctx); !hasRows {
		return false, err
	}

	seen, err := r.store.names.SeenFormerly(ctx, key, f.former)
	if !seen || !f.throttled {
		return seen, err
	}

	intake, err := f.mayBeIntakeOf(ctx, key)
	return !intake && err == nil, err
}

// mayHaveRows reports whether the inbox may still have rows under the consumer's former name. Once
// it finds that none are left, it stops querying. The first successful call also stores the time of
// the rename, unless it is already stored. Until then it returns errors, because a lookup without
// that time would miss every duplicate.
func (f *formerName) mayHaveRows(ctx context.Context) (bool, error) {
	if !f.recorded.Load() {
		f.mu.Lock()
	} else if !f.mu.TryLock() { // another delivery is checking
		return true, nil
	}

	defer f.mu.Unlock()
	first := !f.recorded.Load()
	if first || (f.hasRows && time.Since(f.checked) >= f.router.cfg.Retention.Every) {
		hasRows, err := f.router.store.names.NameConsumer(ctx, f.consumer, f.former)
		if err != nil && first {
			return false, err
		} else if err != nil {
			return true, nil
		}

		if first {
			f.router.noticeFormerPause(f.consumer, f.former)
		}

		f.hasRows = hasRows
		f.checked = time.Now()
		f.recorded.Store(true)
	}

	return f.hasRows, nil
}
