package sqlrun

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file runs statements in the caller's transaction if there is one, and otherwise in their own.

// Do calls fn in a transaction in which table scans are disabled. The transaction depends on ctx:
//
//   - If ctx carries none, Do begins one with opts, and may call fn more than once.
//   - If ctx carries the transaction of [Runner.InSharedReadTx], fn runs directly in it.
//   - If ctx carries any other, fn runs in a savepoint, so that a failure undoes all of its changes.
func (r *Runner) Do(ctx context.Context, fn func(context.Context) error, opts ...uow.Option) error {
	if r.err != nil {
		return r.err
	}

	// The transaction of InSharedReadTx is the library's, and already has the planner settings that disable table
	// scans. Any other transaction in ctx may be the application's, so its settings are restored afterward.
	switch {
	case r.HasSharedReadTx(ctx):
		return fn(ctx)
	case InTransaction(ctx, r.work):
		return r.work.Do(ctx, r.WithoutScansThenRestore(fn)) // options do not apply to a savepoint
	}

	opts = append([]uow.Option{uow.Retry(MaxTxRetries)}, opts...)
	return r.work.Do(JoinOrDetach(ctx, r.work), r.WithoutScans(fn), opts...)
}

// Query runs a read-only statement with [Runner.Do], and returns its converted rows.
func Query[T any](ctx context.Context, r *Runner, name string, args []any, convert func(Scan) (T, error)) ([]T, error) {
	// Only a transaction can change the planner settings.
	if !r.HasPlannerSettings() {
		return QuerySmallTable(ctx, r, name, args, convert)
	}
	return queryInTx(ctx, r, name, args, convert)
}

// QuerySmallTable is like [Query], for a table that is always small. If ctx carries no transaction, it takes one
// round trip where the driver allows that.
func QuerySmallTable[T any](
	ctx context.Context, r *Runner, name string, args []any, convert func(Scan) (T, error),
) ([]T, error) {
	if r.err != nil || InTransaction(ctx, r.work) {
		return queryInTx(ctx, r, name, args, convert)
	}

	var all []T
	err := r.EachWithoutTx(ctx, name, args, appendTo(&all, convert))
	err = r.RetryInTx(IfRetryable, err, func() (err error) {
		all, err = queryInTx(ctx, r, name, args, convert)
		return err
	})
	if err != nil {
		return nil, err
	}

	return all, nil
}

func queryInTx[T any](ctx context.Context, r *Runner, name string, args []any, convert func(Scan) (T, error)) ([]T, error) {
	var all []T
	err := r.Do(ctx, func(ctx context.Context) error {
		all = nil // an earlier attempt may have returned some rows
		return r.Each(ctx, name, args, appendTo(&all, convert))
	}, uow.ReadOnly())
	if err != nil {
		return nil, err
	}

	return all, nil
}

// appendTo returns a callback for [Runner.Each] that appends each converted row to all.
func appendTo[T any](all *[]T, convert func(Scan) (T, error)) func(Scan) error {
	return func(scan Scan) error {
		value, err := convert(scan)
		if err != nil {
			return err
		}

		*all = append(*all, value)
		return nil
	}
}
