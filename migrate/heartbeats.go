package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Routers and forwarders renew a row of inbox_schema_routers every 10 seconds, and leave it to expire when they stop.
// A process of one schema version must not run on the tables of another, so a conversion waits for those rows.

const (
	// heartbeatExpiry is the age at which a heartbeat no longer shows a live process, in both schema versions.
	heartbeatExpiry       = 25 * time.Second
	heartbeatPollInterval = 500 * time.Millisecond
)

var errProcessesRunning = errors.New("the schema version cannot change while processes use the tables")

// heartbeat is a row of inbox_schema_routers that has not expired.
type heartbeat struct {
	id, name, host string
	seenAt         int64 // in microseconds since the Unix epoch
}

// heartbeatTimes maps the IDs of heartbeats to their times.
type heartbeatTimes map[string]int64

// awaitStop waits until no heartbeat is live, or another process has converted the tables. It fails as soon as a
// heartbeat is written, which proves that its process is running.
func (c *conversion) awaitStop(ctx context.Context) error {
	startedAt := time.Now()

	for {
		polledAt := time.Now()
		live, isConverted, err := c.pollHeartbeats(ctx)

		// A replica that is converting the tables has locked them, and the session's timeouts limit a read's wait.
		isBlocked := isPostgresTimeout(err) && ctx.Err() == nil && time.Since(startedAt) < maxLockWait

		switch {
		case isBlocked:
			c.progress("Waiting for another session that has locked the tables")
		case err != nil:
			return err
		case isConverted:
			return nil
		case len(live) == 0 && (c.minObservation == 0 || polledAt.Sub(c.firstPollAt) >= c.minObservation):
			return nil
		case len(live) == 0:
			c.progress(fmt.Sprintf("Watching for %s for the first heartbeat of a process that has just started", c.minObservation))
		case time.Since(c.firstPollAt) > heartbeatExpiry: // the database's clock has been set back since these were written
			return nil
		default:
			c.progress(fmt.Sprintf("Waiting up to %s for heartbeats to expire: %s", heartbeatExpiry, nameProcesses(live)))
		}

		if !timeutil.Sleep(ctx, heartbeatPollInterval) {
			return fmt.Errorf("wait for heartbeats to expire: %w", ctx.Err())
		}
	}
}

// pollHeartbeats returns the live heartbeats that keep the conversion from starting, unless the tables need none.
func (c *conversion) pollHeartbeats(ctx context.Context) (live []heartbeat, isConverted bool, err error) {
	state, err := c.readState(ctx, c.db)
	if err != nil {
		return nil, false, err
	}
	if state.schemaVersion == c.target {
		return nil, true, nil
	}

	err = readLatest(ctx, c.db, c.d, func(q querier) (err error) {
		live, err = c.requireNoNewHeartbeat(ctx, q)
		return err
	})
	if err != nil {
		// The heartbeat may be that of a replica which has converted the tables since the state was read.
		state, readErr := c.readState(ctx, c.db)
		if readErr == nil && state.schemaVersion == c.target {
			return nil, true, nil
		}
	}

	return live, false, err
}

// mayHaveNewProcess reports whether a process of schema version 1 can be running that has yet to write its first
// heartbeat. Call it before any migration, after which a first installation looks the same.
func mayHaveNewProcess(ctx context.Context, db *sql.DB, d dialect.Dialect) bool {
	if visibleSchemaVersion(ctx, db, d).V != firstSchemaVersion {
		return false
	}

	_, hasHeartbeats, err := catalog.LocateTable(ctx, db, d, d.Names().Version+"_routers")
	return hasHeartbeats || err != nil
}

// requireStillStopped checks the heartbeats for the last time, inside the migration.
func (c *conversion) requireStillStopped(ctx context.Context, q querier) error {
	if c.d.Name != dialect.Postgres.Name {
		_, err := c.requireNoNewHeartbeat(ctx, q)
		return err
	}

	// A forced policy could hide heartbeats from the owner.
	for _, statement := range []string{`SAVEPOINT heartbeats`, `ALTER TABLE inbox_schema_routers NO FORCE ROW LEVEL SECURITY`} {
		if _, err := q.ExecContext(ctx, c.d.Rewrite(statement)); err != nil {
			return err
		}
	}

	if _, err := c.requireNoNewHeartbeat(ctx, q); err != nil {
		return err
	}

	_, err := q.ExecContext(ctx, `ROLLBACK TO SAVEPOINT heartbeats`)
	return err
}

// requireNoNewHeartbeat returns the live heartbeats. Its first call remembers them. A later call fails if one of them
// has been written since.
func (c *conversion) requireNoNewHeartbeat(ctx context.Context, q querier) ([]heartbeat, error) {
	live, err := readLiveHeartbeats(ctx, q, c.d)
	if err != nil {
		return nil, fmt.Errorf("read the heartbeats: %w", err)
	}

	if c.stopped == nil {
		c.firstPollAt = time.Now()
		c.stopped = heartbeatTimes{}
		for _, h := range live {
			c.stopped[h.id] = h.seenAt
		}
	}

	// The error names every live heartbeat, because the other processes may just not have written theirs yet.
	isNew := func(h heartbeat) bool { return h.seenAt != c.stopped[h.id] }
	if slices.ContainsFunc(live, isNew) {
		return nil, fmt.Errorf("%w, and these have a live heartbeat: %s; stop them, and migrate again; "+
			"producers, webhooks and handlers that use Chain have no heartbeat, and must be stopped too",
			errProcessesRunning, nameProcesses(live))
	}

	return live, nil
}

// readLiveHeartbeats returns the heartbeats that have not expired by the database's clock. It reads only the columns
// that both schema versions have.
func readLiveHeartbeats(ctx context.Context, q querier, d dialect.Dialect) (live []heartbeat, err error) {
	seenAt := `seen_at`
	var now string
	switch d.Name {
	case dialect.SQLite.Name:
		now = `unixepoch('subsec') * 1000000`
	case dialect.MySQL.Name:
		now = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`
	default:
		seenAt = `(extract(epoch FROM seen_at) * 1000000)::bigint`
		now = `extract(epoch FROM statement_timestamp()) * 1000000`
	}

	query := fmt.Sprintf(`SELECT id, name, host, %[1]s FROM inbox_schema_routers WHERE %[1]s > %[2]s - %[3]d`,
		seenAt, now, heartbeatExpiry.Microseconds())
	found, err := q.QueryContext(ctx, d.Rewrite(query)) //nolint:rowserrcheck // sqlrows.Each checks Err
	if err != nil {
		return nil, err
	}

	err = sqlrows.Each(found, func(scan func(...any) error) error {
		var h heartbeat
		err := scan(&h.id, &h.name, &h.host, &h.seenAt)
		live = append(live, h)
		return err
	})
	return live, err
}

// nameProcesses lists the processes that have written the heartbeats. One process can have several.
func nameProcesses(heartbeats []heartbeat) string {
	const maxNames = 20

	var names []string
	for _, h := range heartbeats {
		if h.name == "" {
			names = append(names, fmt.Sprintf("an unnamed process on host %q", h.host))
			continue
		}
		names = append(names, fmt.Sprintf("%q on host %q", h.name, h.host))
	}

	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > maxNames {
		names = append(names[:maxNames], fmt.Sprintf("and %d more", len(names)-maxNames))
	}

	return strings.Join(names, ", ")
}
