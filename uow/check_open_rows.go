package uow

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// MixesRows reports whether the PostgreSQL driver mistakes the remainder of an unclosed result set
// for the response to the next statement, as bun's pgdriver does. With such a driver, the
// next user of the transaction gets no rows and does not see the errors of its statements.
//
// MixesRows runs the test on a connection from the pool and then discards that connection.
func (a internalAPI) MixesRows(ctx context.Context) (mixes bool, err error) {
	if err := a.work.Validate(); err != nil {
		return false, err
	}

	std, ok := a.work.beginner.(stdBeginner)
	if !ok || a.work.Dialect().Name != dialect.Postgres.Name {
		return false, nil
	}

	conn, err := std.watchedPool.acquire(ctx)
	if err != nil {
		return false, err
	}

	defer func() { // discard the connection, which the test may have corrupted
		conn.discard()
		_ = conn.Close()
	}()

	// The transaction lets both queries reach the same driver connection. linkContext wraps ctx, so that the driver
	// does not retain it after Close.
	tx, err := conn.BeginTx(conn.linkContext(ctx), nil)
	if err != nil {
		return false, err
	}
	defer func() { _ = tx.Rollback() }()

	// Leave one result set open, and send a second query.
	open, err := tx.QueryContext(ctx, `SELECT 1`)
	if err != nil {
		return false, err
	}
	defer func() { _ = open.Close() }()

	if !open.Next() {
		return false, open.Err()
	}

	const sent = 7 // any value that differs from that of the first query
	var got int
	err = tx.QueryRowContext(ctx, `SELECT 7`).Scan(&got)

	// After a cancellation, the second query fails with any driver. The code below would mistake that error for proof
	// of a safe driver.
	if ended := ctx.Err(); ended != nil {
		return false, ended
	}

	// The driver mixes up results if the second query returned no row or the wrong value. Any other
	// error means that it noticed the unclosed result set, which is safe.
	gotNoRow := errors.Is(err, sql.ErrNoRows)
	gotWrongValue := err == nil && got != sent
	return gotNoRow || gotWrongValue, nil
}
