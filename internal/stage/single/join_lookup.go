package single

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// recordTxLookup is the context lookup for a handler that can also get its transaction from its subscriber's package,
// as with watermill-sql's TxFromContext. It returns the parent's value, and records a use of the database if that value
// is a transaction.
//
// The library must know whether a handler uses the database. If a handler has only called throttle.Intake, its inbox
// row is freed when the throttled message dies, and the handler can run again. That must not repeat any writes.
// TxFromContext bypasses package uow, which normally records the use.
func recordTxLookup(parent context.Context, key any) any {
	value := parent.Value(key)

	// The key is private to the subscriber's package, so a transaction is recognized by its Rollback method, in the form
	// of database/sql or pgx.
	switch value.(type) {
	case interface{ Rollback() error }, interface{ Rollback(context.Context) error }:
		txmark.NoteUse(parent)
		txmark.SetTxUsed(parent, true)
	}
	return value
}
