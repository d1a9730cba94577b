package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"time"

	"github.com/pressly/goose/v3/database"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// Migration 11 converts the tables from schema version 1 to 2. This file runs its statements instead of goose, in order
// to check the heartbeats between them, to report progress, and to restore the session after a failure.

const (
	conversionFile      = "00011_schema_version_two.sql"
	conversionMigration = catalog.LastOfVersionOne + 1

	// interruptedVersion is the schema version while MySQL's tables are partly converted. No release starts on it.
	interruptedVersion  = 0
	firstSchemaVersion  = 1
	secondSchemaVersion = 2
)

// conversion is one run of migration 11, in either direction.
type conversion struct {
	db       *sql.DB
	d        dialect.Dialect
	target   int // the schema version to reach
	progress func(step string)

	// minObservation is how long awaitStop watches for heartbeats, even if none is live.
	minObservation time.Duration

	// stopped has the heartbeats that were live at firstPollAt. It is nil without awaitStop, and heartbeats are then ignored.
	stopped     heartbeatTimes
	firstPollAt time.Time
}

// conversionState is what the database says about migration 11. The schema version describes the tables. The history
// can disagree with it on MySQL, where the two are committed separately.
type conversionState struct {
	latestMigration int64
	schemaVersion   int
}

// reverts reports whether c runs the migration's Down section.
func (c *conversion) reverts() bool { return c.target == firstSchemaVersion }

// history returns goose's history table.
func (c *conversion) history() (database.Store, error) {
	store, err := database.NewStore(database.Dialect(c.d.Name), gooseTable(c.d, "_history"))
	if extended, ok := store.(database.StoreExtender); ok && isBuiltInMySQL(c.d) {
		return mysqlHistory{StoreExtender: extended}, nil
	}
	return store, err
}

// readState reads the current state. Before migration 10, it reports the target's schema version, because there is
// nothing to convert.
func (c *conversion) readState(ctx context.Context, s session) (conversionState, error) {
	state := conversionState{schemaVersion: c.target}

	err := readLatest(ctx, s, c.d, func(q querier) error {
		query := `SELECT coalesce(max(version_id), 0) FROM ` + gooseTable(c.d, "_history")
		if err := q.QueryRowContext(ctx, query).Scan(&state.latestMigration); err != nil {
			return err
		}
		if state.latestMigration < catalog.LastOfVersionOne {
			return nil
		}

		version, err := readSchemaVersion(ctx, q, c.d)
		if version.Valid {
			state.schemaVersion = min(version.V, secondSchemaVersion)
			return nil
		}

		// A role that cannot see the version can still find that the history has nothing to do.
		if c.isRecorded(state) {
			return nil
		}
		return errors.Join(errors.New("the schema version cannot be read; migrate as the owner of the tables"), err)
	})
	return state, err
}

// isRecorded reports whether the history needs no change.
func (c *conversion) isRecorded(state conversionState) bool {
	if c.reverts() {
		return state.latestMigration < conversionMigration
	}
	return state.latestMigration != catalog.LastOfVersionOne
}

// run converts the tables, unless another process has done so. On PostgreSQL, the caller holds the migration lock.
func (c *conversion) run(ctx context.Context) error {
	return withMigrationConn(ctx, c.db, c.d, func(conn *sql.Conn) error {
		attempt := func() error { return c.attempt(ctx, conn) }
		blockers := func() string { return describeBlockers(ctx, conn, c.d) }
		return retryIfLocked(ctx, c.d, c.progress, attempt, blockers)
	})
}

// attempt runs the migration's section if the tables need it, and updates the history.
func (c *conversion) attempt(ctx context.Context, conn *sql.Conn) error {
	state, err := c.readState(ctx, conn)
	if err != nil {
		return err
	}

	var statements []string
	if state.schemaVersion != c.target {
		statements, err = c.statements()
		if err != nil {
			return err
		}
	}

	if len(statements) == 0 && c.isRecorded(state) {
		return nil
	}

	if c.d.Name == dialect.MySQL.Name {
		return c.applyStepwise(ctx, conn, state, statements)
	}

	err = c.applyInTransaction(ctx, conn, state, statements)
	if err == nil {
		return nil
	}

	if c.d.Name == dialect.SQLite.Name {
		_ = restoreSession(ctx, conn, `PRAGMA writable_schema = RESET`) // a rollback does not undo the pragma
		err = explainDefensiveMode(err)
	}

	// Another process may have won the race. SQLite has no migration lock, and PostgreSQL's expires if the pool has no
	// second connection to renew it.
	state, readErr := c.readState(ctx, conn)
	if readErr == nil && state.schemaVersion == c.target && c.isRecorded(state) {
		return nil
	}

	return err
}

// applyInTransaction commits the statements together with the history.
func (c *conversion) applyInTransaction(ctx context.Context, conn *sql.Conn, state conversionState, statements []string) error {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	// The section disables this timeout too, but that does not reach its first statement, which waits for the locks.
	if c.d.Name == dialect.Postgres.Name {
		if _, err := tx.ExecContext(ctx, `SET LOCAL statement_timeout = 0`); err != nil {
			return err
		}
	}

	if err := c.execute(ctx, tx, statements); err != nil {
		return err
	}

	if !c.isRecorded(state) {
		if err := c.record(ctx, tx); err != nil {
			return err
		}
	}

	return tx.Commit()
}

// applyStepwise runs the statements on MySQL, where each commits separately, and then updates the history.
func (c *conversion) applyStepwise(ctx context.Context, conn *sql.Conn, state conversionState, statements []string) error {
	err := c.execute(ctx, conn, statements)
	if err == nil {
		err = c.requireTarget(ctx, conn)
	}
	if err == nil {
		return c.applyInTransaction(ctx, conn, state, nil)
	}

	// The section has not reached the statement that restores the session's settings.
	_ = restoreSession(ctx, conn, `ROLLBACK`, `SET SESSION sql_safe_updates = @watermill_safe_updates,
		SESSION lock_wait_timeout = @watermill_lock_wait /*M! , SESSION max_statement_time = @watermill_time */`)

	// The release that ran before must be able to continue on unchanged tables. After a lost connection, a statement
	// may still be running.
	hasEnded := errors.Is(err, errProcessesRunning) || dberror.MySQLNumber(err) != 0
	if hasEnded && state.schemaVersion != interruptedVersion && c.isUnchanged(ctx, conn) {
		restore := fmt.Sprintf(`UPDATE inbox_schema SET version = %d WHERE version = 0`, state.schemaVersion)
		_ = execAndCommit(ctx, conn, c.d.Rewrite(restore))
	}

	const unknownColumn = 1054 // ER_BAD_FIELD_ERROR
	if dberror.MySQLNumber(err) == unknownColumn {
		err = fmt.Errorf("%w; if a trigger names that column, drop it, and recreate it afterward", err)
	}

	after, readErr := c.readState(ctx, conn)
	if readErr == nil && after.schemaVersion != interruptedVersion {
		return err
	}

	return fmt.Errorf("%w; the tables may be partly converted, and no release starts on them until migrate up or migrate down --to %d succeeds",
		err, catalog.LastOfVersionOne)
}

// requireTarget fails if MySQL's section has left the schema version at 0, as it does if a fact has not been copied.
func (c *conversion) requireTarget(ctx context.Context, conn *sql.Conn) error {
	state, err := c.readState(ctx, conn)
	if err != nil {
		return err
	}
	if state.schemaVersion != c.target {
		return errors.New("the converted rows differ from their source; stop every process, and drop the tables' triggers")
	}
	return nil
}

// isUnchanged reports whether MySQL's section has stopped before its first change of a table.
func (c *conversion) isUnchanged(ctx context.Context, conn *sql.Conn) bool {
	if c.reverts() {
		_, exists, err := catalog.LocateTable(ctx, conn, c.d, c.d.Names().Stored+"_marks")
		return err == nil && !exists
	}

	unchanged, _ := catalog.HasColumn(ctx, conn, c.d, c.d.Names().Outbox, "receipt")
	return unchanged
}

// changePattern matches the start of a statement that can take long, also inside one of MySQL's strings.
var changePattern = regexp.MustCompile(`(?m)^\s*((?:ALTER TABLE|CREATE INDEX(?: IF NOT EXISTS)?|INSERT (?:IGNORE )?INTO|UPDATE) \S+)`)

// execute runs the statements of a section.
func (c *conversion) execute(ctx context.Context, q querier, statements []string) error {
	var prepared string // the text from which MySQL has prepared its next statement

	for i, statement := range statements {
		text := statement
		switch {
		case strings.HasPrefix(statement, "SET @watermill_step"):
			prepared = statement
			text = ""
		case strings.HasPrefix(statement, "EXECUTE"):
			text = prepared
		}

		if change := changePattern.FindStringSubmatch(text); change != nil {
			c.progress(fmt.Sprintf("Migration %d, statement %d of %d: %s", conversionMigration, i+1, len(statements), change[1]))
		}

		steps := []string{statement}
		if c.d.Name == dialect.SQLite.Name && !c.reverts() {
			steps = ignoringBrokenViews(statement)
		}

		if err := execAll(ctx, q, steps); err != nil {
			return fmt.Errorf("migration %d, statement %d of %d: %w", conversionMigration, i+1, len(statements), err)
		}

		if i+1 == c.preambleLength() && c.stopped != nil {
			if err := c.requireStillStopped(ctx, q); err != nil {
				return err
			}
		}
	}

	return nil
}

// preambleLength returns the number of statements after which no process can start, and no table is converted yet.
func (c *conversion) preambleLength() int {
	switch c.d.Name {
	case dialect.MySQL.Name:
		return 4 // schema version 0 is committed
	case dialect.SQLite.Name:
		return 2 // the first write has taken the database's lock
	default:
		return 1 // the tables are locked
	}
}

// record adds the migration to the history, or removes it.
func (c *conversion) record(ctx context.Context, tx *sql.Tx) error {
	history, err := c.history()
	if err != nil {
		return err
	}

	if c.reverts() {
		return history.Delete(ctx, tx, conversionMigration)
	}

	// The history has no unique key, and on SQLite another process may have recorded the migration.
	if err := history.Delete(ctx, tx, conversionMigration); err != nil {
		return err
	}
	return history.Insert(ctx, tx, database.InsertRequest{Version: conversionMigration})
}

// statements returns the statements of the section to run, with the configured table names.
func (c *conversion) statements() ([]string, error) {
	text, err := fs.ReadFile(c.d.Migrations, conversionFile)
	if err != nil {
		return nil, err
	}

	section, down, _ := strings.Cut(c.d.Rewrite(string(text)), "-- +goose Down")
	if c.reverts() {
		section = down
	}

	return splitStatements(section), nil
}

// splitStatements splits a script as goose does: at a semicolon that ends a line, except between the annotations
// StatementBegin and StatementEnd. It omits the lines that are comments.
func splitStatements(script string) (statements []string) {
	var statement strings.Builder
	inBlock := false
	for line := range strings.Lines(script) {
		trimmed := strings.TrimSpace(line)

		switch {
		case trimmed == "-- +goose StatementBegin":
			inBlock = true
		case trimmed == "-- +goose StatementEnd":
			inBlock = false
		case !strings.HasPrefix(trimmed, "--"):
			statement.WriteString(line)
		}

		sql := strings.TrimSpace(statement.String())
		if !inBlock && strings.HasSuffix(sql, ";") {
			statements = append(statements, sql)
			statement.Reset()
		}
	}

	return statements
}

// readSchemaVersion returns the version in inbox_schema, which is invalid if no row is visible.
func readSchemaVersion(ctx context.Context, q querier, d dialect.Dialect) (version sql.Null[int], err error) {
	err = q.QueryRowContext(ctx, d.Rewrite(`SELECT max(version) FROM inbox_schema`)).Scan(&version)
	return version, err
}
