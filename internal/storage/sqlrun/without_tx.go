package sqlrun

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs statements without a transaction, which saves the round trips for BEGIN and COMMIT. Not every driver
// adapter supports that, so callers must be able to use a transaction instead.

// EachWithoutTx is like [Runner.Each], but takes one round trip outside any transaction, without planner
// settings. It returns [errors.ErrUnsupported] if the driver cannot do that; see [Runner.RetryInTx].
func (r *Runner) EachWithoutTx(ctx context.Context, name string, args []any, fn func(Scan) error) error {
	rows, err := r.queryWithoutTx(ctx, name, args)
	if err != nil {
		return err
	}
	return sqlrows.Each(rows, fn)
}

// RowWithoutTx is like [Runner.EachWithoutTx], but scans only the first row.
func (r *Runner) RowWithoutTx(ctx context.Context, name string, args []any, dest ...any) (found bool, err error) {
	rows, err := r.queryWithoutTx(ctx, name, args)
	if err != nil {
		return false, err
	}
	return sqlrows.First(rows, dest...)
}

// queryWithoutTx runs a statement outside any transaction. name is [NoStatement] if the database needs none.
// The result is then [errors.ErrUnsupported] instead of no rows, so that [Runner.RetryInTx] runs the caller's
// alternative.
func (r *Runner) queryWithoutTx(ctx context.Context, name string, args []any) (uow.Rows, error) {
	if r.err != nil {
		return nil, r.err
	}
	if name == NoStatement {
		return nil, errors.ErrUnsupported
	}

	text, err := r.lookUp(name)
	if err != nil {
		return nil, err
	}

	return backend.Of(r.work).Look(ctx, text, args...)
}

// Autocommit is like [Runner.EachWithoutTx] for a write, which runs at the server's default isolation level. It returns
// [errors.ErrUnsupported], without running anything, if the database needs no such statement or the connection cannot
// commit it that way. After any other error, the write may have committed.
//
// label is appended to the SQL as a comment. Prepared statements are cached by their text, so a new label makes the
// server plan the statement again. The outbox uses that to abandon a plan that was made for a small table.
func (r *Runner) Autocommit(ctx context.Context, name, label string, args []any, fn func(Scan) error) error {
	if !r.Has(name) || !backend.Of(r.work).CanAutocommit(ctx) {
		return errors.ErrUnsupported
	}

	query := r.sql[name]
	if label != "" {
		query += "\n/* " + label + " */"
	}

	// Look runs the statement without a transaction, so the server commits the write immediately.
	rows, err := backend.Of(r.work).Look(txmark.OutsideTransaction(ctx), query, args...)
	if err != nil {
		return err
	}

	return sqlrows.Each(rows, fn)
}

// A RetryRule selects the errors after which a read without a transaction is repeated in a transaction.
type RetryRule int

const (
	// IfRetryable repeats a read that the driver does not support, or whose error is retryable, as
	// after a migration or a failover.
	IfRetryable RetryRule = iota
	// IfFailed repeats a read after any error. Use it where an error would interrupt a delivery.
	IfFailed
)

// RetryInTx completes a call of EachWithoutTx or RowWithoutTx, whose result is err. If rule selects that error,
// RetryInTx calls readInTx, which must repeat the read in a transaction, and returns its result. Otherwise it returns
// err. The failed read may have delivered some rows, which the repetition must discard.
func (r *Runner) RetryInTx(rule RetryRule, err error, readInTx func() error) error {
	if err == nil {
		return nil
	}

	repeat := rule == IfFailed || errors.Is(err, errors.ErrUnsupported) || r.work.Class(err) == dialect.Retryable
	if repeat {
		return readInTx()
	}

	return err
}
