package uow

import "context"

// startupCheckRetries limits the retries of a startup check on a busy database.
const startupCheckRetries = 5

// CheckConnection rejects unsuitable MySQL settings and, for a database/sql pool, an unsafe connection pooler. If the
// check fails on an unsupported engine, such as TiDB, the error names that engine.
func (a internalAPI) CheckConnection(ctx context.Context) error {
	if err := a.work.Validate(); err != nil {
		return err
	}

	return a.ExplainEngine(ctx, a.work.checkConnection(ctx))
}

func (w *UnitOfWork) checkConnection(ctx context.Context) error {
	// The test for a pooler needs a connection of the pool itself. If ctx must not wait for one, a later statement runs
	// that test, as it does for any busy pool.
	if std, ok := w.beginner.(stdBeginner); ok && !w.needsOverflow(ctx) {
		if err := std.statements.rejectUnsafePooler(ctx); err != nil {
			return err
		}
	}

	if !isMySQL(w.dialect) {
		return nil
	}

	// The check uses a separate transaction, so that a failed query cannot abort one that ctx carries.
	return w.Do(Detach(ctx), w.checkMySQLConnection, ReadOnly(), Retry(startupCheckRetries))
}

// readText scans the single value of a query into text, in a separate transaction. Package engine uses it as an
// [engine.Reader], to recognize an unsupported server, such as CockroachDB or TiDB. It avoids StoreConn, whose own
// statements can fail on such a server, and ReadOnly, which TiDB rejects.
func (w *UnitOfWork) readText(ctx context.Context, query string, text *string) error {
	return w.Do(Detach(ctx), func(ctx context.Context) error {
		conn, err := w.Conn(ctx)
		if err != nil {
			return err
		}
		var noArgs []any
		return scanFirstRow(ctx, conn, query, noArgs, text)
	})
}
