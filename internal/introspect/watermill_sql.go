package introspect

import (
	"context"
	"database/sql"
	"reflect"
	"strings"
)

// This file recognizes the transactions of watermill-sql. It uses reflection, because importing both
// major versions would add them and their drivers to every program.

// IsSQLTxKey reports whether key is a context key of watermill-sql, which delivers its transaction in the context.
func IsSQLTxKey(key any) bool { return TypeOf(key).In(sqlPackage) }

// SQLTxKey returns the key under which watermill-sql has put its transaction in ctx, or nil. It ignores the values
// that ctx inherits from ancestor, which may be nil.
//
// If watermill-sql has added values but none looks like a transaction, SQLTxKey returns the key of one of them.
// [CheckValues] can then report that the module has changed, instead of assuming that there is no transaction.
func SQLTxKey(ctx, ancestor context.Context) (found any) {
	for _, key := range contextEntries(ctx, ancestor) {
		if !IsSQLTxKey(key) {
			continue
		}

		found = key
		if isTx(ctx.Value(key)) {
			break
		}
	}

	return found
}

// isTx reports whether value looks like a transaction. The type depends on the version of watermill-sql and on the
// driver, but each has this method.
func isTx(value any) bool {
	_, ok := value.(interface{ Rollback() error })
	return ok
}

// SameTx reports whether value is the watermill-sql transaction tx, or wraps the same *sql.Tx. A wrapper around a
// subscriber can store the transaction under another context key, and SameTx recognizes it there.
func SameTx(value, tx any) bool {
	if standard := StandardTx(tx); standard != nil {
		return standard == StandardTx(value)
	}
	// tx does not come from database/sql. == would panic if its type were not comparable.
	return reflect.ValueOf(tx).Comparable() && value == tx
}

// StandardTx returns the *sql.Tx in a transaction of watermill-sql v3 or v4, or nil if there is none.
//
// v3 delivers the *sql.Tx itself, and v4 a struct that wraps it.
func StandardTx(tx any) *sql.Tx {
	standard, ok := tx.(*sql.Tx)
	if !ok && tx != nil {
		standard, _ = Wrapped[*sql.Tx](tx)
	}
	return standard
}

// BelongsTo reports whether tx, a *sql.Tx, comes from pool. Either may be nil.
//
// The router lets a handler join watermill-sql's transaction automatically only if the result is true, because only a
// shared pool proves that the inbox is in the subscriber's database.
func BelongsTo(tx any, pool *sql.DB) (bool, error) {
	r := newFieldReader(tx)
	db := fieldAs[*sql.DB](r, "db")
	return db != nil && db == pool, r.err
}

// SQLIsolation returns the isolation level of a watermill-sql subscriber.
//
// If a handler joins the subscriber's transactions, the router uses the result to avoid running its stored messages at
// a weaker level.
func SQLIsolation(subscriber any) (level sql.IsolationLevel, err error) {
	defer recoverAsUnreadable(&err, subscriber)

	type isolationProvider interface{ SubscribeIsolationLevel() sql.IsolationLevel }

	r := newFieldReader(subscriber)
	if schema := fieldAs[isolationProvider](r, "config.SchemaAdapter"); schema != nil {
		level = schema.SubscribeIsolationLevel()
	}
	return level, r.err
}

// SQLQueueFetchesBatches reports whether a watermill-sql subscriber has a queue schema that fetches several
// rows at a time. Such a subscriber deletes all rows of a fetch once one of them is acked:
// https://github.com/ThreeDotsLabs/watermill-sql/blob/v4.1.2/pkg/sql/subscriber.go#L356
func SQLQueueFetchesBatches(subscriber any) (bool, error) {
	const batchSizeField = "config.SchemaAdapter.SubscribeBatchSize"
	r := newFieldReader(subscriber)
	// A queue schema is recognized by its offsets adapter, such as PostgreSQLQueueOffsetsAdapter.
	if !strings.HasSuffix(r.typeAt("config.OffsetsAdapter").Name, "QueueOffsetsAdapter") {
		return false, r.err
	}

	// The application's own schema need not have this field, so its absence is not an error there.
	_, missing := r.lookup(batchSizeField)
	if missing && !r.typeAt("config.SchemaAdapter").In(sqlPackage) {
		return false, r.err
	}

	batchSize := r.int(batchSizeField)
	// Only an explicit 1 is safe, because 0 selects the schema's default batch size.
	return batchSize != 1, r.err
}
