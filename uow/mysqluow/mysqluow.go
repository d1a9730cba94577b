package mysqluow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
)

// Open opens a pool for a connection string of the form user:password@tcp(host:port)/database. The
// pool differs from that of sql.Open as follows:
//
//   - After the server rolls back a transaction, for example because of a deadlock, its remaining
//     statements and its commit fail with [ErrRolledBack]. The server would otherwise autocommit
//     those statements.
//   - In a unit of work, USE and statements that would end the transaction are rejected. DDL such
//     as CREATE TABLE is allowed only before the transaction's first other statement.
//   - If a statement of a unit of work is canceled, the rollback kills its session on the server,
//     which would otherwise hold the transaction's locks until the statement ends. This uses a
//     temporary connection outside the pool, for at most 2 seconds. It requires a direct TCP
//     connection: behind a proxy or NAT, the session could be another client's, and is not killed.
//   - character_set_client, character_set_connection and character_set_results are set to utf8mb4.
//     A collation of utf8mb4 is preserved. A client character set other than utf8mb4, utf8, utf8mb3
//     or ascii is not replaced, and fails the startup check.
//   - Transactions default to Read Committed. At the server's default level, unrelated messages
//     block each other.
//   - The driver interpolates arguments into the library's statements, because the server chooses
//     worse plans for prepared statements. It also interpolates them into your statements, and
//     sends a []byte that is valid JSON as text. If the connection string sets interpolateParams,
//     your statements follow that setting instead.
//   - The connections are replaced when their server has become a replica or has left its cluster.
//   - The driver reads the maximum packet size from the server, unless the connection string sets
//     maxAllowedPacket. An oversized statement then fails without breaking the connection.
//   - A statement waits at most 5 seconds for a row lock, unless the connection string sets
//     innodb_lock_wait_timeout.
//
// A []byte that is sent as text, even 42, behaves like a string: with a text column, the server
// converts it to the column's character set and compares it by collation, which may ignore case.
// Binary columns are not affected. Write CAST(? AS BINARY) to have it treated as bytes. With
// interpolateParams=true, every []byte is sent as a binary string, which MySQL's JSON columns
// reject, so pass a string or json.RawMessage. With false, your statements with arguments are
// prepared.
func Open(dsn string) (*sql.DB, error) {
	// This package does not import the driver, so it gets the registered driver from a temporary pool.
	temporary, err := sql.Open("mysql", dsn)
	if err != nil {
		if strings.Contains(err.Error(), "unknown driver") {
			return nil, fmt.Errorf(`mysqluow: %w; add import _ "github.com/go-sql-driver/mysql" to the program`, err)
		}
		return nil, fmt.Errorf("mysqluow: the connection string has an invalid parameter or is not of the form user:password@tcp(host:port)/database: %w", err)
	}

	registered := temporary.Driver()
	closeErr := temporary.Close()

	opener, supported := registered.(driver.DriverContext)
	if closeErr != nil || !supported {
		unsupported := fmt.Errorf("mysqluow: unsupported driver %T; use github.com/go-sql-driver/mysql 1.6 or later", registered)
		return nil, errors.Join(closeErr, unsupported)
	}

	inner, err := opener.OpenConnector(withDefaults(dsn))
	if err != nil {
		return nil, fmt.Errorf("mysqluow: %w", err)
	}

	return sql.OpenDB(&connector{Connector: inner, interpolation: interpolationOf(dsn)}), nil
}

// withDefaults appends the parameters of [Open] to dsn. If a parameter occurs twice, the driver uses
// the last value.
func withDefaults(dsn string) string {
	separator := "?"
	if strings.Contains(afterAddress(dsn), "?") {
		separator = "&"
	}

	defaults := []struct{ name, value string }{
		{name: "innodb_lock_wait_timeout", value: "5"}, // seconds; the server's default is 50
		{name: "maxAllowedPacket", value: "0"},         // read it from the server
	}

	// interpolateParams is always overridden, because the library's statements need it. Open saves the application's
	// value in connector.interpolation, which applies it to the application's statements.
	var completed strings.Builder
	completed.WriteString(dsn + separator + "interpolateParams=true")
	for _, parameter := range defaults {
		isSet := strings.Contains(dsn, "?"+parameter.name+"=") || strings.Contains(dsn, "&"+parameter.name+"=")
		if !isSet {
			completed.WriteString("&" + parameter.name + "=" + parameter.value)
		}
	}

	return completed.String()
}

// Connector wraps a driver connector that you created yourself:
//
//	db := sql.OpenDB(mysqluow.Connector(c))
//
// As with [Open], sessions use utf8mb4, transactions default to Read Committed, and their
// statements fail after the server has rolled them back. The session of a canceled statement is
// killed under the same conditions. Connector does not change the driver's configuration, so set
// InterpolateParams and innodb_lock_wait_timeout there yourself. A []byte argument that is valid
// JSON is sent as text.
func Connector(c driver.Connector) driver.Connector { return &connector{Connector: c} }

// connector holds the state that the connections of a pool share.
type connector struct {
	driver.Connector
	interpolation interpolation
	generation    atomic.Uint64 // incremented to retire all open connections
}

func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	guarded, err := c.connect(ctx)
	if err != nil {
		return nil, err // a nil *conn would be a non-nil driver.Conn
	}
	return guarded, nil
}

// connect opens and configures a connection.
func (c *connector) connect(ctx context.Context) (*conn, error) {
	// The driver's timeout covers only the dial, and an unanswered handshake blocks the whole pool. The limit is one
	// minute, which is also the longest timeout that halfopen.Acquire gives an attempt to get a connection.
	ctx, cancel := context.WithTimeout(ctx, 12*halfopen.Interval)
	defer cancel()

	// The generation is read first, so that a failover during the handshake retires this connection too.
	generation := c.generation.Load()
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}

	inner, ok := opened.(driverConn)
	if !ok {
		err := fmt.Errorf("mysqluow: connection type %T does not implement all required database/sql/driver interfaces; use github.com/go-sql-driver/mysql 1.6 or later", opened)
		return nil, errors.Join(err, opened.Close())
	}

	guarded := &conn{driverConn: inner, connector: c, generation: generation}
	if err := guarded.setUp(ctx); err != nil {
		return nil, errors.Join(err, opened.Close())
	}

	return guarded, nil
}

// setUp configures a new session: Read Committed, and utf8mb4. It sets the isolation level with SET SESSION
// TRANSACTION, because the name of the corresponding variable differs between servers. @mysqluow_guards lets package
// uow recognize the connection even if the driver is wrapped again.
//
// setUp also stores two facts in c: whether a lock timeout rolls back the whole transaction, and the session's
// identity, which [conn.killIfAbandoned] needs.
func (c *conn) setUp(ctx context.Context) error {
	statements := []string{
		`SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED`,
		`SET @mysqluow_guards = 1`,
	}
	for _, statement := range statements {
		if _, err := c.driverConn.ExecContext(ctx, statement, nil); err != nil {
			return err
		}
	}

	row, err := c.readRow(ctx, mysqlserver.CharsetsQuery+`, CAST(@@innodb_rollback_on_timeout AS BINARY)`)
	if err != nil {
		return err
	}

	// The first three columns are the character sets, and the fourth is innodb_rollback_on_timeout.
	charsets := row[:3]
	c.lockTimeoutRollsBackTx = row[3] == "1"

	if err := c.setCharsets(ctx, charsets); err != nil {
		return err
	}

	return c.identifySession(ctx)
}

// readRow returns the first row of a query whose columns are strings. NULL becomes "". Without a row, the error
// wraps io.EOF.
func (c *conn) readRow(ctx context.Context, query string) ([]string, error) {
	rows, err := c.driverConn.QueryContext(ctx, query, nil)
	if err != nil {
		return nil, err
	}

	values := make([]driver.Value, len(rows.Columns()))
	err = rows.Next(values)

	// The driver's buffers are valid only until Close, so the values are copied first.
	row := make([]string, len(values))
	for i, value := range values {
		if value != nil {
			row[i] = fmt.Sprintf("%s", value)
		}
	}

	return row, errors.Join(err, rows.Close())
}
