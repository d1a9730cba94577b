package middleware

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// txLookupContext is the context of a handler that can also get its transaction from its subscriber's package, as with
// watermill-sql's TxFromContext. Such a call bypasses package uow, so only the lookup shows that the handler uses
// the database; see [delivery.Effects].
type txLookupContext struct{ context.Context }

// Value implements context.Context.
func (c txLookupContext) Value(key any) any {
	value := c.Context.Value(key)

	switch value.(type) {
	case interface{ Rollback() error }, interface{ Rollback(context.Context) error }:
		txmark.NoteUse(c.Context)
	}
	return value
}
