package router

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/health"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// checkWritable returns an error if the database rejects or blocks the router's writes. The previous result
// applies until a slow check ends. A busy pool alone must not fail readiness.
func (r *Router) checkWritable(ctx context.Context) error {
	h, work, statement := &r.health, r.cfg.UnitOfWork, r.writeCheck()
	if statement == "" {
		return nil
	}
	call := h.writable.Start(r.closing, func(ctx context.Context) error {
		connected, blocked := false, false
		err := work.Do(ctx, func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			if err == nil && conn.Native() != nil { // sends a deferred BEGIN, which can wait for a busy pooler
				connected = true
				_, err = conn.Exec(ctx, statement)
				blocked = err != nil && ctx.Err() != nil || work.Class(err) == dialect.LockTimeout
			}
			return err
		})
		h.readOnly.Store(rejectsWrites(err))
		if !connected && errors.Is(err, context.DeadlineExceeded) { // the pool may be full of blocked work
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), health.Timeout)
			defer cancel()
			blocked = halfopen.Of(work).Blocks(ctx, statement)
		}
		if blocked {
			h.blockedWrites.Add(1)
		} else {
			h.blockedWrites.Store(0)
		}
		return err
	})
	timeutil.Sleep(ctx, poolWait, call.Done())
	switch {
	case h.readOnly.Load():
		return &healthError{check: databaseReadOnly}
	case h.blockedWrites.Load() >= maxBlockedWrites:
		return &healthError{databaseUnavailable, errWritesBlocked}
	}
	return nil
}

// maxBlockedWrites lets readiness pass during the brief lock of a migration.
const maxBlockedWrites = 3

var errWritesBlocked = errors.New("writes time out; check for a lock on the whole inbox or outbox table")

// writeCheck returns a statement that touches no row but fails on a read-only server, or "" if there is
// nothing to check. Unlike a query of the settings, it respects the user's exemptions, and its failure
// makes the pool reconnect, so an idle router also finds the new primary.
func (r *Router) writeCheck() string {
	d := r.cfg.UnitOfWork.Dialect()
	if d.Name != dialect.Postgres.Name && d.Name != dialect.MySQL.Name {
		return "" // on SQLite, the check would compete for the only write lock
	}
	if _, ok := unwrap.As[*inboxstore.Store](r.cfg.Inbox); ok {
		return d.Rewrite(health.InboxWritable)
	}
	if _, ok := unwrap.As[*outboxstore.Store](r.cfg.Outbox); ok {
		return d.Rewrite(health.OutboxWritable)
	}
	return ""
}

func rejectsWrites(err error) bool {
	var postgres interface{ SQLState() string }
	if errors.As(err, &postgres) {
		const readOnly, notSupported = "25006", "0A000" // a standby does not support lib/pq's BEGIN READ WRITE
		return postgres.SQLState() == readOnly || postgres.SQLState() == notSupported
	}
	return dialect.ReadOnlyServer(err)
}
