package introspect

import "context"

// PGXPoolConnect returns the function with which a *pgxpool.Pool opens its connections.
// Conn is *pgx.Conn. The field never changes after the pool is created.
//
// Package pgxuow uses it to connect outside the pool. A pool from pgxpool.New2 has an empty configuration, so only
// this function knows the server and the credentials.
func PGXPoolConnect[Conn any](pool any) (func(context.Context) (Conn, error), error) {
	r := newFieldReader(pool)
	connect := fieldAs[func(context.Context) (Conn, error)](r, "connect")
	if connect == nil {
		r.fail("its field connect is nil")
	}
	return connect, r.err
}

// HasConnect2OnNotification reports whether a *pgx.ConnConfig holds options for pgx.Connect2 that set
// OnNotification.
//
// That callback would receive the notifications that the library waits for, and cannot be removed. Package pgxuow
// then reads them from the protocol directly.
func HasConnect2OnNotification(config any) bool {
	callback, _ := newFieldReader(config).lookup("Connect2Options.OnNotification")
	return callback.IsValid() && !callback.IsZero()
}
