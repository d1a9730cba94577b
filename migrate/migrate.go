package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"testing/fstest"
	"time"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// Up applies all pending migrations. If the dialect names a schema, that schema must already exist.
//
// In a database that has none of the library's tables, Up creates the current schema directly, and
// records every migration as applied. A dialect with custom Migrations always runs them.
//
// Up is safe to run repeatedly and from several processes concurrently. On PostgreSQL, a lock table
// serializes the processes. On MySQL and MariaDB, a session lock does, together with a lock table
// on a cluster with several writable nodes. On SQLite, a process that loses the race retries.
//
// Up also builds the missing indexes, like [BuildIndexes]. On large tables that can take long, so run
// it as a deployment step.
//
// Migration 11 is incompatible with earlier releases. Before it, Up waits up to 25 seconds for the
// heartbeats of stopped routers and forwarders to expire, and at least 6 seconds for the first
// heartbeat of one that has just started. If one of them is running, Up fails and names it, and that
// release keeps working. Producers, webhooks and handlers that use Chain have no heartbeat,
// so Up cannot detect them: stop them first. If another session keeps the tables locked,
// Up fails after three attempts of a few seconds, and names that session. After an interruption, call
// Up again.
//
// Up fails if a newer release has raised the schema version. It ignores that release's compatible migrations.
//
// If the tables have lost their version rows, as in a schema-only dump, Up restores those rows after
// checking which tables and indexes exist. It deletes nothing. On tables that another tool created,
// Up only restores the schema version, and fails if that version is not missing.
//
// On PostgreSQL, a dialect without a schema creates the tables in the first schema of search_path. If
// they hide the tables of a later schema, Up logs a warning to [log/slog]'s default logger. It fails
// instead if the first schema has the role's name, and the role can read the existing tables.
//
// On a read-only database, Up succeeds if nothing is pending, and otherwise fails immediately. So do
// [Down], [BackTo], [Throttle] and [BuildIndexes]. If nothing is pending, Up only needs to read the
// migration history.
//
// If Up fails on an unsupported engine, such as CockroachDB, the error names that engine.
func Up(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	return UpWithProgress(ctx, db, d, nil)
}

// UpWithProgress is like [Up], and calls progress with a description of each step that can take long,
// before that step begins. A step that waits is reported repeatedly. progress may be nil.
func UpWithProgress(ctx context.Context, db *sql.DB, d dialect.Dialect, progress func(step string)) error {
	p, err := newProvider(db, d)
	if err != nil {
		return err
	}
	if progress == nil {
		progress = ignoreProgress
	}

	c := &conversion{db: db, d: d, target: secondSchemaVersion, progress: progress}
	if mayHaveNewProcess(ctx, db, d) {
		c.minObservation = testhook.FirstHeartbeatWait
	}

	err = retryOnSQLite(ctx, d, func() error { return applyAll(ctx, db, d, p, c) })
	return wrapError("up", engine.Explain(ctx, d, engine.Pool(db), err))
}

func ignoreProgress(string) {}

// applyAll implements [Up].
func applyAll(ctx context.Context, db *sql.DB, d dialect.Dialect, p *goose.Provider, c *conversion) error {
	if err := rejectNewerSchema(ctx, db, d); err != nil {
		return err
	}
	if err := rejectUnconvertedTables(ctx, db, d); err != nil {
		return err
	}
	if err := rejectConvertedTables(ctx, db, d); err != nil {
		return err
	}

	// Even the migration lock is a write, which a standby or a service's role may not allow.
	if isUpToDate(ctx, db, d) {
		return nil
	}

	// On MySQL, prepareToMigrate also creates goose's history table, which must exist before goose reads it.
	err := prepareToMigrate(ctx, db, d)
	if errors.Is(err, errNoHistory) {
		return restoreVersionForOtherTool(ctx, db, d)
	}
	if err != nil {
		return err
	}

	// This check precedes the lock, which would create its table in the new schema.
	if err := checkHiddenTables(ctx, db, d); err != nil {
		return err
	}

	applied, err := appliedVersion(ctx, db, d)
	if err != nil {
		return err
	}

	if applied == 0 && hasCurrentSchema(d) {
		isComplete, err := createIfNew(ctx, db, d)
		if err != nil {
			return fmt.Errorf("create the tables: %w", err)
		}
		if isComplete {
			return nil
		}
	}

	if err := restoreVersionIfMigrated(ctx, db, d); err != nil {
		return err
	}

	// On MySQL, goose takes the migration lock itself; see [mysqlProvider].
	err = withPostgresLock(ctx, db, d, func() error {
		if _, err := p.UpTo(ctx, catalog.LastOfVersionOne); err != nil {
			return err
		}

		// goose has recorded the index migrations without running them.
		_ = buildIndexesOfSmallTables(ctx, db, d)
		return nil
	})
	if err != nil {
		return err
	}

	// The builds precede the conversion, so that the previous release can run during them. They and the wait for its
	// heartbeats can take long, so neither holds the migration lock.
	if hasIndexMigrations(d) {
		if err := buildIndexes(ctx, db, d, c.progress); err != nil {
			return fmt.Errorf("build indexes: %w", err)
		}
	}

	if err := c.awaitStop(ctx); err != nil {
		return err
	}

	return withPostgresLock(ctx, db, d, func() error {
		if err := c.run(ctx); err != nil {
			return err
		}

		return applyCompatible(ctx, db, d, p, c.progress)
	})
}

// retryOnSQLite runs fn, and on SQLite retries it after an error.
//
// SQLite allows one writer at a time, so holding a migration lock would block goose itself.
// Concurrent processes race instead. Each migration is one transaction, so the loser is
// rolled back, and its retry finds the migration applied.
func retryOnSQLite(ctx context.Context, d dialect.Dialect, fn func() error) error {
	const (
		maxRetries  = 10
		backoffStep = 10 * time.Millisecond
	)

	err := fn()
	if d.Name != dialect.SQLite.Name {
		return err
	}

	for retry := range maxRetries {
		if err == nil {
			return nil
		}

		// Another tool has created the tables, or they cannot be repaired. Neither is a lost race, so a retry would not help.
		if errors.Is(err, errNoHistory) || errors.Is(err, errIncompleteTables) || errors.Is(err, errIncompatibleTables) {
			return err
		}

		if isReadOnly(err) || errors.Is(err, errProcessesRunning) || errors.Is(err, errNewerSchema) || errors.Is(err, errSharedTable) {
			return err
		}

		select { // back off, because without a busy timeout SQLite fails immediately
		case <-ctx.Done():
			return err
		case <-time.After(time.Duration(retry) * backoffStep):
		}

		err = fn()
	}

	return err
}

// Down reverts all migrations, newest first. It drops the tables and all messages in them. It also
// drops the tables of [Throttle]. It ignores heartbeats, so stop the services first.
func Down(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	p, err := newProvider(db, d)
	if err != nil {
		return err
	}

	err = revertAll(ctx, db, d, p)
	if isReadOnly(err) && hasNoTables(ctx, db, d) {
		return nil
	}

	return wrapError("down", err)
}

// revertAll implements [Down].
func revertAll(ctx context.Context, db *sql.DB, d dialect.Dialect, p *goose.Provider) error {
	if err := prepareToMigrate(ctx, db, d); err != nil {
		return err
	}

	return withPostgresLock(ctx, db, d, func() error {
		if _, err := p.DownTo(ctx, conversionMigration); err != nil {
			return explainNewerRelease(err)
		}

		c := &conversion{db: db, d: d, target: firstSchemaVersion, progress: ignoreProgress}
		if err := c.run(ctx); err != nil {
			return err
		}

		const beforeFirstMigration = 0
		if _, err := p.DownTo(ctx, beforeFirstMigration); err != nil {
			return err
		}

		// The throttle tables are not a numbered migration, so goose has left them. On MySQL, goose has released the
		// migration lock by now, so take it again.
		return withMySQLLock(ctx, db, d, func(s querier) error { return dropThrottleTables(ctx, s, d) })
	})
}

// explainNewerRelease adds an explanation to goose's error about a migration that this release does not know.
func explainNewerRelease(err error) error {
	if errors.Is(err, goose.ErrVersionNotFound) {
		return fmt.Errorf("a newer release has migrated the tables, so nothing was reverted; use that release to revert its migrations (%w)", err)
	}
	return err
}

// FS returns the migration files in goose's format, with the configured table names substituted.
// Use it with another migration tool.
func FS(d dialect.Dialect) (fs.FS, error) {
	if err := d.Validate(); err != nil {
		return nil, err
	}

	files, err := fs.Glob(d.Migrations, "*.sql")
	if err != nil {
		return nil, err
	}

	// MapFS is the standard library's in-memory file system, and works outside tests too.
	tree := fstest.MapFS{}
	for _, name := range files {
		text, err := fs.ReadFile(d.Migrations, name)
		if err != nil {
			return nil, err
		}
		tree[name] = &fstest.MapFile{Data: []byte(d.Rewrite(string(text)))}
	}

	return tree, nil
}

// Print returns the SQL of all up migrations as one script, with the configured table names
// substituted.
//
// On MySQL and MariaDB, the SQL of migration 5 builds its indexes online, and fails if one of them
// already exists. Migration 11 uses session variables there, so run the script on one connection. On
// the other databases, run it in one transaction. Stop at the first error. The script does not check
// heartbeats.
func Print(d dialect.Dialect) (string, error) {
	tree, err := FS(d)
	if err != nil {
		return "", err
	}

	files, err := fs.Glob(tree, "*.sql")
	if err != nil {
		return "", err
	}

	var out strings.Builder
	for _, name := range files {
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return "", err
		}

		// A file has an Up section followed by a Down section. Keep the first, without goose's annotations.
		up, _, _ := strings.Cut(string(text), "-- +goose Down")
		up = gooseAnnotation.ReplaceAllString(up, "")
		fmt.Fprintf(&out, "-- %s\n%s\n\n", name, strings.TrimSpace(up))
	}

	return out.String(), nil
}

var gooseAnnotation = regexp.MustCompile(`(?m)^-- \+goose .*\n`)

var errNoDatabase = errors.New("migrate: the database is nil; pass an open *sql.DB")

// newProvider returns the goose provider that runs the dialect's migrations, with the configured table names.
func newProvider(db *sql.DB, d dialect.Dialect) (*goose.Provider, error) {
	if db == nil {
		return nil, errNoDatabase
	}

	tree, err := FS(d)
	if err != nil {
		return nil, err
	}

	// goose's global registry holds the application's own Go migrations, which must not run as a part of these.
	//
	// skipIndexMigrationOptions makes goose record the migrations that add indexes without running their SQL, because a
	// build on a large table would block running services.
	opts := append(skipIndexMigrationOptions(d), goose.WithDisableGlobalRegistry(true))

	if isBuiltInMySQL(d) {
		p, err := mysqlProvider(db, d, tree, opts)
		return p, wrapError("prepare", err)
	}

	if d.Name == dialect.SQLite.Name && !sqlitetemp.HasDirectory() {
		opts = append(opts, goose.WithSessionLocker(temporaryDataInMemory{}))
	}

	opts = append(opts, goose.WithTableName(gooseTable(d, "_history")))
	p, err := goose.NewProvider(goose.Dialect(d.Name), db, tree, opts...)
	return p, wrapError("prepare", err)
}

// withPostgresLock runs fn while holding the PostgreSQL migration lock. On other databases it only calls fn.
//
// The lock is a row in a table, because session-level advisory locks do not work behind a
// connection pooler. It is taken here rather than by goose's provider, which would request a second
// connection and block indefinitely in a pool of one.
func withPostgresLock(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func() error) (err error) {
	if d.Name != dialect.Postgres.Name {
		return fn()
	}

	// Try for about five minutes, because another process that started at the same time may be migrating.
	const (
		interval = 200 * time.Millisecond
		tries    = 1500
	)
	locker, err := lock.NewPostgresTableLocker(
		lock.WithTableName(gooseTable(d, "_lock")),
		lock.WithTableLockTimeout(interval, tries),
		// goose retries every error by default. A failover can make the database read-only during the wait.
		lock.WithTableRetryPolicy(func(err error) bool { return !isReadOnly(err) }),
	)
	if err != nil {
		return err
	}

	if err := locker.Lock(ctx, db); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locker.Unlock(context.WithoutCancel(ctx), db)) }()

	return fn()
}

// gooseTable returns the name of goose's history or lock table: [dialect.Names.Version] plus suffix,
// qualified with the schema if one is configured.
func gooseTable(d dialect.Dialect, suffix string) string {
	names := d.Names()
	if names.Schema != "" {
		return names.Schema + "." + names.Version + suffix
	}
	return names.Version + suffix
}

// wrapError adds the name of the failed step to err, and a remedy if one is known. It returns nil for nil.
func wrapError(step string, err error) error {
	if err == nil {
		return nil
	}
	if isReadOnly(err) {
		return fmt.Errorf("migrate: %s: %w; the tables need a change, so connect to the primary, or open the database for writing", step, err)
	}
	if dberror.IsPermissionDenied(err) && dberror.MySQLNumber(err) == 0 {
		return fmt.Errorf("migrate: %s: %w; migrate as the owner of the tables", step, err)
	}
	return fmt.Errorf("migrate: %s: %w", step, withMySQLRemedy(err))
}
