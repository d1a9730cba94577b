package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlstep"
)

// This file runs the stores' statements on MySQL and MariaDB, where one of them can consist of several
// SQL statements, called steps. [sqlstep.Step] describes the kinds of steps.

// errStaleSnapshot reports a row that the transaction can neither see nor insert, because the row was
// committed after the transaction's snapshot was taken. A retry in a new transaction sees the row.
var errStaleSnapshot = errors.New("uow: a conflicting row was committed after this transaction's snapshot was taken")

// maxStatementAttempts limits the attempts of a multi-step statement that restarts because a conflicting row
// was committed between two of its steps.
const maxStatementAttempts = 5

// stepCache splits a dialect's statements into the SQL statements that they consist of, and caches the
// result; see [sqlstep.Split].
type stepCache struct {
	byQuery sync.Map // statement text to []sqlstep.Step
}

// split returns the steps of query. It splits each query only once.
func (s *stepCache) split(query string) ([]sqlstep.Step, error) {
	if known, ok := s.byQuery.Load(query); ok {
		return known.([]sqlstep.Step), nil
	}

	steps, err := sqlstep.Split(query)
	if err != nil {
		return steps, err
	}

	s.byQuery.Store(query, steps)
	return steps, nil
}

// lookSingleStep runs query outside a transaction. It returns [errors.ErrUnsupported] if query consists of
// several SQL statements.
func (s *stepCache) lookSingleStep(ctx context.Context, l Looker, query string, args []any) (Rows, error) {
	steps, err := s.split(query)
	if err != nil {
		return nil, err
	}
	if len(steps) > 1 {
		return nil, fmt.Errorf("uow: look: %w with several statements", errors.ErrUnsupported)
	}

	stepArguments, err := stepArgs(steps[0], args)
	if err != nil {
		return nil, err
	}

	return l.Look(txmark.WithLibraryStatement(ctx), steps[0].Text, stepArguments...)
}

// stepwiseConn is the Conn that the stores use with a dialect such as MySQL, in which one store query
// can consist of several SQL statements (steps). It runs the steps in order.
type stepwiseConn struct {
	Conn
	steps *stepCache
	tx    *tx // receives partialStatementErr if a statement fails midway
}

// Exec runs all steps and returns the number of rows that the last step affected.
func (c stepwiseConn) Exec(ctx context.Context, query string, args ...any) (n int64, err error) {
	steps, err := c.steps.split(query)
	if err != nil {
		return 0, err
	}

	err = withRestarts(func() error {
		n, err = c.execSteps(ctx, steps, args)
		return err
	})
	return n, err
}

// execSteps runs the steps in order until one fails, and returns the number of rows that the last one affected. A
// failure after the first step keeps the transaction from committing; see recordIfPartial.
func (c stepwiseConn) execSteps(ctx context.Context, steps []sqlstep.Step, args []any) (n int64, err error) {
	for i, step := range steps {
		n, err = c.execStep(ctx, step, args)
		if err != nil {
			return 0, c.recordIfPartial(i, err)
		}
	}
	return n, nil
}

// Query returns the rows of the step that produces them. Any later steps run after the caller has
// read the last row.
func (c stepwiseConn) Query(ctx context.Context, query string, args ...any) (rows Rows, err error) {
	steps, err := c.steps.split(query)
	if err != nil {
		return nil, err
	}

	err = withRestarts(func() error {
		rows, err = c.querySteps(ctx, steps, args)
		return err
	})
	return rows, err
}

// querySteps runs the steps up to the one that produces the result, and returns that result. If no step produces one,
// the result has no rows.
func (c stepwiseConn) querySteps(ctx context.Context, steps []sqlstep.Step, args []any) (Rows, error) {
	for i, step := range steps {
		// This step is a real query. A step with Row is an INSERT instead, whose RETURNING clause is emulated below.
		if step.Returns && step.Row == nil {
			rows, err := c.queryStep(ctx, step, args)
			if err != nil {
				return rows, c.recordIfPartial(i, err)
			}
			if i == len(steps)-1 {
				return rows, nil
			}

			runLaterSteps := func() error {
				_, err := c.execSteps(ctx, steps[i+1:], args)

				// execSteps counts from 0 again, so it would not record a failure of the first remaining step.
				return c.recordIfPartial(i+1, err)
			}
			return &rowsWithLaterSteps{Rows: rows, runLaterSteps: runLaterSteps}, nil
		}

		n, err := c.execStep(ctx, step, args)

		// An INSERT with Row or Stops stands for PostgreSQL's ON CONFLICT DO NOTHING. If its row exists, the whole
		// statement ends without rows and without an error.
		duplicateMeansNoRows := step.Row != nil || step.Stops
		if duplicateMeansNoRows && dberror.Duplicate(err) {
			return &emulatedReturning{}, nil
		}
		if err != nil {
			return nil, c.recordIfPartial(i, err)
		}

		if step.Row != nil { // this INSERT produces the result, so the statement ends here
			return &emulatedReturning{row: step.Row, hasRow: n > 0}, nil
		}
	}

	return &emulatedReturning{}, nil
}

// recordIfPartial returns err, the result of the step with the given index. If a step after the first has failed, it
// also keeps the transaction from committing, even if the caller ignores the error. Otherwise a message's
// deduplication record could be committed without the message, and a redelivery would be dropped. A duplicate-key
// error that restarts the statement does not count.
func (c stepwiseConn) recordIfPartial(step int, err error) error {
	if err != nil && step > 0 && !errors.As(err, new(restartError)) {
		c.tx.partialStatementErr = txmark.Unusable(fmt.Errorf("uow: a multi-step statement was only partly applied, so the transaction cannot commit: %w", err))
	}
	return err
}

// restartError wraps the duplicate-key error of a step whose conflicting row was committed after an
// earlier step checked for it. The failed step changed nothing.
type restartError struct{ error }

func (r restartError) Unwrap() error { return r.error }

// withRestarts calls fn up to maxStatementAttempts times, retrying if a concurrent transaction inserted a conflicting
// row.
func withRestarts(fn func() error) error {
	for attempt := 1; ; attempt++ {
		err := fn()
		if err == nil {
			return nil
		}

		if !errors.As(err, new(restartError)) {
			return err
		}

		// At Read Committed, a restart sees the conflicting row. If every attempt misses it, the transaction must be
		// reading an older snapshot, and only a new transaction helps.
		if attempt == maxStatementAttempts {
			return fmt.Errorf("%w: %w", errStaleSnapshot, err)
		}
	}
}

// execStep runs one step with the arguments that it uses. If the step has Repeats, a duplicate key becomes a
// restartError, which makes withRestarts run the whole statement again.
//
// txmark.WithLibraryStatement identifies the step as the library's own SQL, as in lookSingleStep and queryStep.
// Package mysqluow then interpolates the step's arguments. The watch for half-open connections also needs the mark,
// because the server's list of sessions shows the library's statements, but can hide the application's.
func (c stepwiseConn) execStep(ctx context.Context, step sqlstep.Step, args []any) (int64, error) {
	stepArguments, err := stepArgs(step, args)
	if err != nil {
		return 0, err
	}

	n, err := c.Conn.Exec(txmark.WithLibraryStatement(ctx), step.Text, stepArguments...)
	if step.Repeats && dberror.Duplicate(err) {
		err = restartError{err}
	}

	return n, err
}

// queryStep runs one step of a statement and returns its rows. args are the arguments of the whole statement.
func (c stepwiseConn) queryStep(ctx context.Context, step sqlstep.Step, args []any) (Rows, error) {
	stepArguments, err := stepArgs(step, args)
	if err != nil {
		return nil, err
	}
	return c.Conn.Query(txmark.WithLibraryStatement(ctx), step.Text, stepArguments...)
}

// stepArgs selects the arguments of a step from those of the whole statement.
func stepArgs(step sqlstep.Step, args []any) ([]any, error) {
	stepArguments := make([]any, len(step.Args))
	for i, n := range step.Args {
		if n >= len(args) {
			return nil, fmt.Errorf("uow: a dialect statement uses $%d but received %d arguments", n+1, len(args))
		}
		stepArguments[i] = args[n]
	}
	return stepArguments, nil
}

// rowsWithLaterSteps is a Rows that runs the remaining steps after its last row. Err returns their error.
type rowsWithLaterSteps struct {
	Rows
	runLaterSteps func() error
	err           error
}

// Next advances to the next row. After the last row, it closes the rows and runs the remaining steps, which can write.
// Those steps never run if the caller closes the rows early.
func (r *rowsWithLaterSteps) Next() bool {
	if r.runLaterSteps == nil {
		return false
	}
	if r.Rows.Next() {
		return true
	}

	runLaterSteps := r.runLaterSteps
	r.runLaterSteps = nil

	// The connection is busy until the rows are closed.
	r.err = errors.Join(r.Rows.Err(), r.Close())
	if r.err != nil {
		return false
	}

	r.err = runLaterSteps()
	return false
}

func (r *rowsWithLaterSteps) Err() error { return r.err }

// emulatedReturning emulates the result of INSERT ... RETURNING on servers that lack it. It has one row if
// the INSERT added a row, and none otherwise.
type emulatedReturning struct {
	row    []string // the constants of the RETURNING clause
	hasRow bool     // the INSERT added a row, and Next has not reported it yet
}

func (r *emulatedReturning) Next() bool {
	hasRow := r.hasRow
	r.hasRow = false
	return hasRow
}

func (r *emulatedReturning) Scan(dest ...any) error {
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

func (r *emulatedReturning) Err() error   { return nil }
func (r *emulatedReturning) Close() error { return nil }
