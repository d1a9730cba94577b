package transport

import (
	"context"
	"database/sql"
	"reflect"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file recognizes the transactions of watermill-sql. It uses reflection, because importing both
// major versions would add them and their drivers to every program.

// IsSQLTxKey reports whether key is the context key under which watermill-sql delivers its transaction.
func IsSQLTxKey(key any) bool { return isSQLTxKey(reflect.TypeOf(key)) }

func isSQLTxKey(t reflect.Type) bool {
	return t != nil && t.Kind() == reflect.String && t.Name() == "contextKey" && strings.Contains(t.PkgPath(), "/watermill-sql/")
}

// SQLTxKey returns the key of watermill-sql's transaction in ctx, or nil. It ignores the values of
// ancestor, which may be nil.
func SQLTxKey(ctx, ancestor context.Context) any {
	for _, key := range contextEntries(ctx, ancestor) {
		if key.IsValid() && isSQLTxKey(key.Type()) {
			return reflect.ValueOf(key.String()).Convert(key.Type()).Interface() // key comes from an unexported field
		}
	}
	return nil
}

// SameTx reports whether value is the watermill-sql transaction tx, or wraps the same *sql.Tx.
func SameTx(value, tx any) bool {
	if standard := StandardTx(tx); standard != nil {
		return standard == StandardTx(value)
	}
	return reflect.ValueOf(tx).Comparable() && value == tx
}

// StandardTx returns the *sql.Tx in a transaction of watermill-sql v3 or v4, or nil if there is none.
func StandardTx(tx any) *sql.Tx {
	standard, ok := tx.(*sql.Tx)
	if !ok && tx != nil {
		standard, _ = introspect.Wrapped[*sql.Tx](tx)
	}
	return standard
}

// BelongsTo reports whether tx is known to come from pool.
func BelongsTo(tx *sql.Tx, pool *sql.DB) bool {
	if tx == nil {
		return false
	}
	db := field(reflect.ValueOf(tx).Elem(), "db")
	return db.CanAddr() && db.Addr().UnsafePointer() == reflect.ValueOf(pool).UnsafePointer()
}

// sqlIsolation returns the isolation level of a watermill-sql subscriber, or LevelDefault if it is unknown.
func sqlIsolation(subscriber reflect.Value) sql.IsolationLevel {
	config := field(subscriber, "config")
	if !config.CanAddr() || !strings.Contains(config.Type().PkgPath(), "/watermill-sql/") {
		return sql.LevelDefault
	}
	readable := reflect.NewAt(config.Type(), config.Addr().UnsafePointer()).Interface()
	schema, ok := introspect.Wrapped[interface{ SubscribeIsolationLevel() sql.IsolationLevel }](readable)
	if !ok {
		return sql.LevelDefault
	}
	return schema.SubscribeIsolationLevel()
}
