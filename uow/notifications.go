package uow

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
)

// WithNotifications returns a unit of work on the same database that sends and receives
// notifications through direct. Notifications wake the forwarders and inbox subscribers of other
// processes after a commit. They need PostgreSQL.
//
// Notifications are on by default, on one connection outside the pool. WithNotifications is needed
// only if the log has the event notifications_unavailable, for example behind PgBouncer. direct is
// [SQL], [SQLX] or pgxuow.Pool for a pool that bypasses any pooler in transaction mode.
//
// The result is a separate unit of work, as with [UnitOfWork.WithIsolation].
func (w *UnitOfWork) WithNotifications(direct Beginner) *UnitOfWork {
	if w == nil {
		return nil // Validate on nil reports the missing database
	}

	// Start from a copy without the previous notifier. This method returns no error, so an invalid argument is stored
	// in notifyErr, which Validate reports.
	c := w.WithoutNotifications()
	_, supported := direct.(notify.Driver)
	switch {
	case w.dialect.Name != dialect.Postgres.Name:
		c.notifyErr = fmt.Errorf("uow: WithNotifications needs PostgreSQL, but the dialect is %q; remove the call", w.dialect.Name)
	case !supported:
		c.notifyErr = fmt.Errorf("uow: WithNotifications cannot use %T; pass uow.SQL(db), uow.SQLX(db) or pgxuow.Pool(pool)", direct)
	default:
		if err := direct.Validate(); err != nil {
			c.notifyErr = fmt.Errorf("uow: WithNotifications: %w", err)
		}
		c.notifier = newNotifier(direct, w.dialect, knownDirect)
	}

	c.configErr = c.findConfigErrors()
	return c
}

// WithoutNotifications returns a unit of work on the same database that neither sends nor receives
// notifications, and opens no connection for them. Messages that other processes commit are then
// found by polling.
//
// The result is a separate unit of work, as with [UnitOfWork.WithIsolation].
func (w *UnitOfWork) WithoutNotifications() *UnitOfWork {
	if w == nil {
		return nil // Validate on nil reports the missing database
	}
	c := w.clone()
	c.notifier = nil
	c.notifyErr = nil
	c.configErr = c.findConfigErrors()
	return c
}

// The values of newNotifier's argument direct: whether the application has declared that the pool
// bypasses any connection pooler.
const (
	knownDirect  = true
	mayUsePooler = false
)

// newNotifier returns the notifier for b. It returns nil if b is invalid, or if b or the dialect has no notifications.
// direct is knownDirect when WithNotifications calls it, and mayUsePooler when New does.
func newNotifier(b Beginner, d dialect.Dialect, direct bool) *notify.Notifier {
	// ExecOnPool needs a watched pool, which closes connections that stop responding. New sets one up for its own
	// adapter, but the argument of WithNotifications has not been through New.
	if std, ok := b.(stdBeginner); ok && direct {
		b = std.withWatchedPool(halfopen.Postgres)
	}

	adapter, ok := b.(notify.Driver)
	if !ok || d.Name != dialect.Postgres.Name || b.Validate() != nil {
		return nil
	}

	names := d.Names()
	return notify.New(notify.Config{
		Driver:      adapter,
		Direct:      direct,
		OutboxTable: names.Outbox,
		InboxTable:  names.Stored,
	})
}

// Pool returns the key by which package notify recognizes the pool. All units of work on one pool share a single
// listening connection.
func (b stdBeginner) Pool() any { return b.db }

// ExecOnPool sends a NOTIFY for package notify, outside any transaction. It uses a watched connection, which is closed
// if it stops responding. Such a connection would otherwise block all later notifications.
func (b stdBeginner) ExecOnPool(ctx context.Context, statement string) error {
	return b.postgresPool().withConn(ctx, func(conn *watchedConn) error {
		_, err := conn.ExecContext(ctx, statement)
		return err
	})
}

// Dedicated opens the connection on which package notify listens, passes it to use, and closes it when use returns.
// That connection is outside the pool, because it stays in use indefinitely. database/sql has no API for notifications,
// so use gets an adapter for the driver's own connection.
func (b stdBeginner) Dedicated(ctx context.Context, use func(notify.Conn) error) error {
	return withDirectConn(ctx, b.db, func(conn *sql.Conn) error {
		return conn.Raw(func(native any) error {
			listening, err := notify.FromDriver(native)
			if err != nil {
				return err
			}
			return use(listening)
		})
	})
}
