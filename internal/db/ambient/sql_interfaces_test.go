package ambient

import (
	"database/sql/driver"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/drivertest"
)

var forwarded = []string{
	drivertest.Name[driver.Connector](&connector{}),
	drivertest.Name[driver.Driver](&connector{}),
	drivertest.Name[driver.Conn](&virtualConn{}),
	drivertest.Name[driver.ConnBeginTx](&virtualConn{}),
	drivertest.Name[driver.ConnPrepareContext](&virtualConn{}),
	drivertest.Name[driver.ExecerContext](&virtualConn{}),
	drivertest.Name[driver.NamedValueChecker](&virtualConn{}),
	drivertest.Name[driver.Pinger](&virtualConn{}),
	drivertest.Name[driver.QueryerContext](&virtualConn{}),
	drivertest.Name[driver.SessionResetter](&virtualConn{}),
	drivertest.Name[driver.Validator](&virtualConn{}),
	drivertest.Name[driver.Tx](virtualTx{}),
	drivertest.Name[driver.Stmt](&virtualStmt{}),
	drivertest.Name[driver.StmtExecContext](&virtualStmt{}),
	drivertest.Name[driver.StmtQueryContext](&virtualStmt{}),
	drivertest.Name[driver.Rows](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnTypeDatabaseTypeName](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnTypeLength](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnTypeNullable](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnTypePrecisionScale](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnTypeScanType](&yieldingRows{}),
	drivertest.Name[driver.RowsNextResultSet](&yieldingRows{}),
	drivertest.Name[driver.RowsColumnScanner](&yieldingRows{}),
}

func TestDriverInterfacesAreForwardedOrOmitted(t *testing.T) {
	drivertest.RequireComplete(t, forwarded, nil)
}
