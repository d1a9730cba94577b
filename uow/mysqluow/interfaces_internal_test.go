package mysqluow

import (
	"database/sql/driver"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/drivertest"
)

var forwarded = []string{
	drivertest.Name[driver.Connector](&connector{}),
	drivertest.Name[driver.Conn](&conn{}),
	drivertest.Name[driver.ConnBeginTx](&conn{}),
	drivertest.Name[driver.ConnPrepareContext](&conn{}),
	drivertest.Name[driver.ExecerContext](&conn{}),
	drivertest.Name[driver.NamedValueChecker](&conn{}),
	drivertest.Name[driver.Pinger](&conn{}),
	drivertest.Name[driver.QueryerContext](&conn{}),
	drivertest.Name[driver.SessionResetter](&conn{}),
	drivertest.Name[driver.Validator](&conn{}),
	drivertest.Name[driver.Tx](tx{}),
	drivertest.Name[driver.Stmt](stmt{}),
	drivertest.Name[driver.StmtExecContext](stmt{}),
	drivertest.Name[driver.StmtQueryContext](stmt{}),
	drivertest.Name[driver.Rows](rows{}),
	drivertest.Name[driver.RowsColumnTypeDatabaseTypeName](rows{}),
	drivertest.Name[driver.RowsColumnTypeLength](rows{}),
	drivertest.Name[driver.RowsColumnTypeNullable](rows{}),
	drivertest.Name[driver.RowsColumnTypePrecisionScale](rows{}),
	drivertest.Name[driver.RowsColumnTypeScanType](rows{}),
	drivertest.Name[driver.RowsNextResultSet](rows{}),
	drivertest.Name[driver.RowsColumnScanner](scanningRows{}),
}

func TestDriverInterfacesAreForwardedOrOmitted(t *testing.T) {
	drivertest.RequireComplete(t, forwarded, map[string]string{"Driver": "the connector returns the real driver"})
}
