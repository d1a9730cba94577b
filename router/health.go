package router

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// Live returns an error if the router needs a restart: a subscription has ended by itself, a
// background worker has failed, or [Router.Run] has returned. It also fails if a handler could not
// start, until [Router.RunHandlers] has returned that error or the handler runs. It does no I/O.
//
// Live returns nil before and during startup, during a graceful shutdown, and while the database or
// a broker is unavailable. Stopping a handler with its Stop method is not a failure. If a handler's
// subscription has ended, adding and running that handler again clears the failure.
// With [Parallel], Live fails only when all of the handler's subscriptions have ended.
func (r *Router) Live() error {
	h := &r.health
	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case len(h.endedSubscriptions) > 0:
		labels := slices.Sorted(maps.Keys(h.endedSubscriptions))
		return &healthError{outcome: subscriptionEnded, cause: errors.New(strings.Join(labels, ", "))}
	case len(h.failedStarts) > 0:
		return &healthError{outcome: subscriptionEnded, cause: errors.Join(slices.Collect(maps.Values(h.failedStarts))...)}
	case h.workerErr != nil:
		return &healthError{outcome: workerFailed, cause: h.workerErr}
	case isClosed(r.done):
		return &healthError{outcome: routerStopped}
	}

	return nil
}

// Ready returns an error if the router cannot process messages: [Router.Live] fails, startup has
// not finished, shutdown has begun, the database or a broker is unavailable, the database is
// read-only or locked, a half-open connection blocks work, or the last three claims of a forwarder
// or an inbox queue have failed. After an outage, Ready succeeds again by itself.
//
// Ready pings the database. If the pool is busy, it pings over one temporary connection outside the
// pool. It also checks the handlers' subscribers, the outbox's publishers and DeadLetter.Publisher,
// if they or the values that they wrap have one of these methods:
//
//	Ping(ctx context.Context) error // as in package rabbitmq
//	IsConnected() bool              // as in watermill-amqp
//
// For an outbox publisher with neither method, Ready fails while the forwarder's attempts to
// publish show an outage. Other subscribers and publishers are assumed to be available.
//
// Ready returns within 2 seconds, or when ctx is canceled. Concurrent calls share their checks.
// Ready logs a line whenever its result changes.
//
// docs/behavior/startup-and-upkeep.md#readiness describes what the database and broker checks can detect.
func (r *Router) Ready(ctx context.Context) error { return r.checkReadiness(ctx, withBrokers) }

// readinessScope says whether a readiness check includes the brokers.
type readinessScope int

const (
	withBrokers readinessScope = iota
	withoutBrokers
)

// checkReadiness is [Router.Ready] for the checks of scope.
func (r *Router) checkReadiness(ctx context.Context, scope readinessScope) error {
	if err := r.checkState(); err != nil {
		return r.recordReadiness(err, scope)
	}

	// Each scope has a separate probe. A check without the brokers could otherwise join one that waits for a hung broker.
	probe := &r.health.allChecks
	check := r.checkDependencies
	if scope == withoutBrokers {
		probe = &r.health.databaseChecks
		check = r.checkDatabaseHealth
	}

	// The checks run with the probe's context, which a shutdown cancels. They do not use the caller's ctx, so the cause
	// of a timeout is logged even if the caller has stopped waiting.
	call := probe.Start(r.closing, func(ctx context.Context) error {
		return r.recordReadiness(check(ctx), scope)
	})
	err := call.Wait(ctx)

	// The checks return only a healthError, so any other error comes from the wait.
	var failed *healthError
	if err != nil && !errors.As(err, &failed) {
		return &healthError{outcome: checkIncomplete, cause: err}
	}

	return err
}

// checkClaims returns an error while every claim of a forwarder or an inbox queue fails. Its messages then accumulate,
// although the database may answer pings and accept small writes.
func (r *Router) checkClaims() error {
	err := r.health.inboxClaims.Err()
	for _, forwarder := range r.forwarders {
		err = errors.Join(err, backend.Of(forwarder).ClaimError())
	}

	if err != nil {
		return &healthError{outcome: databaseUnavailable, cause: err}
	}
	return nil
}

// healthState is the state behind Live and Ready. The zero value is ready to use.
type healthState struct {
	// A probe runs one check at a time in the background. Concurrent calls of Ready share its result, so frequent
	// requests cannot pile up queries on a slow database.
	allChecks      health.Probe // all checks together
	databaseChecks health.Probe // all checks except those of the brokers
	pooledPing     health.Probe // the database ping through the pool
	directPing     health.Probe // the database ping outside the pool
	testWrite      health.Probe // the test for writes

	inboxClaims health.Claims // the queues of the handlers' inbox subscribers

	addPublishersOnce sync.Once    // adds the publishers to brokers at the first check
	readOnly          atomic.Bool  // the server has rejected the last test write
	blockedWrites     atomic.Int64 // how many consecutive test writes have timed out

	mu                 sync.Mutex
	endedSubscriptions map[string]bool  // the labels of the handlers whose subscription has ended by itself
	failedStarts       map[string]error // by label, for late handlers whose error the application has not received
	workerErr          error
	brokers            []*brokerCheck

	logMu      sync.Mutex    // keeps the log lines in the order of the changes
	lastLogged healthOutcome // the last outcome that was logged; empty during startup
}

// healthOutcome is the outcome of a health check. It has no details, so it is safe in an HTTP response.
type healthOutcome string

const (
	healthy             healthOutcome = "ok"
	subscriptionEnded   healthOutcome = "a subscription has ended"
	workerFailed        healthOutcome = "a background worker has failed"
	routerStopped       healthOutcome = "the router has stopped"
	routerStarting      healthOutcome = "the router has not started"
	routerClosing       healthOutcome = "the router is shutting down"
	databaseUnavailable healthOutcome = "the database is unavailable"
	databaseReadOnly    healthOutcome = "the database is read-only"
	brokerUnavailable   healthOutcome = "a broker is unavailable"
	checkIncomplete     healthOutcome = "the readiness check did not finish"
)

// healthError is the error of Live and Ready.
type healthError struct {
	outcome healthOutcome
	cause   error // can be nil
}

func (e *healthError) Error() string {
	if e.cause == nil {
		return "router: " + string(e.outcome)
	}
	return fmt.Sprintf("router: %s: %v", e.outcome, e.cause)
}

func (e *healthError) Unwrap() error { return e.cause }

// outcomeOf returns the outcome that a result of Live or Ready stands for. Such a result is nil or a healthError.
func outcomeOf(err error) healthOutcome {
	if failed, ok := errors.AsType[*healthError](err); ok {
		return failed.outcome
	}
	return healthy
}

// checkState runs the readiness checks that need no I/O.
func (r *Router) checkState() error {
	if err := r.Live(); err != nil {
		return err
	}

	// isClosing reads r.runCanceled, which Run sets without a lock before the router is running. It is
	// therefore safe to call only after that.
	running := r.IsRunning()
	switch {
	case isClosed(r.closing), running && r.isClosing():
		return &healthError{outcome: routerClosing}
	case !running:
		return &healthError{outcome: routerStarting}
	}

	return nil
}

// recordReadiness takes err, the result of the checks of scope, and returns the result of Ready. If the outcome has
// changed, it logs that and updates h.lastLogged. The router's current state takes precedence over err, because a
// shutdown interrupts the other checks.
func (r *Router) recordReadiness(err error, scope readinessScope) error {
	h := &r.health
	h.logMu.Lock()
	defer h.logMu.Unlock()

	if stateErr := r.checkState(); stateErr != nil {
		err = stateErr
	}

	outcome := outcomeOf(err)
	if outcome == routerStopped {
		outcome = routerClosing // one line per shutdown
	}

	// Every router is unready during its startup, so that is not worth a log line.
	if outcome == h.lastLogged || outcome == routerStarting {
		return err
	}

	// A check without the brokers does not show that one has recovered. With both kinds of probe, the log would otherwise
	// alternate during a broker's outage.
	if scope == withoutBrokers && outcome == healthy && h.lastLogged == brokerUnavailable {
		return err
	}

	h.lastLogged = outcome

	switch outcome {
	case healthy:
		logReady.Log(r.logger, nil)
	case routerClosing:
		logNotReadyAtShutdown.Log(r.logger, nil)
	default:
		logNotReady.Log(r.logger, watermill.LogFields{"cause": err.Error()})
	}

	return err
}

// recordSubscriptionEnd makes Live fail until the handler subscribes again, when registerHealthChecks removes label
// from h.endedSubscriptions. label names the handler in the error of Live.
func (h *healthState) recordSubscriptionEnd(label string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.endedSubscriptions == nil {
		h.endedSubscriptions = map[string]bool{}
	}
	h.endedSubscriptions[label] = true
}

// recordFailedStart makes Live fail for a late handler that could not start. The embedded router's RunHandlers cannot
// return that error, so the handler would otherwise be missing unnoticed.
func (h *healthState) recordFailedStart(label string, cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.failedStarts == nil {
		h.failedStarts = map[string]error{}
	}
	h.failedStarts[label] = fmt.Errorf("%s: %w", label, cause)
}

// forgetFailedStarts is called when the application has received their errors.
func (h *healthState) forgetFailedStarts() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.failedStarts)
}

// recordWorkerFailure makes Live fail from now on, unless ctx, the worker's context, is canceled. The worker is then
// expected to stop.
func (h *healthState) recordWorkerFailure(ctx context.Context, name string, cause any) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if ctx.Err() == nil {
		h.workerErr = errors.Join(h.workerErr, fmt.Errorf("%s: %v", name, cause))
	}
}

// HealthHandler returns an HTTP handler for health probes. It can be mounted under any prefix,
// because it reads only the last element of the path:
//
//   - /healthz and /livez report [Router.Live].
//   - /readyz reports [Router.Ready].
//   - /readyz?exclude=broker is like /readyz, but neither checks nor waits for any broker. Use it for a
//     process whose HTTP API must stay in service during a broker's outage.
//
// The handler answers GET and HEAD with status 200 or 503. A response says only which check failed,
// because error details could reveal addresses or credentials. Another value of exclude gets status 400.
func (r *Router) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		w.Header().Set("Cache-Control", "no-store")

		var probe func() error
		switch path.Base(request.URL.Path) {
		case "healthz", "livez":
			probe = r.Live
		case "readyz":
			scope, ok := scopeOfRequest(request)
			if !ok {
				http.Error(w, "unknown value of exclude; use /readyz or /readyz?exclude=broker", http.StatusBadRequest)
				return
			}
			probe = func() error { return r.checkReadiness(request.Context(), scope) }
		default:
			http.Error(w, "not found; use /healthz, /livez or /readyz", http.StatusNotFound)
			return
		}

		if request.Method != http.MethodGet && request.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed; use GET or HEAD", http.StatusMethodNotAllowed)
			return
		}

		err := probe()
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}

		if request.Method == http.MethodGet {
			_, _ = fmt.Fprintln(w, outcomeOf(err))
		}
	})
}

// scopeOfRequest returns the checks that a request for /readyz selects. It returns false if the request excludes an
// unknown check.
func scopeOfRequest(request *http.Request) (scope readinessScope, ok bool) {
	scope = withBrokers
	for _, excluded := range request.URL.Query()["exclude"] {
		if excluded != "broker" {
			return scope, false
		}
		scope = withoutBrokers
	}
	return scope, true
}
