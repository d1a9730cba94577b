package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Indexes are built outside goose, because a plain build on a large table blocks writes. buildMissingIndexes builds
// them while services run. Such a build waits for unrelated transactions, such as a backup, so [Up] first builds the
// indexes of small and idle tables directly (buildIndexesOfSmallTables). Both ask the system catalog what is missing,
// so they can resume after an interruption, and tolerate another process that builds the same indexes.

// indexMigrationFiles are the migrations that only add indexes, by version. goose records them as applied without
// running them, so only the system catalog shows whether an index exists.
var indexMigrationFiles = map[int64]string{
	ageIndexVersion:  "00002_handled_messages_by_age.sql",
	costIndexVersion: "00005_cost_indexes.sql",
}

const (
	ageIndexVersion  = 2 // PostgreSQL only
	costIndexVersion = 5

	smallTableBytes = 8 << 20 // bytes, on PostgreSQL; about 80,000 rows, which take about 50 ms to index
	smallTableRows  = 10_000  // the limit on MySQL and SQLite, which do not know a table's current size
)

// MissingIndexes returns the statements that [BuildIndexes] would run, for use with another tool.
// Run each statement separately, outside a transaction. Indexes that another session is currently
// building are omitted.
func MissingIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect) (statements []string, err error) {
	if db == nil {
		return nil, errNoDatabase
	}
	if migratedByNewerRelease(ctx, db, d) {
		return nil, nil
	}

	missing, err := pendingIndexSteps(ctx, db, d)
	for _, m := range missing {
		if !m.builtByOtherSession {
			statements = append(statements, m.statement)
		}
	}

	return statements, wrapError("check indexes", engine.Explain(ctx, d, engine.Pool(db), err))
}

// BuildIndexes builds the missing indexes, and applies no migration. [Up] builds them too, so call
// BuildIndexes only to prepare an upgrade, or for tables that another tool manages. It is safe to run
// at any time.
//
// It waits for open transactions and for other index builds on the table. On PostgreSQL, it does
// not block reads or writes. On MySQL and MariaDB, it blocks them for up to a second when a build
// starts and ends. On SQLite and Galera, each build blocks writes until it is complete.
//
// On MySQL and MariaDB, a build is retried with backoff if a transaction stays open for longer. On
// SQLite, blocked writes fail after their busy timeout, so stop the service for a large build. On
// Galera, you can instead run [MissingIndexes] on one node at a time with wsrep_OSU_method = RSU.
//
// The builds ignore the session's lock, statement and transaction timeouts, so use ctx to limit them.
// The pool's connections keep their settings. Behind a PostgreSQL pooler, or with a driver other than
// pgx and lib/pq, the timeouts stay in effect. A build that times out is then retried up to three
// times, each time after the open transactions have ended.
//
// On PostgreSQL, a failed or canceled build leaves an invalid index, which BuildIndexes takes up to
// 3 seconds to drop. If a long transaction uses the table, the index stays until the next call.
//
// Run BuildIndexes again after an interruption, or after you add a PostgreSQL partition. The commands
// "migrate status" and "check" print the missing indexes.
func BuildIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if db == nil {
		return errNoDatabase
	}

	err := buildIndexes(ctx, db, d, ignoreProgress)
	return wrapError("build indexes", engine.Explain(ctx, d, engine.Pool(db), err))
}

// buildIndexes implements [BuildIndexes].
func buildIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect, progress func(string)) error {
	if migratedByNewerRelease(ctx, db, d) {
		return nil
	}

	table, err := buildMissingIndexes(ctx, db, d, progress)

	// On PostgreSQL, a failed build leaves an invalid index, which slows down writes.
	failedAfterBuildStarted := err != nil && table != ""
	if failedAfterBuildStarted && d.Name == dialect.Postgres.Name {
		invalidIndexRemains := dropInvalidIndexes(ctx, db, d, table)
		if invalidIndexRemains {
			err = fmt.Errorf("%w; an invalid index on %s could not be dropped, so build the indexes again to replace it", err, table)
		}
	}

	return err
}

// buildMissingIndexes builds the missing indexes. Each round asks the catalog what is missing, and runs one statement.
// table is the table of the last statement that it ran, so that the caller can clean up after a failure.
//
// roundsWithoutProgress counts the rounds whose statement has conflicted with another build or has returned no error.
// timeouts counts those that the session's timeout has ended. Both start again whenever the number of missing
// statements reaches a new low, because that shows progress. Rounds that wait for another session's lock do not count,
// so only ctx limits that wait.
func buildMissingIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect, progress func(string)) (table string, lastErr error) {
	const (
		maxRoundsWithoutProgress = 10
		maxTimeouts              = 3
		maxBackoff               = 30 * time.Second
	)

	fewestMissing := math.MaxInt
	lockDelays := timeutil.Backoff(time.Second, maxBackoff)
	roundsWithoutProgress := 0
	timeouts := 0

	for roundsWithoutProgress < maxRoundsWithoutProgress {
		missing, err := pendingIndexSteps(ctx, db, d)
		if err != nil {
			return table, err
		}
		if len(missing) == 0 {
			return table, nil
		}

		if len(missing) < fewestMissing {
			fewestMissing = len(missing)
			roundsWithoutProgress = 0
			lockDelays.Reset()
			timeouts = 0
		}

		delay := time.Second

		// Another session may be building an index, and a second build could deadlock with it. Wait and check
		// again.
		lockedByOther := slices.ContainsFunc(missing, func(m indexStep) bool { return m.tableLocked })
		if lockedByOther {
			progress("Waiting for another session that builds an index or changes the table")
		} else {
			// Run one statement and check again. Another session may have started the next one, and
			// CREATE INDEX IF NOT EXISTS builds nothing if an interrupted build left an invalid index.
			next := missing[0]
			table = next.table
			progress("Building indexes: " + next.statement)
			lastErr = alterIndex(ctx, db, d, next.statement, pendingBuildStatements)
			if lastErr == nil {
				// A statement can succeed without building its index, so only the next round's catalog query proves
				// progress. This error is returned if too many rounds show none.
				lastErr = errors.New("an index is still missing; this statement had no effect: " + next.statement)
				roundsWithoutProgress++
				continue
			}

			switch {
			case dberror.MySQLNumber(lastErr) == mysqlLockWaitTimeout:
				// Writers queue behind every attempt, so back off while a long transaction is open.
				delay = lockDelays.NextBackOff()

			case d.Classify(lastErr) == dialect.Retryable || isConcurrentIndexChange(lastErr):
				roundsWithoutProgress++ // two builds that start together can deadlock, and the server aborts one

			case errors.As(lastErr, new(timeoutError)) && timeouts < maxTimeouts:
				// The session's timeout could not be disabled. Wait outside the statement for the open
				// transactions, which the next build would otherwise wait for.
				timeouts++
				awaitTransactions(ctx, db, table)
				continue

			case d.Name == dialect.MySQL.Name && ctx.Err() == nil && dialect.Connection(lastErr):
				// The connection is lost, perhaps to the driver's read timeout, after which the server continues the
				// build. If that build completes the index, go on to the next one.
				if awaitLostBuild(ctx, db, d, next) {
					continue
				}
				if err := ctx.Err(); err != nil {
					return table, err
				}
				return table, fmt.Errorf("%w; if the connection string sets readTimeout, remove it", lastErr)

			default:
				return table, lastErr
			}
		}

		select {
		case <-ctx.Done():
			return table, ctx.Err()
		case <-time.After(delay):
		}
	}

	return table, lastErr
}

// isConcurrentIndexChange reports whether err means that another session changed the same index's catalog entry
// concurrently. PostgreSQL reports this as an internal error (XX000), and MySQL as a duplicate index name.
func isConcurrentIndexChange(err error) bool {
	code := introspect.CodeOf(err)
	onPostgres := code.SQLState == "XX000" && strings.Contains(err.Error(), "concurrently")

	return code.MySQL == mysqlDuplicateIndex || onPostgres
}

// buildIndexesOfSmallTables builds the missing indexes of the tables that are small and idle. Writes that arrive during
// a build may wait for it. A failure on one table does not stop the others. Its callers ignore the error, because
// buildMissingIndexes builds whatever is still missing.
func buildIndexesOfSmallTables(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	if !hasIndexMigrations(d) || migratedByNewerRelease(ctx, db, d) {
		return nil
	}

	var missing []indexStep
	err := withLockTimeout(ctx, db, d, func(s querier) (err error) {
		missing, err = pendingIndexSteps(ctx, s, d)
		return err
	})

	// On PostgreSQL, withLockTimeout runs each build in a transaction, where CONCURRENTLY is not allowed.
	byTable := map[string][]string{}
	for _, m := range missing {
		byTable[m.table] = append(byTable[m.table], strings.Replace(m.statement, " CONCURRENTLY", "", 1))
	}

	// Each table and partition has a separate transaction. Otherwise writes to one would be blocked
	// while the build waits for another.
	for table, statements := range byTable {
		// If an interrupted build has left an invalid index, the table's first statement drops it.
		if !strings.HasPrefix(statements[0], "CREATE") {
			continue // leave an interrupted build to buildMissingIndexes
		}

		buildErr := withLockTimeout(ctx, db, d, func(s querier) error {
			return buildIfSmall(ctx, db, s, d, table, statements)
		})
		err = errors.Join(err, buildErr)
	}

	return err
}

// buildIfSmall runs statements in the session s, unless table is too large. On PostgreSQL, the size of
// a partition is that of its whole partitioned table.
func buildIfSmall(ctx context.Context, db *sql.DB, s querier, d dialect.Dialect, table string, statements []string) error {
	// The LIMIT keeps the count cheap on a large table. PostgreSQL can report the size instead.
	query := fmt.Sprintf(`SELECT count(*) <= %d FROM (SELECT 1 FROM %s LIMIT %d) AS t`, smallTableRows, table, smallTableRows+1)
	var args []any
	if treatedAsPostgres(d) {
		query = `SELECT coalesce(sum(pg_table_size(relid)), pg_table_size($1::text::regclass)) <= $2::bigint
			FROM pg_partition_tree(pg_partition_root($1::text::regclass))`
		args = []any{table, smallTableBytes}

		// A table that is being written to must be left to buildMissingIndexes. NOWAIT makes the lock fail immediately then.
		statements = append([]string{`LOCK TABLE ` + table + ` IN SHARE MODE NOWAIT`}, statements...)
	}

	var small bool
	if err := s.QueryRowContext(ctx, query, args...).Scan(&small); err != nil {
		return err
	}
	if !small {
		return nil
	}

	for _, statement := range statements {
		err := execOnOneNode(ctx, db, s, d, statement, pendingBuildStatements)

		// A concurrent change means that another process is building the same index, which is not a failure.
		if err != nil && !isConcurrentIndexChange(err) {
			return err
		}
	}

	return nil
}

// dropIndexes drops the indexes of the migrations after version, for [BackTo]. Services can keep running.
func dropIndexes(ctx context.Context, db *sql.DB, d dialect.Dialect, version int64) error {
	pending := func(ctx context.Context, s querier, d dialect.Dialect) ([]string, error) {
		return pendingDropStatements(ctx, s, d, version)
	}

	// An error does not stop the remaining statements.
	statements, err := pending(ctx, db, d)
	for _, s := range statements {
		err = errors.Join(err, alterIndex(ctx, db, d, s, pending))
	}
	return err
}

// alterIndex runs a statement that builds or drops an index while services are running.
//
// On a multi-primary MySQL cluster, [execOnOneNode] calls pending to list the statements that have yet to run, and
// skips one that another node has run. On MySQL, writers queue behind a statement that waits for its table lock, so
// that wait is limited.
func alterIndex(ctx context.Context, db *sql.DB, d dialect.Dialect, statement string, pending pendingStatementsFunc) error {
	run := func(s querier) error { return execOnOneNode(ctx, db, s, d, statement, pending) }
	switch {
	case d.Name == dialect.Postgres.Name:
		return execWithoutTimeouts(ctx, db, statement) // writers do not queue behind a concurrent build
	case treatedAsPostgres(d): // a compatible server may lack pg_settings, where execWithoutTimeouts reads the timeouts
		return run(db)
	}
	return withLockTimeout(ctx, db, d, run) // MySQL or SQLite
}

// hasIndexMigrations is false for a custom dialect that has none of the [indexMigrationFiles].
func hasIndexMigrations(d dialect.Dialect) bool { return len(skipIndexMigrationOptions(d)) > 0 }

// skipIndexMigrationOptions returns options that make goose record the dialect's [indexMigrationFiles] without running
// their SQL. [Up] and [BackTo] build and drop those indexes themselves.
func skipIndexMigrationOptions(d dialect.Dialect) (opts []goose.ProviderOption) {
	for version, file := range indexMigrationFiles {
		if _, err := fs.Stat(d.Migrations, file); err != nil {
			continue // the dialect has no such migration
		}

		doNothing := goose.NewGoMigration(version, nil, nil) // has neither an up nor a down function
		opts = append(opts, goose.WithExcludeNames([]string{file}), goose.WithGoMigrations(doNothing))
	}
	return opts
}
