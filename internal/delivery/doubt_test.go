package delivery

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

type postgresError struct{ state, text string }

func (e postgresError) Error() string    { return e.text }
func (e postgresError) SQLState() string { return e.state }

// MySQLError has the name and the field by which the library recognizes the driver's error.
type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number) }

func TestB14_ErrorOfAnAbortedTransactionIsADoubt(t *testing.T) {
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
		"own error": {err: violation},
		"timeout":   {err: context.DeadlineExceeded},

		"aborted":                            {err: aborted, want: DoubtAborted},
		"aborted without a code":             {err: abortedText, want: DoubtAborted},
		"aborted as a text of lib/pq":        {err: errors.New("audit: pq: current transaction is aborted (25P02)"), want: DoubtAborted},
		"aborted as a text of pgx":           {err: errors.New("ERROR: current transaction is aborted (SQLSTATE 25P02)"), want: DoubtAborted},
		"aborted with a sentinel":            {err: fmt.Errorf("%w: %w", errors.New("repository"), aborted), want: DoubtAborted},
		"aborted, and a failed rollback":     {err: errors.Join(aborted, rollback), want: DoubtAborted},
		"own error, then aborted":            {err: errors.Join(violation, aborted), want: DoubtAborted},
		"MySQL: rolled back":                 {err: fmt.Errorf("audit: %w", rolledBack), want: DoubtAborted},
		"MySQL: own error, then rolled back": {err: errors.Join(deadlock, rolledBack), want: DoubtAborted},
	} {
		t.Run(name, func(t *testing.T) {
			const handlerReturnedNil = false
			require.Equal(t, test.want, doubtOf(test.err, handlerReturnedNil))
		})
	}
}
