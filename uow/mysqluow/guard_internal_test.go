package mysqluow

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/go-sql-driver/mysql"
)

func TestChangedErrorType(t *testing.T) {
	deadlock := mysql.MySQLError{Text: "Error 1213 (40001): Deadlock found"}
	require.Equal(t, dialect.Retryable, dialect.MySQL.Classify(fmt.Errorf("wrapped: %w", &deadlock)))

	for err, rolledBack := range map[error]bool{
		&deadlock:                                              true,
		&mysql.ServerError{MySQLError: deadlock}:               true,
		&mysql.MySQLError{Text: "no number"}:                   true,
		&mysql.MySQLError{Text: "Error 1062: Duplicate entry"}: false,
		errors.New(deadlock.Text):                              false,
	} {
		c := &conn{transaction: plainTransaction}
		require.ErrorIs(t, c.recordError(err), err)
		require.Equal(t, rolledBack, errors.Is(c.rolledBackErr, ErrRolledBack), "%T: %v", err, err)
	}
}
