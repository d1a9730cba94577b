//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// nullAsText imitates MySQL before 8.0.21, whose JSON_TABLE reads a JSON null as the text "null".
type nullAsText struct{ driver.Connector }

func (c nullAsText) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return nullAsTextConn{conn, conn.(driver.ConnBeginTx)}, nil
}

type nullAsTextConn struct {
	driver.Conn
	driver.ConnBeginTx
}

func (c nullAsTextConn) Prepare(query string) (driver.Stmt, error) {
	return c.Conn.Prepare(strings.ReplaceAll(query, ":null", `:"null"`))
}

func TestA14_ServerThatReadsJSONNullAsTextIsRefused(t *testing.T) {
	cfg, err := mysql.ParseDSN(servicetest.MySQLDSN(t))
	require.NoError(t, err)
	connector, err := mysql.NewConnector(cfg)
	require.NoError(t, err)

	check := func(c driver.Connector) error {
		db := sql.OpenDB(c)
		defer func() { require.NoError(t, db.Close()) }()
		work := uow.New(uow.SQL(db), dialect.MySQL).WithIsolation(sql.LevelReadCommitted)
		return backend.Of(work).CheckConnection(t.Context())
	}

	require.NoError(t, check(connector))
	require.ErrorContains(t, check(nullAsText{connector}), "upgrade to MySQL 8.0.21")
}
