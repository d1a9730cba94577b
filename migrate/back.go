package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// BackTo reverts all migrations with a number greater than version, newest first. It deletes no
// messages. Stop the processes of this release first: they need its migrations, and may apply them
// again at startup.
//
// A version of 10 or less returns to schema version 1. BackTo then waits for heartbeats and locks as
// [Up] does. It recreates seven tables, on which you must grant the services' privileges again. By
// default, the releases of that schema purge dead messages and deduplication records that this release
// retains, so set their Retention before you start them. See docs/upgrading.md.
//
// version must be at least 1. Migration 1 creates the tables, and only [Down] reverts it.
func BackTo(ctx context.Context, db *sql.DB, d dialect.Dialect, version int64) error {
	return BackToWithProgress(ctx, db, d, version, nil)
}

// BackToWithProgress is like [BackTo], and reports its steps like [UpWithProgress].
func BackToWithProgress(ctx context.Context, db *sql.DB, d dialect.Dialect, version int64, progress func(step string)) error {
	if progress == nil {
		progress = ignoreProgress
	}

	if version < 1 {
		return fmt.Errorf("migrate: back to %d: the version must be at least 1; use Down to drop the tables and all their messages", version)
	}

	p, err := newProvider(db, d)
	if err != nil {
		return err
	}

	// prepareToMigrate also creates goose's history table on MySQL, so it must precede GetDBVersion.
	err = prepareToMigrate(ctx, db, d)
	if isReadOnly(err) && isMigratedBetween(ctx, db, d, 0, version) {
		return nil
	}
	if err != nil {
		return wrapError("back", err)
	}

	current, err := p.GetDBVersion(ctx)
	if err != nil {
		return wrapError("back", err)
	}

	// On MySQL, the history does not list migration 11 after it was interrupted, although it has changed the tables.
	mayBeInterrupted := current == catalog.LastOfVersionOne && version == catalog.LastOfVersionOne
	if current <= version && !mayBeInterrupted {
		return nil
	}

	// goose would reject an unknown migration too, but only after the steps below.
	if current > catalog.LatestMigration(d) {
		return wrapError("back", explainNewerRelease(goose.ErrVersionNotFound))
	}

	if version < conversionMigration {
		if err := revertConversion(ctx, db, d, p, progress); err != nil {
			return wrapError("back", err)
		}
	}

	// goose records the migrations that only add indexes (see indexMigrationFiles), but runs none of their SQL, so
	// DownTo would not drop those indexes. costIndexVersion is the newest such migration.
	if version < costIndexVersion {
		if err := dropIndexes(ctx, db, d, version); err != nil {
			return wrapError("back", err)
		}
	}

	err = withPostgresLock(ctx, db, d, func() error {
		_, err := p.DownTo(ctx, version)
		return explainNewerRelease(err)
	})
	return wrapError("back", err)
}

// revertConversion reverts migration 11 and the later ones, once the processes have stopped.
func revertConversion(ctx context.Context, db *sql.DB, d dialect.Dialect, p *goose.Provider, progress func(string)) error {
	if err := restoreVersionIfMigrated(ctx, db, d); err != nil {
		return err
	}

	c := &conversion{db: db, d: d, target: firstSchemaVersion, progress: progress}
	if err := c.awaitStop(ctx); err != nil {
		return err
	}

	return withPostgresLock(ctx, db, d, func() error {
		if _, err := p.DownTo(ctx, conversionMigration); err != nil {
			return explainNewerRelease(err)
		}

		err := c.run(ctx)
		if err == nil {
			return nil
		}

		// If the conversion is still in place, this release must be able to restart, and it needs the later migrations.
		if state, readErr := c.readState(ctx, db); readErr == nil && state.schemaVersion == secondSchemaVersion {
			_, reapplyErr := p.Up(ctx)
			return errors.Join(err, reapplyErr)
		}
		return err
	})
}
