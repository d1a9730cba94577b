package middleware

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// txLookupContext is the context of a handler that can also get its transaction from its subscriber's package, as with
// watermill-sql's TxFromContext.
//
// The library must know whether a handler uses the database. If a handler has only called throttle.Intake, its inbox
// row is freed when the throttled message dies, and the handler can run again. That must not repeat any writes.
// TxFromContext bypasses package uow, which normally records the use, so this context records it instead.
type txLookupContext struct{ context.Context }

// Value returns the value for key, and records a use of the database if that value is a transaction. The key is
// private to the subscriber's package, so a transaction is recognized by its Rollback method, in the form of
// database/sql or pgx.
func (c txLookupContext) Value(key any) any {
	value := c.Context.Value(key)

	switch value.(type) {
	case interface{ Rollback() error }, interface{ Rollback(context.Context) error }:
		txmark.NoteUse(c.Context)
		txmark.SetTxUsed(c.Context, true)
	}
	return value
}
