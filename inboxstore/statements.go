package inboxstore

import (
	"context"
	"strconv"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file holds the transactions and argument formats that several SQL components use.

// sqlFiles lists the SQL files that the store loads from a dialect.
var sqlFiles = []string{
	"inbox.sql", "batch.sql", "leased.sql", "fence.sql", "dead.sql", "retry.sql", "consumer.sql", "find.sql", "failures.sql", "edit.sql",
	"lifecycle.sql", "bulk.sql", "poll.sql", "backlog.sql", "accept.sql", "ignored.sql", "hook_records.sql",
}

// escapeFunc adapts text to the encoding of the database. It returns the text unchanged unless the database has
// rejected a character; see [writeSeparately].
type escapeFunc = func(string) string

// writeSeparately runs fn in a separate transaction. If the database's encoding cannot represent a character,
// writeSeparately runs fn again with an escapeFunc that escapes the text.
func writeSeparately(
	ctx context.Context,
	db *sqlrun.Runner,
	fn func(ctx context.Context, escape escapeFunc) error,
	opts ...uow.Option,
) error {
	return writeWithAppCode(ctx, db, func(ctx context.Context, escape escapeFunc, _ func() error) error {
		return fn(ctx, escape)
	}, opts...)
}

// writeWithAppCode is like writeSeparately, for a transaction in which the application's code runs too. The transaction
// begins with table scans disabled, so that the library's statements use their indexes. fn must call restore before the
// application's code runs, which enables table scans again.
//
// An error from before the first call of fn is wrapped in [delivery.NotBegunError], which tells the stages that nothing
// was written.
func writeWithAppCode(
	ctx context.Context,
	db *sqlrun.Runner,
	fn func(ctx context.Context, escape escapeFunc, restore func() error) error,
	opts ...uow.Option,
) error {
	began := false
	err := storage.RetryEscaped(func(escape escapeFunc) error {
		return db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
			restore, err := db.UseIndexes(ctx)
			if err != nil {
				return err
			}
			began = true
			return fn(ctx, escape, restore)
		}, opts...)
	})
	if err != nil && !began {
		return delivery.NotBegunError{Err: err}
	}

	return err
}

// writeInSavepoint is like writeSeparately, but runs fn in a savepoint of the transaction of ctx.
func writeInSavepoint(ctx context.Context, db *sqlrun.Runner, fn func(ctx context.Context, escape escapeFunc) error) error {
	return storage.RetryEscaped(func(escape escapeFunc) error {
		return db.Work().Do(ctx, db.WithoutScansThenRestore(func(ctx context.Context) error { return fn(ctx, escape) }))
	})
}

// peekRow scans the first row of a query, if there is one. It first runs the query without a transaction, which saves
// round trips. Some drivers cannot do that, so after a failure it repeats the query in a separate transaction. Without
// a row, dest stays unchanged.
func peekRow(ctx context.Context, db *sqlrun.Runner, name string, args []any, dest ...any) error {
	_, err := db.RowWithoutTx(ctx, name, args, dest...)
	return db.RetryInTx(sqlrun.IfFailed, err, func() error {
		return db.InNewTx(ctx, func(ctx context.Context) error {
			_, err := db.Row(ctx, name, args, dest...)
			return err
		})
	})
}

// queryConsumers runs a statement that returns consumer names, in the transaction of ctx. The statement can write: a
// replay, for example, returns the consumer of each row that it has changed.
func queryConsumers(ctx context.Context, db *sqlrun.Runner, name string, args ...any) (consumers []string, err error) {
	return sqlrun.All(ctx, db, name, args, sqlrun.Column[string])
}

// seqList returns row numbers as a JSON array.
func seqList(seqs ...int64) string { return sqlrun.JSON(seqs) }

// messageList returns a JSON array of {consumer, id}.
func messageList(keys []inbox.Key) string {
	type wireMessage struct {
		Consumer string `json:"consumer"`
		ID       string `json:"id"`
	}

	messages := make([]wireMessage, len(keys))
	for i, key := range keys {
		messages[i] = wireMessage{Consumer: key.Consumer, ID: key.MessageID}
	}

	return sqlrun.JSON(messages)
}

// nullable returns the statement argument for a column in which NULL stands for an empty text.
func nullable(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// lockTimeout formats d as the lock timeout argument of a statement.
func lockTimeout(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + "ms" }

// deref returns *s, or "" if s is nil.
func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// microseconds converts a duration that a statement has returned. A negative one becomes 0.
func microseconds(n int64) time.Duration { return time.Duration(max(0, n)) * time.Microsecond }

// lockLimiter limits how long a transaction waits for a lock.
type lockLimiter struct {
	db   *sqlrun.Runner
	wait time.Duration // the store's LockWait

	// swapLockTimeout sets the transaction's lock timeout, and returns the previous one. It is [sqlrun.NoStatement] on
	// the databases that have no such setting.
	swapLockTimeout string
}

// newLockLimiter returns the limiter whose statement db runs.
func newLockLimiter(db *sqlrun.Runner, wait time.Duration) *lockLimiter {
	return &lockLimiter{db: db, wait: wait, swapLockTimeout: db.FirstAvailable("swap_lock_timeout")}
}

// withLockWait calls fn with the transaction's lock timeout set to wait, and then restores the previous one, because the
// transaction may continue. If fn fails, the rollback restores it. The statement sets a timeout and returns the
// previous one. On MySQL, MariaDB and SQLite, the connection's timeout applies.
func (s *lockLimiter) withLockWait(ctx context.Context, wait time.Duration, fn func() error) error {
	var before string
	if _, err := s.db.Row(ctx, s.swapLockTimeout, []any{lockTimeout(wait)}, &before); err != nil {
		return err
	}

	if err := fn(); err != nil {
		return err
	}

	_, err := s.db.Row(ctx, s.swapLockTimeout, []any{before}, new(string))
	return err
}
