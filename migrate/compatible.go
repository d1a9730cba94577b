package migrate

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// These are the compatible migrations that add columns.
const (
	digestsFile     = "00012_digests_and_consumers.sql"
	successesFile   = "00013_unrecorded_successes.sql"
	hookRecordsFile = "00014_stored_successes.sql"
	detailsFile     = "00015_consumer_details.sql"
)

// applyCompatible applies the migrations that follow the conversion. Services can be running, so an ALTER TABLE waits
// only briefly for its lock, and a migration that has failed to get one is repeated.
func applyCompatible(ctx context.Context, db *sql.DB, d dialect.Dialect, p *goose.Provider, progress func(string)) error {
	apply := func() error {
		_, err := p.Up(ctx)
		return err
	}

	blockers := func() string {
		conn, err := db.Conn(ctx)
		if err != nil {
			return "another session uses the tables"
		}
		defer func() { _ = conn.Close() }()

		return describeBlockers(ctx, conn, d)
	}

	return retryIfLocked(ctx, d, progress, apply, blockers)
}

// retryIfLocked repeats an attempt that has failed to get a lock. The delay lets the statements run that have queued
// behind the attempt. SQLite's callers retry every error; see [retryOnSQLite].
func retryIfLocked(ctx context.Context, d dialect.Dialect, progress func(string), attempt func() error, describe func() string) error {
	const (
		maxAttempts = 3
		retryDelay  = time.Second
	)

	for n := 1; ; n++ {
		err := attempt()

		class := d.Classify(err)
		if class != dialect.LockTimeout && class != dialect.Retryable {
			return err
		}

		blockers := describe()
		if n == maxAttempts || d.Name == dialect.SQLite.Name {
			return fmt.Errorf("%w; %s; end the transaction, and migrate again", err, blockers)
		}

		progress("Retrying, because " + blockers)
		if !timeutil.Sleep(ctx, retryDelay) {
			return ctx.Err()
		}
	}
}
