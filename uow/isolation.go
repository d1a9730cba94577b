package uow

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// checkIsolation rejects a nested transaction that asks for a stricter level than t has. A savepoint cannot change the
// level, so that transaction would run with less protection than it expects. The rejection also fails t.
func (t *tx) checkIsolation(ctx context.Context, asked sql.IsolationLevel) error {
	if asked == sql.LevelSnapshot {
		asked = sql.LevelRepeatableRead // PostgreSQL's name for it
	}

	// The transaction is known to satisfy its configured level and Read Committed, so only a stricter request needs a
	// query. The server's default or the owner of a joined transaction may have chosen a level that satisfies it.
	if asked <= max(t.level, sql.LevelReadCommitted) {
		return nil
	}

	got, err := t.actualLevel(ctx)
	if err != nil {
		return fmt.Errorf("uow: read the isolation level: %w", err)
	}

	unknown := got == sql.LevelDefault

	// No supported database has a level above Serializable, so that level satisfies any request.
	strictEnough := got >= min(asked, sql.LevelSerializable)
	if unknown || strictEnough {
		return nil
	}

	remedy := "begin the outermost transaction at that level, for example with uow.At"
	if request := t.handlerRequest; request != nil {
		if accepted := request.Reporter.ReportWeakIsolation(request.Consumer, asked, got); accepted {
			return nil
		}
		remedy = "set the handler's Isolation to that level, or list isolation_level_ignored in the router's AcceptWarnings"
	}

	return t.reject(ctx, fmt.Errorf("uow: a nested transaction asks for the level %s, but would run at %s; %s", asked, got, remedy))
}

// actualLevel returns the isolation level of t, or LevelDefault if it is unknown.
func (t *tx) actualLevel(ctx context.Context) (sql.IsolationLevel, error) {
	if t.work.isolationQuery == "" {
		return sql.LevelDefault, nil
	}

	// MySQL and MariaDB report only the session's level, not the transaction's. The level is therefore known only if
	// this library began the transaction.
	if isMySQL(t.work.dialect) {
		if t.joined {
			return sql.LevelDefault, nil
		}
		return cmp.Or(t.level, sql.LevelReadCommitted), nil // the startup check requires this default
	}

	// If goroutines share the transaction through an ambient database, serialize makes the query wait for their
	// statements.
	rows, err := t.serialize(t.conn, ambient.Read).Query(ctx, t.work.isolationQuery)
	if err != nil {
		return 0, err
	}
	defer func() { _ = rows.Close() }()

	var name string
	if rows.Next() {
		if err := rows.Scan(&name); err != nil {
			return sql.LevelDefault, err
		}
	}

	for level := sql.LevelReadUncommitted; level <= sql.LevelSerializable; level++ {
		if strings.EqualFold(name, level.String()) {
			return level, nil
		}
	}

	return sql.LevelDefault, rows.Err()
}
