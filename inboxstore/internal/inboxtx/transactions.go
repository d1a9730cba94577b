package inboxtx

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Escape adapts text to the encoding of the database. It returns the text unchanged unless the database has
// rejected a character; see [WriteSeparately].
type Escape = func(string) string

// Unescaped is the [Escape] that changes nothing.
func Unescaped(text string) string { return text }

// WriteSeparately runs fn in a separate transaction. If the database's encoding cannot represent a character,
// WriteSeparately runs fn again with an Escape that escapes the text.
func WriteSeparately(
	ctx context.Context,
	db *sqlrun.Runner,
	fn func(ctx context.Context, escape Escape) error,
	opts ...uow.Option,
) error {
	return WriteWithAppCode(ctx, db, func(ctx context.Context, escape Escape, _ func() error) error {
		return fn(ctx, escape)
	}, opts...)
}

// WriteWithAppCode is like WriteSeparately, for a transaction in which the application's code runs too. The transaction
// begins with table scans disabled, so that the library's statements use their indexes. fn must call restore before the
// application's code runs, which enables table scans again.
//
// An error from before the first call of fn is wrapped in [delivery.NotBegunError], which tells the stages that nothing
// was written.
func WriteWithAppCode(
	ctx context.Context,
	db *sqlrun.Runner,
	fn func(ctx context.Context, escape Escape, restore func() error) error,
	opts ...uow.Option,
) error {
	began := false
	err := storage.RetryEscaped(func(escape Escape) error {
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

// WriteInSavepoint is like WriteSeparately, but runs fn in a savepoint of the transaction of ctx.
func WriteInSavepoint(ctx context.Context, db *sqlrun.Runner, fn func(ctx context.Context, escape Escape) error) error {
	return storage.RetryEscaped(func(escape Escape) error {
		return db.Work().Do(ctx, db.WithoutScansThenRestore(func(ctx context.Context) error { return fn(ctx, escape) }))
	})
}

// PeekRow scans the first row of a query, if there is one. It first runs the query without a transaction, which saves
// round trips. Some drivers cannot do that, so after a failure it repeats the query in a separate transaction. Without
// a row, dest stays unchanged.
func PeekRow(ctx context.Context, db *sqlrun.Runner, name string, args []any, dest ...any) error {
	_, err := db.RowWithoutTx(ctx, name, args, dest...)
	return db.RetryInTx(sqlrun.IfFailed, err, func() error {
		return db.InNewTx(ctx, func(ctx context.Context) error {
			_, err := db.Row(ctx, name, args, dest...)
			return err
		})
	})
}

// DetachedTimeout limits the statements that run regardless of a canceled context, such as those that store the
// outcome of a delivery.
const DetachedTimeout = 10 * time.Second

// Wrap adds the operation to err, unless err is nil.
func Wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("inboxstore: %s: %w", op, err)
}
