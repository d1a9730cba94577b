package activity

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// A heartbeat is the row that a process renews to show that it is alive. Its report holds further facts about the
// process, in the table inbox_schema_reports (migration 8). A database can have the heartbeats without that table, so
// heartbeats are read and written without reports while it is unavailable.

const (
	reportsFile = "reports.sql"

	// reportsRecheck is how long a missing table of reports is remembered, because checking takes statements.
	reportsRecheck = time.Minute
)

// A Report accompanies a heartbeat. It is written only when it changes, so it adds no statement to
// an idle router.
type Report struct {
	Forwards   bool     // the process runs an outbox forwarder
	Standalone bool     // the heartbeat is that of a forwarder without a router
	Timeouts   []string // the consumers whose deliveries keep timing out before their handler, sorted
}

// equal reports whether other has the same content. other is nil if no report has been stored yet.
func (r *Report) equal(other *Report) bool {
	return other != nil &&
		r.Forwards == other.Forwards &&
		r.Standalone == other.Standalone &&
		slices.Equal(r.Timeouts, other.Timeouts)
}

// Forwards reports whether the process is known to run an outbox forwarder.
func (h Heartbeat) Forwards() bool { return h.Report != nil && h.Report.Forwards }

// Standalone reports whether the heartbeat is that of a forwarder without a router.
func (h Heartbeat) Standalone() bool { return h.Report != nil && h.Report.Standalone }

// LacksReports reports whether the table of reports was recently unavailable.
func (r *HeartbeatTable) LacksReports() bool {
	at := r.reportsMissingAt.Load()
	return at != nil && time.Since(*at) < reportsRecheck
}

// unlessReportsMissing calls fn, which uses the table of reports. If fn finds that table unavailable,
// unlessReportsMissing records the time in r.reportsMissingAt. For the following reportsRecheck, it returns
// [errors.ErrUnsupported] without calling fn.
func (r *HeartbeatTable) unlessReportsMissing(fn func() error) error {
	if r.LacksReports() {
		return errors.ErrUnsupported
	}

	err := fn()
	if errors.Is(err, errors.ErrUnsupported) {
		now := time.Now()
		r.reportsMissingAt.Store(&now)
	}

	return err
}

// ReadWithReports is like [HeartbeatTable.Read], and adds the reports if their table is available.
func (r *HeartbeatTable) ReadWithReports(ctx context.Context) (all []Heartbeat, err error) {
	err = r.unlessReportsMissing(func() (err error) {
		all, err = optional.QuerySmallTable(ctx, r.reports, "read", []any{maxHeartbeatsRead}, scanWithReport)
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return r.Read(ctx)
	}
	return all, err
}

// scanWithReport reads a heartbeat, followed by the columns of its report.
func scanWithReport(scan sqlrun.Scan) (Heartbeat, error) {
	var forwards, standalone sql.NullBool
	var timeouts sql.NullString
	h, err := scanHeartbeat(scan, &forwards, &standalone, &timeouts)
	if err != nil {
		return h, err
	}

	// A stored report always has a list of timeouts, so NULL comes only from the statement's outer join.
	if !timeouts.Valid { // the heartbeat has no report
		return h, nil
	}

	h.Report = &Report{Forwards: forwards.Bool, Standalone: standalone.Bool}
	return h, json.Unmarshal([]byte(timeouts.String), &h.Report.Timeouts)
}

// writeReport stores the report of h in a savepoint of the transaction in ctx, so that a missing table does not abort
// the heartbeat's write. If the table already has a report for h, only its timeouts are updated.
func (r *HeartbeatTable) writeReport(ctx context.Context, h Heartbeat) error {
	timeouts := sqlrun.JSON(append([]string{}, h.Report.Timeouts...)) // [] instead of null for a nil slice
	return r.unlessReportsMissing(func() error {
		return r.reports.Exec(ctx, "write", []any{h.ID, h.Report.Forwards, h.Report.Standalone, timeouts})
	})
}

// deleteOrphanedReports deletes up to maxOrphans reports that have no heartbeat. deleteObsolete leaves up to pruneChunk
// of them per call. An earlier release leaves more, because it deletes heartbeats without knowing of the reports.
//
// The statement lock_orphans skips locked rows, so routers that prune concurrently do not wait for each other. The
// statement delete removes one report by its heartbeat's ID. A missing table is not an error.
func (r *HeartbeatTable) deleteOrphanedReports(ctx context.Context) error {
	lockAndDelete := func(ctx context.Context, tx optional.Tx) error {
		const maxOrphans = 2 * pruneChunk
		ids, err := sqlrun.All(ctx, tx.Runner, "lock_orphans", []any{maxOrphans}, sqlrun.Column[string])
		if err != nil {
			return err
		}

		for _, id := range ids {
			if _, err := tx.Exec(ctx, "delete", id); err != nil {
				return err
			}
		}

		return nil
	}

	err := r.unlessReportsMissing(func() error { return r.reports.Do(ctx, lockAndDelete) })
	return optional.IgnoreUnsupported(err)
}
