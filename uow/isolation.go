package uow

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// reportWeakIsolation logs an error if a nested Do asks for a stricter level than its transaction has. A savepoint
// cannot change the level, so that Do would run with less protection than it expects. reportWeakIsolation returns an
// error if the Do must not run: when the level cannot be read, or when the router has Strict set.
func (t *tx) reportWeakIsolation(ctx context.Context, asked sql.IsolationLevel) error {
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

	// In a handler, the router logs the problem. Under Strict, it also returns an error.
	if t.handlerRequest != nil && t.handlerRequest.Reporter != nil {
		return t.handlerRequest.Reporter.ReportWeakIsolation(t.handlerRequest.Consumer, asked, got)
	}

	// Outside a handler, the router's logger is unavailable, so log through slog, once per unit of work.
	t.work.warnedOfIsolation.Do(func() {
		slog.ErrorContext(ctx, "WARNING: nested transaction gets a weaker isolation level",
			"event", "isolation_level_ignored",
			"asked", asked.String(),
			"level", got.String(),
			"remedy", "Begin the outermost transaction at the stricter level. Concurrent updates can otherwise overwrite each other.")
	})

	return nil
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
