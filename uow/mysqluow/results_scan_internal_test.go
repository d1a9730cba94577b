package mysqluow

import (
	"database/sql"
	"database/sql/driver"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/go-sql-driver/mysql"
)

// deadlockedRows scans the index of each column, and fails at the next row.
type deadlockedRows struct{ driver.Rows }

func (deadlockedRows) NextRow() error {
	return &mysql.MySQLError{Text: "Error 1213 (40001): Deadlock found"}
}

func (deadlockedRows) ScanColumn(scanCtx driver.ScanContext, i int, dest any) error {
	return sql.ConvertAssign(scanCtx, dest, int64(i))
}

func TestColumnScannerIsForwardedAndGuarded(t *testing.T) {
	c := &conn{transaction: plainTransaction}
	wrapped, err := c.wrapRows(deadlockedRows{}, nil)
	require.NoError(t, err)
	scanner, ok := wrapped.(driver.RowsColumnScanner)
	require.True(t, ok)

	var index int
	require.NoError(t, scanner.ScanColumn(driver.ScanContext{}, 3, &index))
	require.Equal(t, 3, index)
	require.Error(t, scanner.NextRow())
	require.ErrorIs(t, c.rolledBackErr, ErrRolledBack)

	wrapped, err = c.wrapRows(struct{ driver.Rows }{}, nil)
	require.NoError(t, err)
	require.NotImplements(t, (*driver.RowsColumnScanner)(nil), wrapped)
}
