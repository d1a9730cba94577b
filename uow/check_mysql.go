package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file has the startup checks for MySQL and MariaDB.

// isMySQL reports whether d is for MySQL or MariaDB. Only their dialect is stepwise, which means that one of its named
// statements can consist of several SQL statements.
func isMySQL(d dialect.Dialect) bool { return backend.Of(d).Stepwise }

// mysqlOpenRemedy is the usual remedy for a misconfigured MySQL or MariaDB connection.
const mysqlOpenRemedy = "open the pool with mysqluow.Open (it lowers the lock timeout of all its queries from 50 to 5 seconds, unless the connection string sets innodb_lock_wait_timeout)"

// checkMySQLConnection rejects a MySQL or MariaDB connection that has no default database, the wrong character set or
// isolation level, or a server with a faulty JSON_TABLE. ctx must carry a transaction of w, whose connection the
// checks examine.
func (w *UnitOfWork) checkMySQLConnection(ctx context.Context) error {
	var charset string
	var database *string
	if err := w.scanStoreRow(ctx, `SELECT @@character_set_client, DATABASE()`, &charset, &database); err != nil {
		return err
	}

	if database == nil {
		return errors.New("the connection string names no database, which is required even if dialect.Names.Schema is set; add the database name after the slash")
	}
	if charset != "utf8mb4" {
		return fmt.Errorf("the connection character set is %s, which can corrupt or reject message IDs and metadata; remove charset, collation and character_set_client from the connection string, or set charset=utf8mb4", charset)
	}

	if err := w.checkJSONNull(ctx); err != nil {
		return err
	}

	return w.checkReadCommitted(ctx)
}

// checkJSONNull rejects servers whose JSON_TABLE reads a JSON null as the text "null", as MySQL before 8.0.21 does.
// The library passes rows to its statements as JSON, with null for a missing idempotency key. On such a server, all
// messages without a key would share the key "null". checkJSONNull runs a test query, because the version numbers that
// forks and proxies report are unreliable.
func (w *UnitOfWork) checkJSONNull(ctx context.Context) error {
	const probe = `SELECT VERSION(), k IS NULL FROM JSON_TABLE('[{"key":null}]', '$[*]' COLUMNS (k VARBINARY(255) PATH '$.key')) AS g`
	var version string
	var isNull bool
	if err := w.scanStoreRow(ctx, probe, &version, &isNull); err != nil {
		return fmt.Errorf("checking JSON_TABLE (the library requires at least MySQL 8.0.21 or MariaDB 10.6): %w", err)
	}

	if !isNull {
		return fmt.Errorf("server version %s reads JSON null as text, so messages without an idempotency key would be lost as duplicates; "+
			"upgrade to MySQL 8.0.21 or later, or to a current MariaDB release", version)
	}

	return nil
}

// checkReadCommitted requires Read Committed, which is not the default of MySQL or MariaDB. At stricter
// levels, unrelated messages block each other. A row that another transaction has just committed
// also causes a duplicate-key error while remaining invisible to queries.
func (w *UnitOfWork) checkReadCommitted(ctx context.Context) error {
	if w.isolation == sql.LevelReadCommitted {
		return nil
	}

	// Any other explicit level fails below, because its name differs from the server's spelling, "READ-COMMITTED".
	// Without an explicit level, the session's default decides.
	level := w.isolation.String()
	if w.isolation == sql.LevelDefault {
		// The two servers name the variable differently. The query selects one name with executable SQL comments: MySQL 8
		// executes only the first, and MariaDB only the second.
		if err := w.scanStoreRow(ctx, `SELECT /*!80000 @@transaction_isolation *//*M! @@tx_isolation */`, &level); err != nil {
			return err
		}
	}

	if level != "READ-COMMITTED" {
		return fmt.Errorf("the isolation level is %s, but the library requires READ COMMITTED on MySQL and MariaDB; %s and do not override its isolation level; alternatively, call UnitOfWork.WithIsolation(sql.LevelReadCommitted)", level, mysqlOpenRemedy)
	}

	return nil
}

// Unguarded reports whether the database is MySQL or MariaDB and the pool was not opened with
// package mysqluow.
//
// After a deadlock, these servers roll back the transaction and autocommit any further statements
// sent in it. Package mysqluow rejects those statements; an unguarded pool runs them.
func (a internalAPI) Unguarded(ctx context.Context) (unguarded bool, err error) {
	if err := a.work.Validate(); err != nil {
		return false, err
	}
	if !isMySQL(a.work.dialect) {
		return false, nil
	}

	err = a.work.Do(Detach(ctx), func(ctx context.Context) error {
		return a.work.scanStoreRow(ctx, unguardedQuery, &unguarded)
	}, ReadOnly(), Retry(startupCheckRetries))
	return unguarded, err
}

// unguardedQuery returns true if the session lacks the variable that package mysqluow sets on its connections.
const unguardedQuery = `SELECT @mysqluow_guards IS NULL`

// mysqlWarnings returns the warnings about MySQL settings that the dialect's "list_warnings" query cannot read: those of
// the driver, and variables that only some servers have. ctx must carry a transaction of w, so that all queries use
// the same session.
func (w *UnitOfWork) mysqlWarnings(ctx context.Context) (found []health.Warning, err error) {
	if !isMySQL(w.dialect) {
		return nil, nil
	}

	var unguarded bool
	if err := w.scanStoreRow(ctx, unguardedQuery, &unguarded); err != nil {
		return nil, err
	}

	if unguarded {
		found = append(found, health.Warning{
			Check:  "deadlocks",
			Cause:  "the connections have no deadlock guard: if a handler ignores a deadlock error, its later writes are committed even if the message fails",
			Remedy: mysqlOpenRemedy,
		})
	}

	var charsets mysqlserver.Charsets
	if err := w.scanStoreRow(ctx, mysqlserver.CharsetsQuery, &charsets.Client, &charsets.Connection, &charsets.Results); err != nil {
		return found, err
	}

	if problem, wrong := charsets.Problem(); wrong {
		found = append(found, health.Warning(problem))
	}

	conn, err := w.Conn(ctx)
	if err != nil {
		return nil, err
	}

	settings, _ := mysqlserver.Read(conn.Query(ctx, mysqlserver.Query)) // a proxy may reject SHOW VARIABLES
	for _, problem := range settings.Problems() {
		found = append(found, health.Warning(problem))
	}

	// If a query with an argument raises the server's count of prepared statements, the driver prepares statements on
	// the server. The warning concerns only the library's statements, so the test query is marked as one of them.
	// Package mysqluow interpolates their arguments, even if it prepares the application's.
	before, err := preparedCount(ctx, conn)
	if err != nil {
		return found, nil //nolint:nilerr // a proxy may reject SHOW STATUS; the other warnings still apply
	}

	if err := scanFirstRow(txmark.WithLibraryStatement(ctx), conn, `SELECT ?`, []any{1}, new(int)); err != nil {
		return nil, err
	}

	after, err := preparedCount(ctx, conn)
	if after > before {
		found = append(found, health.Warning{
			Check:  "prepared statements",
			Cause:  "the server prepares each statement, which adds a round trip and can make queries on large tables 100 times slower",
			Remedy: mysqlOpenRemedy + ", or add interpolateParams=true to the connection string",
		})
	}

	return found, err
}

// preparedCount returns the number of statements that the server has prepared for this connection.
func preparedCount(ctx context.Context, conn Conn) (n int, err error) {
	var name string
	err = scanFirstRow(ctx, conn, `SHOW SESSION STATUS LIKE 'Com_stmt_prepare'`, nil, &name, &n)
	return n, err
}
