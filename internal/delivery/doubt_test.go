package delivery

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

type postgresError struct{ state, text string }

func (e postgresError) Error() string    { return e.text }
func (e postgresError) SQLState() string { return e.state }

// MySQLError has the name and the field by which the library recognizes the driver's error.
type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number) }

func TestB14_OnlyAnIgnoredStatementIsADoubt(t *testing.T) {
	var (
		violation   = postgresError{state: "23505", text: "duplicate key"}
		aborted     = postgresError{state: "25P02", text: "current transaction is aborted"}
		abortedText = errors.New("audit: " + aborted.Error())
		deadlock    = &MySQLError{Number: 1213}
		rolledBack  = fmt.Errorf("%w: %w", mysqluow.ErrRolledBack, deadlock)
		rollback    = &uow.OpError{Op: "rollback", Err: postgresError{state: "57P01", text: "terminating connection"}}
	)

	for name, test := range map[string]struct {
		err  error
		want Doubt
	}{
		"own error":                              {err: violation},
		"own error, then aborted":                {err: errors.Join(violation, aborted)},
		"aborted, then own error":                {err: errors.Join(aborted, violation)},
		"own error, then aborted without a code": {err: errors.Join(violation, abortedText)},
		"wrapped own error and aborted":          {err: fmt.Errorf("%w (cleanup: %w)", aborted, fmt.Errorf("insert: %w", violation))},
		"MySQL: own error, then rolled back":     {err: errors.Join(deadlock, rolledBack)},
		"own error without a code, then aborted": {err: errors.Join(errors.New("insert: pq: duplicate key"), aborted)},
		"both as one text":                       {err: errors.New("pq: duplicate key; audit: pq: current transaction is aborted")},
		"own error quoted, aborted wrapped":      {err: fmt.Errorf("insert: pq: duplicate key; audit: %w", aborted)},
		"timeout":                                {err: context.DeadlineExceeded},

		"aborted":                            {err: aborted, want: DoubtUncommitted},
		"aborted without a code":             {err: abortedText, want: DoubtUncommitted},
		"aborted as a text of lib/pq":        {err: errors.New("audit: pq: current transaction is aborted (25P02)"), want: DoubtUncommitted},
		"aborted as a text of pgx":           {err: errors.New("ERROR: current transaction is aborted (SQLSTATE 25P02)"), want: DoubtUncommitted},
		"aborted with an application's code": {err: fmt.Errorf("Error 5001: %w", aborted), want: DoubtUncommitted},
		"aborted with an explanation":        {err: fmt.Errorf("%s (pq: duplicate key): %w", ambient.AbortedBy, aborted), want: DoubtUncommitted},
		"aborted with a sentinel":            {err: fmt.Errorf("%w: %w", errors.New("repository"), aborted), want: DoubtUncommitted},
		"aborted, and a failed rollback":     {err: errors.Join(aborted, rollback), want: DoubtUncommitted},
		"MySQL: rolled back":                 {err: fmt.Errorf("audit: %w", rolledBack), want: DoubtUncommitted},
		"nil after a failed statement":       {err: DoubtUncommitted.Attach(violation), want: DoubtUncommitted},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, doubtOf(test.err))
		})
	}
}
