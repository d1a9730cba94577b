package pgxuow

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file sends BEGIN. A unit of work first only reserves a connection, so that BEGIN can share a round trip with
// the first query, which is usually the insert of the inbox row. A store can add one setup statement, such as a change
// of settings, that runs between the two.

// reservedConn is a connection on which BEGIN has yet to be sent.
type reservedConn struct{ pooled *watchedConn }

func (r reservedConn) Release() { r.pooled.Release() }

// Begin sends BEGIN, and then the statement from DeferSetup if there is one. It releases the connection if either
// fails. Canceling ctx afterward does not end the transaction.
func (r reservedConn) Begin(ctx context.Context) (uow.Conn, error) {
	// The watch detects a half-open connection, which never responds. SetKind tells the watch how to judge a long wait.
	// BEGIN is Instant: if it is overdue while the server responds on another connection, this connection is half open.
	// The application's statements that follow are Opaque: they may be slow, and the watch sees only the socket, on
	// which consecutive statements can look like one long wait.
	r.pooled.watch.SetKind(halfopen.Instant)
	tx, err := r.pooled.BeginTx(ctx, r.pooled.txOptions)
	r.pooled.watch.SetKind(halfopen.Opaque)
	if err != nil {
		r.pooled.Release()
		return nil, beginError(ctx, r.pooled.watch.Explain(err))
	}

	// Without a batch, the statement from DeferSetup takes its own round trip.
	c := r.pooled.attachTx(tx)
	if r.pooled.setupStatement != "" {
		if _, err := c.Exec(ctx, r.pooled.setupStatement); err != nil {
			_ = c.Rollback(ctx) // releases the connection
			return nil, err
		}
	}

	return c, nil
}

// DeferSetup makes a statement run directly after BEGIN, in the batch of BeginQuery. It reports false
// if a statement is already deferred.
func (r reservedConn) DeferSetup(statement string) bool {
	if r.pooled.setupStatement != "" {
		return false
	}
	r.pooled.setupStatement = statement
	return true
}

// BeginQuery sends BEGIN and the query in one pgx batch. In exec modes that describe a statement
// before running it, the first use on each connection costs an extra round trip.
//
// If BEGIN fails, BeginQuery releases the connection and returns a nil Conn. If a later statement fails, it returns the
// open Conn with the error, and the caller must end the transaction.
func (r reservedConn) BeginQuery(ctx context.Context, query string, args ...any) (uow.Conn, uow.Rows, error) {
	batch := &pgx.Batch{}
	batch.BeginTx(r.pooled.txOptions)

	if r.pooled.setupStatement != "" {
		batch.Queue(r.pooled.setupStatement)
	}

	batch.Queue(query, args...)

	// The query is the library's, and appears in the server's list of sessions while it runs. The watch can therefore
	// tell a slow query from a half-open connection.
	previous := r.pooled.watch.SetKind(halfopen.Listed)
	defer r.pooled.watch.SetKind(previous)

	// The results arrive in order: BEGIN, the setup statement if there is one, and the query.
	//
	// pgx retains the context of its last batch, so an idle connection would keep the message in memory. lastBatchCtx
	// therefore gives pgx a context that refers to ctx only until Release.
	results := r.pooled.SendBatch(r.pooled.lastBatchCtx.To(ctx), batch)
	if _, err := results.Exec(); err != nil {
		_ = results.Close()

		// In some exec modes, pgx has the server describe the batch's statements before it sends BEGIN. An invalid
		// query then fails here too, although the connection is intact and outside a transaction. Send BEGIN and the
		// query separately in that case, so that the error is reported as the query's.
		conn := r.pooled.Conn.Conn()
		stillIdle := !conn.IsClosed() && conn.PgConn().TxStatus() == txStatusIdle
		if stillIdle && ctx.Err() == nil {
			return r.beginThenQuery(ctx, query, args...)
		}

		r.pooled.Release()
		return nil, nil, beginError(ctx, r.pooled.watch.Explain(err))
	}

	c := r.pooled.attachTx(results.Tx())
	if r.pooled.setupStatement != "" {
		if _, err := results.Exec(); err != nil {
			_ = results.Close()
			return c, nil, err
		}
	}

	first, err := results.Query()
	if err != nil {
		_ = results.Close()
		return c, nil, err
	}

	return c, rows{Rows: first, batch: results}, nil
}

// beginThenQuery sends BEGIN and the query separately. It is used when the server cannot describe the query, so that
// the query's error is not reported as a failed BEGIN.
func (r reservedConn) beginThenQuery(ctx context.Context, query string, args ...any) (uow.Conn, uow.Rows, error) {
	c, err := r.Begin(ctx)
	if err != nil {
		return nil, nil, err
	}
	found, err := c.Query(ctx, query, args...)
	return c, found, err
}
