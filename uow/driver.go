package uow

import (
	"context"
	"database/sql"
)

// Beginner is a driver adapter: it begins transactions through one driver API. [SQL] and [SQLX] are
// built in, and package pgxuow supports pgx. An adapter for another driver takes about fifty lines.
//
// A Beginner may also implement [Pipeliner], [Looker] and [Renewer].
type Beginner interface {
	// Validate returns a configuration error, such as a nil database. It does not connect.
	Validate() error
	// Begin begins a transaction. ctx limits only the wait for the transaction to begin. Canceling
	// ctx afterward must not end the transaction.
	Begin(ctx context.Context, opts sql.TxOptions) (Conn, error)
	// Adopt wraps a transaction that the caller owns. It returns an error if tx is not a
	// transaction type of this driver.
	Adopt(tx any) (Conn, error)
	// Ping checks that the database is reachable.
	Ping(ctx context.Context) error
}

// Pipeliner is a [Beginner] that can send BEGIN and the first statement in one round trip.
// [UnitOfWork.Do] uses it automatically.
type Pipeliner interface {
	Beginner
	// Reserve acquires a connection for a transaction but does not send BEGIN.
	Reserve(ctx context.Context, opts sql.TxOptions) (Reserved, error)
}

// Reserved is an acquired connection on which BEGIN has not been sent. The caller calls exactly one
// of its methods, once. If Begin or BeginQuery returns a nil Conn, it has released the connection.
type Reserved interface {
	// Begin sends only BEGIN.
	Begin(ctx context.Context) (Conn, error)
	// BeginQuery sends BEGIN together with a statement that returns rows.
	//
	// If BEGIN fails, BeginQuery returns a nil Conn and that error. If only the statement fails, it
	// returns the open Conn and the statement's error. The caller closes the rows before using the
	// Conn again.
	BeginQuery(ctx context.Context, query string, args ...any) (Conn, Rows, error)
	// Release returns the connection to the pool.
	Release()
}

// Looker is an optional interface of a [Beginner] that can query outside a transaction.
type Looker interface {
	// Look runs one query outside a transaction, in one round trip. It must be safe behind a
	// connection pooler in transaction mode. If the driver cannot meet these requirements, Look
	// returns [errors.ErrUnsupported]. The caller closes the rows.
	Look(ctx context.Context, query string, args ...any) (Rows, error)
}

// Conn is the interface through which the stores use an open transaction. It is not safe for
// concurrent use.
type Conn interface {
	// Exec runs a statement and returns the number of rows affected.
	Exec(ctx context.Context, query string, args ...any) (int64, error)
	// Query runs a statement that returns rows. The caller closes them.
	Query(ctx context.Context, query string, args ...any) (Rows, error)
	// Commit and Rollback end the transaction. They return [ErrEnded] if it has already ended.
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
	// Native returns the driver's transaction, which [Tx] passes to the application.
	Native() any
}

// Rows is the result of a query. Its methods are a subset of those of *sql.Rows. As there, a
// destination of Scan can be a [sql.Scanner].
type Rows interface {
	Next() bool
	Scan(dest ...any) error
	Err() error
	Close() error
}
