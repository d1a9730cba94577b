package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// errBehind reports a row that the transaction can neither see nor insert, because the row was
// committed after the transaction's snapshot was taken. A retry in a new transaction sees the row.
var errBehind = errors.New("uow: a conflicting row was committed after this transaction's snapshot was taken")

// stepTries limits the attempts of a multi-step statement that restarts because a conflicting row
// was committed between two of its steps.
const stepTries = 5

// steps splits a dialect's statements into the SQL statements that they consist of, and caches the
// result; see [dialect.Dialect.Steps].
type steps struct {
	dialect dialect.Dialect
	read    sync.Map // statement text to []dialect.Step
}

func (s *steps) of(query string) ([]dialect.Step, error) {
	if known, ok := s.read.Load(query); ok {
		return known.([]dialect.Step), nil
	}

	list, err := s.dialect.Steps(query)
	if err != nil {
		return list, err
	}

	s.read.Store(query, list)
	return list, nil
}

// look runs query outside a transaction. It returns [errors.ErrUnsupported] if query consists of
// several SQL statements.
func (s *steps) look(ctx context.Context, l Looker, query string, args []any) (Rows, error) {
	list, err := s.of(query)
	if err != nil {
		return nil, err
	}
	if len(list) > 1 {
		return nil, fmt.Errorf("uow: look: %w with several statements", errors.ErrUnsupported)
	}

	picked, err := pick(list[0], args)
	if err != nil {
		return nil, err
	}

	return l.Look(txmark.Statement(ctx), list[0].Text, picked...)
}

// stepped is the Conn that the stores use with a dialect such as MySQL, in which one store query
// can consist of several SQL statements (steps). It runs the steps in order.
type stepped struct {
	Conn
	steps *steps
	tx    *tx
}

// Exec runs all steps and returns the number of rows that the last step affected.
func (c stepped) Exec(ctx context.Context, query string, args ...any) (n int64, err error) {
	list, err := c.steps.of(query)
	if err != nil {
		return 0, err
	}

	err = again(func() error {
		n, err = c.run(ctx, list, args)
		return err
	})
	return n, err
}

func (c stepped) run(ctx context.Context, list []dialect.Step, args []any) (n int64, err error) {
	for i, step := range list {
		n, err = c.exec(ctx, step, args)
		if err != nil {
			return 0, c.failed(i, err)
		}
	}
	return n, nil
}

// Query returns the rows of the step that produces them. Any later steps run after the caller has
// read the last row.
func (c stepped) Query(ctx context.Context, query string, args ...any) (rows Rows, err error) {
	list, err := c.steps.of(query)
	if err != nil {
		return nil, err
	}

	err = again(func() error {
		rows, err = c.query(ctx, list, args)
		return err
	})
	return rows, err
}

func (c stepped) query(ctx context.Context, list []dialect.Step, args []any) (Rows, error) {
	for i, step := range list {
		if step.Returns && step.Row == nil {
			rows, err := c.ask(ctx, step, args)
			if err != nil {
				return rows, c.failed(i, err)
			}
			if i == len(list)-1 {
				return rows, nil
			}

			runLaterSteps := func() error {
				_, err := c.run(ctx, list[i+1:], args)
				return c.failed(i+1, err)
			}
			return &followed{Rows: rows, rest: runLaterSteps}, nil
		}

		n, err := c.exec(ctx, step, args)
		duplicateMeansNoRows := step.Row != nil || step.Stops
		if duplicateMeansNoRows && dialect.Duplicate(err) {
			return &inserted{}, nil
		}
		if err != nil {
			return nil, c.failed(i, err)
		}

		if step.Row != nil {
			return &inserted{row: step.Row, left: n > 0}, nil
		}
	}

	return &inserted{}, nil
}

// failed prevents a commit if a multi-step statement fails after its first step, even if the caller
// ignores the error. Otherwise a message's deduplication record could be committed without the
// message, and a redelivery would be dropped. A duplicate-key error that restarts the statement
// does not count.
func (c stepped) failed(step int, err error) error {
	if err != nil && step > 0 && !errors.As(err, new(repeated)) {
		c.tx.half = txmark.Unusable(fmt.Errorf("uow: a multi-step statement was only partly applied, so the transaction cannot commit: %w", err))
	}
	return err
}

// repeated wraps the duplicate-key error of a step whose conflicting row was committed after an
// earlier step checked for it. The failed step changed nothing.
type repeated struct{ error }

func (r repeated) Unwrap() error { return r.error }

// again calls fn up to stepTries times, retrying if a concurrent transaction inserted a conflicting
// row.
func again(fn func() error) error {
	for try := 1; ; try++ {
		err := fn()
		if err == nil {
			return nil
		}

		if !errors.As(err, new(repeated)) {
			return err
		}

		if try == stepTries {
			return fmt.Errorf("%w: %w", errBehind, err)
		}
	}
}

// exec runs one step with the arguments that it uses.
func (c stepped) exec(ctx context.Context, step dialect.Step, args []any) (int64, error) {
	picked, err := pick(step, args)
	if err != nil {
		return 0, err
	}

	n, err := c.Conn.Exec(txmark.Statement(ctx), step.Text, picked...)
	if step.Repeats && dialect.Duplicate(err) {
		err = repeated{err}
	}

	return n, err
}

func (c stepped) ask(ctx context.Context, step dialect.Step, args []any) (Rows, error) {
	picked, err := pick(step, args)
	if err != nil {
		return nil, err
	}
	return c.Conn.Query(txmark.Statement(ctx), step.Text, picked...)
}

func pick(step dialect.Step, args []any) ([]any, error) {
	picked := make([]any, len(step.Args))
	for i, n := range step.Args {
		if n >= len(args) {
			return nil, fmt.Errorf("uow: a dialect statement uses $%d but received %d arguments", n+1, len(args))
		}
		picked[i] = args[n]
	}
	return picked, nil
}

// followed is a Rows that runs the remaining steps after its last row. Err returns their error.
type followed struct {
	Rows
	rest func() error
	err  error
}

func (r *followed) Next() bool {
	if r.rest == nil {
		return false
	}
	if r.Rows.Next() {
		return true
	}

	rest := r.rest
	r.rest = nil

	// The connection is busy until the rows are closed.
	r.err = errors.Join(r.Rows.Err(), r.Close())
	if r.err != nil {
		return false
	}

	r.err = rest()
	return false
}

func (r *followed) Err() error { return r.err }

// inserted emulates the result of INSERT ... RETURNING on servers that lack it. It has one row if
// the INSERT added a row, and none otherwise.
type inserted struct {
	row  []string
	left bool
}

func (r *inserted) Next() bool {
	left := r.left
	r.left = false
	return left
}

func (r *inserted) Scan(dest ...any) error {
	if len(dest) != len(r.row) {
		return fmt.Errorf("uow: cannot scan %d columns into %d destinations", len(r.row), len(dest))
	}

	for i, d := range dest {
		switch d := d.(type) {
		case *string:
			*d = r.row[i]
		case **string:
			*d = &r.row[i]
		case sql.Scanner:
			if err := d.Scan(r.row[i]); err != nil {
				return err
			}
		default:
			return fmt.Errorf("uow: cannot scan a text column into %T", d)
		}
	}

	return nil
}

func (r *inserted) Err() error   { return nil }
func (r *inserted) Close() error { return nil }
