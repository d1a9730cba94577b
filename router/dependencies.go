package router

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/notify"
)

// Tests replace these variables with changed types.
var (
	samplePool, sampleTx any = new(sql.DB), new(sql.Tx)
	embeddedRouter           = func(r *Router) any { return r.Router }
)

// inspectDependencies logs [logline.Unreadable] for the probes whose callers have no logger, or run too
// late to fail the startup.
func (r *Router) inspectDependencies(ctx context.Context) {
	ctx, cancel := r.checkContext(ctx)
	defer cancel()
	work := r.cfg.UnitOfWork
	logline.CheckWarningLevel(r.logger)

	_, err := introspect.Connector(samplePool)
	logline.IfUnreadable(r.logger, err, "Health checks ping a *sql.DB through its pool, so they can fail while the pool is exhausted. Half-open connections are not detected.")
	logline.IfUnreadable(r.logger, halfopen.Inspect(ctx, work), "A half-open database connection fails readiness, but is not closed.")
	_, err = introspect.BelongsTo(sampleTx, nil)
	logline.IfUnreadable(r.logger, err, "Without a Joiner, a handler stops if it reads watermill-sql's transaction.")
	logline.IfUnreadable(r.logger, introspect.CheckContexts(), "A failed message of an ordered subscriber stays unacked during its backoff, and a retry lacks Kafka's context values.")

	if logline.Unreadable.Rejected(r.logger) { // otherwise the listener's warning is enough
		notify.Of(work).CheckDriver(ctx, r.logger)
	}
	if work.Dialect().Stepwise() {
		logline.IfUnreadable(r.logger, r.checkMySQLErrors(ctx),
			"MySQL error numbers are parsed from the error text. If that fails, mysqluow assumes that the transaction was rolled back.")
	}
}

// checkMySQLErrors selects an unknown column, because only a failed statement reveals the driver's error type.
func (r *Router) checkMySQLErrors(ctx context.Context) error {
	rows, err := r.cfg.UnitOfWork.Look(ctx, "SELECT watermill_inbox_expected_error")
	if err == nil {
		return rows.Close()
	}
	_, err = introspect.MySQLNumber(err)
	return err
}
