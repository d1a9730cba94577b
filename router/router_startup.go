package router

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
)

// This file has the two ends of the startup. checkSetup runs before any handler subscribes, and finishStartup after
// the last one has. The warnings that are logged until then are collected, and the rejected ones become one
// error.

// startupQueryTimeout limits each group of queries at startup.
const startupQueryTimeout = 30 * time.Second

// checkSetup validates the handlers' settings, the database connection and the schema, so that problems
// fail startup instead of the first message. Handlers that were added directly to the embedded
// Watermill router are validated later, when they subscribe.
//
// A stop signal interrupts the checks of the database. Each driver reports that with another error, so checkSetup then
// ignores all errors of those checks.
func (r *Router) checkSetup(ctx context.Context) error {
	r.mu.Lock()
	specs := slices.Clone(r.registeredSpecs)
	r.mu.Unlock()

	couldShare, errs := r.validateHandlers(specs)

	// The database is also checked for invalid handlers, so that one error lists every problem.
	databaseErr := r.checkDatabaseAtStartup(ctx)
	if r.isClosing() {
		return pipeline.JoinDistinct(errs...)
	}

	if err := pipeline.JoinDistinct(append(errs, databaseErr)...); err != nil {
		return err
	}

	r.warnOfUnreadableDependencies(ctx)

	if len(couldShare) > 0 {
		logCouldShare.Log(r.logger, watermill.LogFields{"consumers": strings.Join(couldShare, ", ")})
	}

	return nil
}

// checkDatabaseAtStartup checks the database connection and the schema, and logs warnings about the database. It also
// reads the registered consumers for finishStartup.
func (r *Router) checkDatabaseAtStartup(ctx context.Context) error {
	ctx, cancel := r.startupQueryContext(ctx)
	defer cancel()

	// The remaining checks need the database, and would only repeat this error.
	if err := r.cfg.UnitOfWork.Ping(ctx); err != nil {
		return fmt.Errorf("router: the database is unavailable: %w", err)
	}

	if err := r.checkStores(ctx); err != nil {
		return err
	}

	unsupported := r.warnOfDatabase(ctx)

	if err := r.loadRegistry(ctx); err != nil {
		return engine.Wrap(unsupported, err) // an unsupported engine may be the cause
	}

	return nil
}

// checkStores checks the tables and privileges that the configuration needs, and then runs the stores' own checks.
func (r *Router) checkStores(ctx context.Context) error {
	var schemaErr error
	if r.usesTables() {
		schemaErr = schema.Check(ctx, r.cfg.UnitOfWork, schema.Needs{
			Inbox:     r.store.sql != nil,
			Outbox:    r.cfg.Outbox != nil,
			Recurring: r.cfg.Outbox != nil && len(r.cfg.Recurring) > 0,
			Access:    schema.Serve,
		})
	}
	if schemaErr != nil {
		schemaErr = fmt.Errorf("router: %w", schemaErr)
	}

	// The stores would repeat a part of these problems. For any other error, they may know the cause, such as an unsafe
	// connection pooler.
	if errors.As(schemaErr, new(schema.Problems)) {
		return schemaErr
	}

	var errs []error
	if r.cfg.Inbox != nil {
		errs = append(errs, r.cfg.Inbox.Check(ctx))
	}
	if r.cfg.Outbox != nil {
		errs = append(errs, r.cfg.Outbox.Check(ctx))
	}
	return cmp.Or(pipeline.JoinDistinct(errs...), schemaErr)
}

// announce starts the router's heartbeats, and fills the cache of pauses, so that a paused consumer does not begin to
// consume. The read of the pauses checks the schema version again. It comes second, so that it detects a migration
// that has finished before the first heartbeat could stop it.
//
// Only another schema version fails the startup. The readiness check reports an unavailable database, and a delivery
// repeats a failed read of the pauses before its handler starts.
func (r *Router) announce(ctx context.Context) (stopHeartbeats func(), err error) {
	ctx, cancel := r.startupQueryContext(ctx)
	defer cancel()

	stopHeartbeats = func() {}
	if r.usesTables() {
		stopHeartbeats = r.newReporter().Start(ctx)
	}

	err = r.refreshPauses(ctx)
	if errors.As(err, new(schema.VersionError)) {
		stopHeartbeats()
		return nil, fmt.Errorf("router: %w", err)
	}

	return stopHeartbeats, nil
}

// usesTables reports whether the router has a store.
func (r *Router) usesTables() bool { return r.cfg.Inbox != nil || r.cfg.Outbox != nil }

// finishStartup runs once all handlers have subscribed. It ends the collection of warnings, and fails the startup if
// any is rejected. Concurrent calls wait for the first.
func (r *Router) finishStartup() {
	// A wait in sync.Once would stop the clock of a test's synctest bubble.
	if r.isFinishingStartup.Swap(true) {
		<-r.startupFinished
		return
	}
	defer close(r.startupFinished)

	ctx, cancel := r.startupQueryContext(context.Background())
	defer cancel()

	r.validateInboxSubscribers(ctx)

	// After a failure, the remaining handlers were not set up, so their warnings are missing.
	if r.hasFailed() {
		r.logPredictedRejections()
	}

	// This is the last check, because it writes the registrations if no warning is rejected.
	r.registerConsumers(ctx)

	rejected := unsafeSetup(r.warningPolicy.EndStartup())

	// A check that a stop signal has interrupted can log a warning, which says nothing about the setup.
	wasStopped := r.isClosing() && !r.hasFailed()
	if wasStopped {
		r.beginClosing()
		return
	}

	if rejected != nil {
		r.failStartup(ctx, rejected)
		return
	}

	r.startupSucceeded = !r.isClosing()
}

// reportStartup closes the channel of [Router.Running] if the startup has succeeded. Watermill's router must be running,
// which it also is after a failed or stopped startup.
func (r *Router) reportStartup() {
	// guard.Subscribe normally calls finishStartup for the last handler. If a decorator has replaced a Subscribe call,
	// the guard never sees all handlers, and this call ends the startup.
	r.finishStartup()

	if r.startupSucceeded {
		close(r.running)
	}
}

// hasFailed reports whether Run already has an error to return.
func (r *Router) hasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) > 0
}

// failStartup shuts the router down, and makes Run return err.
func (r *Router) failStartup(ctx context.Context, err error) {
	// The shutdown returns the prefetched messages to the broker, which counts toward their delivery
	// limit. Wait until the messages near that limit are stored in the inbox.
	r.awaitRescues(ctx, r.closing)

	// recordFailure begins the shutdown only if Watermill's router is not running yet, but finishStartup can run after
	// that.
	r.recordFailure(err)
	r.beginClosing()
}

// startupQueryContext returns the context for queries at startup. It is canceled when the router closes,
// because a shutdown must not wait for an unresponsive database.
func (r *Router) startupQueryContext(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(parent, startupQueryTimeout)

	go func() {
		defer cancel()
		select {
		case <-r.closing:
		case <-r.runCanceled:
		case <-ctx.Done():
		}
	}()

	return ctx, cancel
}

// validateHandlers validates the settings of the registered handlers, and rejects two handlers with the same consumer.
// An application's subscriber wrapper can hide settings from this check, so each handler is validated again when it
// subscribes.
//
// couldShare lists the consumers that could benefit from shared transactions (SubscriberConfig.Batch). checkSetup logs
// them as a hint.
func (r *Router) validateHandlers(specs []handlerSpec) (couldShare []string, errs []error) {
	handlers := map[string]string{} // handler names by consumer
	for _, spec := range specs {
		p := resolve(r.cfg, spec, spec.subscriberTraits())
		errs = append(errs, p.validate(r.cfg)...)

		if !p.hasInbox {
			continue
		}

		// This handler gets its consumer from its throttled subscriber. Router.addRunningHandler checks that name
		// when the handler subscribes.
		if name := spec.throttledConsumer(); name != "" && name != p.consumer {
			continue
		}

		if first, taken := handlers[p.consumer]; taken {
			errs = append(errs, fmt.Errorf("router: handlers %q and %q share the consumer name %q, so they would skip each other's messages; give each handler a unique SubscriberConfig.Consumer",
				first, spec.name, p.consumer))
		}
		handlers[p.consumer] = spec.name

		if p.couldShareTransactions() && !p.transport.ReadsInbox { // that subscriber's consumer is not known yet
			couldShare = append(couldShare, p.consumer)
		}
	}

	return couldShare, errs
}

// Tests replace these variables with changed types.
var (
	// warnOfUnreadableDependencies tries its reads on the two samples. embeddedRouter supplies the router whose
	// middlewares are read.
	samplePool     any = new(sql.DB)
	sampleTx       any = new(sql.Tx)
	embeddedRouter     = func(r *Router) any { return r.Router }
)

// warnOfUnreadableDependencies checks that the library can still read the private fields of its dependencies, and logs
// [logline.Unreadable] with the consequence otherwise. The code that normally reads these fields has no logger, or
// runs too late to fail the startup, so each read is tried here once.
func (r *Router) warnOfUnreadableDependencies(ctx context.Context) {
	ctx, cancel := r.startupQueryContext(ctx)
	defer cancel()

	work := r.cfg.UnitOfWork
	logline.CheckWarningLevel(r.logger)

	_, err := introspect.Connector(samplePool)
	logline.IfUnreadable(r.logger, err,
		"Health checks ping a *sql.DB through its pool, so they can fail while the pool is exhausted. Half-open connections are not detected.")

	logline.IfUnreadable(r.logger, backend.Of(work).InspectSocket(ctx),
		"A half-open database connection fails readiness, but is not closed.")

	_, err = introspect.BelongsTo(sampleTx, nil) // only the read of the transaction matters, so no pool is given
	logline.IfUnreadable(r.logger, err,
		"Without a Joiner, a handler stops if it reads watermill-sql's transaction.")

	logline.IfUnreadable(r.logger, introspect.CheckContexts(),
		"A failed message of an ordered subscriber stays unacked during its backoff, and a retry lacks Kafka's context values.")

	// The listener for notifications logs logline.Unreadable itself if it cannot read the driver, but that can be too
	// late to fail the startup. Check the driver here only if Config.Strict rejects the warning.
	if logline.Unreadable.Rejected(r.logger) {
		backend.Of(work).Notifier().CheckDriver(ctx, r.logger)
	}

	// Stepwise is true only for the MySQL dialect and its copies, so it identifies a MySQL database.
	if backend.Of(work.Dialect()).Stepwise {
		logline.IfUnreadable(r.logger, r.provokeMySQLError(ctx),
			"MySQL error numbers are parsed from the error text. If that fails, mysqluow assumes that the transaction was rolled back.")
	}
}

// provokeMySQLError returns an error if the library cannot read the error numbers of the MySQL driver. Only a failed
// statement reveals the driver's error type, so it selects an unknown column on purpose.
func (r *Router) provokeMySQLError(ctx context.Context) error {
	rows, err := backend.Of(r.cfg.UnitOfWork).Look(ctx, "SELECT watermill_inbox_expected_error")
	if err != nil {
		return introspect.CodeOf(err).Unreadable
	}

	return rows.Close()
}

// countHandlers is a Watermill plugin that stores the number of handlers that subscribe at startup. guard.Subscribe
// calls finishStartup when that many have subscribed. Without any handler, the plugin must do so itself.
func (r *Router) countHandlers(embedded *message.Router) error {
	names := slices.Collect(maps.Keys(embedded.Handlers()))

	r.mu.Lock()
	r.startupHandlerNames = names
	r.mu.Unlock()

	r.startupHandlers = int64(len(names))
	if r.startupHandlers == 0 {
		r.finishStartup()
	}
	return nil
}
