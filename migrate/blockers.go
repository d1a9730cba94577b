package migrate

import (
	"context"
	"database/sql"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// These queries describe the sessions that block a migration, oldest first. They omit the sessions' statements, which
// can contain a message's data. {tables} stands for a list of table names, and {schema} for the configured schema.
const (
	postgresBlockers = `
		SELECT concat('pid ', coalesce(l.pid::text, 'none, a prepared transaction'), ' (', concat_ws(', ',
		       'role ' || a.usename, 'application ' || nullif(a.application_name, ''), a.state,
		       'for ' || date_trunc('second', clock_timestamp() - a.xact_start)), ') on ', string_agg(DISTINCT c.relname::text, ' and '))
		FROM pg_catalog.pg_locks AS l
		JOIN pg_catalog.pg_database AS d ON d.oid = l.database AND d.datname = current_database()
		JOIN pg_catalog.pg_class AS c ON c.oid = coalesce(pg_partition_root(l.relation), l.relation)
		JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace AND n.nspname = coalesce(nullif('{schema}', ''), current_schema())
		LEFT JOIN pg_catalog.pg_stat_activity AS a ON a.pid = l.pid
		WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid() AND c.relname IN ({tables})
		GROUP BY l.pid, a.usename, a.application_name, a.state, a.xact_start ORDER BY a.xact_start NULLS FIRST LIMIT 5`

	mysqlBlockers = `
		SELECT CONCAT('connection ', t.processlist_id, ' (user ', t.processlist_user, ') on ', MIN(l.object_name))
		FROM performance_schema.metadata_locks AS l JOIN performance_schema.threads AS t ON t.thread_id = l.owner_thread_id
		WHERE l.object_schema = COALESCE(NULLIF('{schema}', ''), DATABASE()) AND l.object_name IN ({tables})
		  AND l.lock_status = 'GRANTED' AND t.processlist_id <> CONNECTION_ID() AND t.processlist_user IS NOT NULL
		GROUP BY t.processlist_id, t.processlist_user ORDER BY MAX(t.processlist_time) DESC LIMIT 5`

	// mysqlOldTransactions is for servers that do not list metadata locks, as MariaDB does not by default.
	mysqlOldTransactions = `
		SELECT CONCAT('connection ', p.id, ' (user ', p.user, ' at ', p.host, ', since ', MIN(x.trx_started), ')')
		FROM information_schema.innodb_trx AS x JOIN information_schema.processlist AS p ON p.id = x.trx_mysql_thread_id
		WHERE p.id <> CONNECTION_ID()
		GROUP BY p.id, p.user, p.host, p.db
		ORDER BY p.db <=> COALESCE(NULLIF('{schema}', ''), DATABASE()) DESC, MIN(x.trx_started) LIMIT 5`
)

// describeBlockers says which sessions use the tables, after a statement has failed to lock them. If the role may not
// see those sessions, it says how to find them.
func describeBlockers(ctx context.Context, conn *sql.Conn, d dialect.Dialect) string {
	switch d.Name {
	case dialect.SQLite.Name:
		return "another connection is using the database file"

	case dialect.MySQL.Name:
		if sessions := listSessions(ctx, conn, d, mysqlBlockers); sessions != "" {
			return "the tables are locked by " + sessions
		}
		if sessions := listSessions(ctx, conn, d, mysqlOldTransactions); sessions != "" {
			return "the tables are locked, probably by one of these open transactions: " + sessions
		}
		return "another session has locked the tables, which a user with the PROCESS privilege finds in information_schema.innodb_trx"
	}

	if sessions := listSessions(ctx, conn, d, postgresBlockers); sessions != "" {
		return "the tables are locked by " + sessions
	}
	return "another session has locked the tables, which pg_locks shows while it does"
}

// listSessions runs one of the queries above, and joins its rows. It returns "" if the query fails.
func listSessions(ctx context.Context, conn *sql.Conn, d dialect.Dialect, query string) string {
	n := d.Names()
	tables := append(catalog.SideTables(d), n.Inbox, n.Stored, n.Outbox, n.Version, n.Version+"_pauses", n.Version+"_routers")
	query = strings.NewReplacer("{schema}", n.Schema, "{tables}", "'"+strings.Join(tables, "', '")+"'").Replace(query)

	found, err := conn.QueryContext(ctx, query) //nolint:rowserrcheck // sqlrows.Each checks Err
	if err != nil {
		return ""
	}

	var sessions []string
	err = sqlrows.Each(found, func(scan func(...any) error) error {
		var description string
		err := scan(&description)
		sessions = append(sessions, description)
		return err
	})
	if err != nil {
		return ""
	}

	return strings.Join(sessions, ", ")
}
