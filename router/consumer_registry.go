package router

import (
	"context"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file registers the router's consumers in the database, and rejects a consumer name that would repeat or lose
// messages. Package registry has the rules.

// registerTimeout limits a write of the registrations. It is short, because the startup waits for the first.
const registerTimeout = 5 * time.Second

// consumerRegistry holds the router's registrations.
type consumerRegistry struct {
	table *registry.Table // nil without an inbox

	// loadRegistry sets these fields before any handler subscribes.
	router   registry.Router
	snapshot registry.Snapshot

	lateAdded chan struct{} // tells renewRegistrations that unwritten has grown

	mu             sync.Mutex
	consumers      map[string]bool         // every consumer that the router has run
	unwritten      []registry.Registration // of late handlers
	unwrittenStart bool                    // the startup could not write its registrations
}

func newConsumerRegistry(work *uow.UnitOfWork, store storeFeatures) *consumerRegistry {
	c := &consumerRegistry{lateAdded: make(chan struct{}, 1), consumers: map[string]bool{}}
	if store.sql != nil {
		c.table = registry.NewTable(work)
	}
	return c
}

// loadRegistry reads what the check of the consumers' names needs. It runs before the handlers subscribe, because a
// subscriber can hold the pool's last connection until its first message is handled.
func (r *Router) loadRegistry(ctx context.Context) (err error) {
	c := r.registry
	c.router = registry.NewRouter(programPath(ctx), r.cfg.Name)
	if c.table == nil {
		return nil
	}

	c.snapshot, err = c.table.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("router: read the registered consumers: %w", err)
	}

	if r.hasUnregisteredJob() {
		c.snapshot.HasWaiting, err = r.consumersWithWaiting(ctx)
	}
	return err
}

// hasUnregisteredJob reports whether a job is new to a table that has other registrations.
func (r *Router) hasUnregisteredJob() bool {
	registrations := r.registry.snapshot.Registrations
	isNewJob := func(spec handlerSpec) bool {
		hasItsName := func(other registry.Registration) bool { return other.Consumer == spec.topic } // a job's topic is its consumer
		return spec.job != nil && !slices.ContainsFunc(registrations, hasItsName)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return len(registrations) > 0 && slices.ContainsFunc(r.registeredSpecs, isNewJob)
}

// consumersWithWaiting returns the consumers that have unfinished stored messages.
func (r *Router) consumersWithWaiting(ctx context.Context) (map[string]bool, error) {
	backlog, err := r.store.sql.Backlog(ctx)
	if err != nil {
		return nil, fmt.Errorf("router: look for the waiting jobs of renamed handlers: %w", err)
	}

	hasWaiting := map[string]bool{}
	for _, b := range backlog {
		if b.Pending > 0 {
			hasWaiting[b.Consumer] = true
		}
	}
	return hasWaiting, nil
}

// programPath returns the import path of the main package, or "" if it is unknown.
func programPath(ctx context.Context) string {
	if program := testhook.In[testhook.Program](ctx); program != "" {
		return string(program)
	}

	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return info.Path
}

// addToRegistry records the consumers of a handler that has been set up. Those of a late handler are written in the
// background, because RunHandlers can be called from a handler whose transaction would block the write.
func (r *Router) addToRegistry(h *handler) {
	own := h.registrations()

	c := r.registry
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, registration := range own {
		c.consumers[registration.Consumer] = true
	}

	if !h.isLate() || c.table == nil {
		return
	}

	c.unwritten = append(c.unwritten, own...)
	select {
	case c.lateAdded <- struct{}{}:
	default:
	}
}

// isLate reports whether the handler was set up after the router's startup had ended.
func (h *handler) isLate() bool { return h.warningPolicy != h.router.warningPolicy }

// registrations returns a registration for each consumer whose messages the handler processes.
func (h *handler) registrations() (own []registry.Registration) {
	if !h.hasConsumer() {
		return nil
	}

	for _, described := range h.describe() {
		own = append(own, described.Registration)
	}
	return own
}

// registeredConsumers returns the sorted names of the consumers that the router runs or has run.
func (c *consumerRegistry) registeredConsumers() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.consumers))
}

// registerConsumers checks the names of the handlers that have subscribed, and registers them unless the startup fails.
// It logs each problem as a warning, so the caller learns the result from the router's warning policy.
func (r *Router) registerConsumers(ctx context.Context) {
	c := r.registry

	// After a failure or a cancellation, a handler that has not subscribed would look removed.
	if r.isClosing() {
		return
	}

	// A router without an inbox registers nothing, but can still take the messages of another router's queue.
	warnings := r.checkConsumers(c.snapshot)
	if c.table != nil && !r.warningPolicy.WillFailStartup() {
		err := r.writeStart(ctx, func(current []registry.Registration) bool {
			// Another router may have started since the snapshot.
			snapshot := c.snapshot
			snapshot.Registrations = current

			warnings = r.checkConsumers(snapshot)
			return !slices.ContainsFunc(warnings, consumerWarning.isRejected)
		})

		// A process must be able to start while its database is read-only. The result for the snapshot then stands.
		if err != nil && !r.isClosing() {
			logRegistrationFailed.Log(r.logger, watermill.LogFields{"err": err.Error()})
		}
	}

	for _, warning := range warnings {
		warning.log()
	}
}

// writeStart registers the handlers of the startup if allow returns true. After an error, renew tries again.
func (r *Router) writeStart(ctx context.Context, allow func([]registry.Registration) bool) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	c := r.registry
	startup := registry.Startup{Router: c.router, Own: r.runningRegistrations()}
	for _, h := range r.describeProcess().Beside {
		startup.Beside = append(startup.Beside, h.Consumer)
	}
	err := c.table.Start(ctx, startup, allow)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.unwrittenStart = err != nil

	return err
}

func (r *Router) runningRegistrations() (own []registry.Registration) {
	for _, h := range r.runningHandlers() {
		own = append(own, h.registrations()...)
	}
	return own
}

// renewRegistrations is a worker that keeps the registrations from expiring, and writes those of late handlers. It is
// separate from the purge, which can be off or take long.
func (r *Router) renewRegistrations(ctx context.Context) error {
	if r.registry.table == nil {
		return nil
	}

	ticker := time.NewTicker(r.cfg.Retention.Every)
	defer ticker.Stop()

	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-r.registry.lateAdded:
			err = r.renew(ctx, nil)
		case <-ticker.C:
			err = r.renew(ctx, r.runningRegistrations())
		}

		if err != nil && ctx.Err() == nil {
			logRegistrationFailed.Log(r.logger, watermill.LogFields{"err": err.Error()})
		}
	}
}

// renew writes own and the unwritten registrations. If it fails, the next interval covers the handlers that still run.
func (r *Router) renew(ctx context.Context, own []registry.Registration) error {
	c := r.registry

	c.mu.Lock()
	own = append(own, c.unwritten...)
	c.unwritten = nil
	unwrittenStart := c.unwrittenStart
	c.mu.Unlock()

	if unwrittenStart {
		// The handlers are running, so it is too late to reject them.
		always := func([]registry.Registration) bool { return true }
		if err := r.writeStart(ctx, always); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	return c.table.Renew(ctx, own)
}
