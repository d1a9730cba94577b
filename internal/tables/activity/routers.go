package activity

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file stores heartbeats: the rows that each router renews every writeInterval to show that it is alive. A
// heartbeat that is no longer renewed is "expired". It is retained, so that the console can report the consumers that
// have lost their process. It becomes "obsolete", and is deleted, once other routers have taken over its work or it
// exceeds the limits on expired heartbeats.

const (
	heartbeatFile = "heartbeat.sql"

	// HeartbeatExpiry is the age at which a heartbeat no longer shows a live router. It allows for one failed write.
	HeartbeatExpiry = 2*writeInterval + writeInterval/2

	// maxHeartbeatsRead limits a read to the latest heartbeats.
	maxHeartbeatsRead = 2000
	// Expired heartbeats are limited by age and by number.
	expiredRetention = 7 * 24 * time.Hour
	maxExpired       = 500
	// pruneChunk limits the heartbeats that one write deletes. A router prunes once in pruneEvery writes, and each
	// write adds at most one row. pruneChunk exceeds pruneEvery, so a router deletes rows faster than it can add them.
	pruneChunk = 50
)

// A Heartbeat is the row that one router has last written. Name consists of the router's Config.Service and
// Config.Name.
type Heartbeat struct {
	ID, Name, Host string
	Version        string // of the library
	Consumers      []string
	PurgeLag       time.Duration
	Report         *Report // nil for earlier releases, and without migration 8

	// SeenAt is the time of the last write, and Age is the time from then until the read. Both come from the database's
	// clock, and Write ignores them.
	SeenAt time.Time
	Age    time.Duration
}

// Live reports whether the heartbeat had not expired when it was read.
func (h Heartbeat) Live() bool { return h.Age < HeartbeatExpiry }

// HeartbeatTable stores the heartbeats of all routers.
type HeartbeatTable struct {
	// heartbeats runs the statements for heartbeats, and reports runs those for their reports. They are separate,
	// because a database can have the first table without the second.
	heartbeats, reports *optional.Feature
	reportsMissingAt    atomic.Pointer[time.Time] // when the table of reports was last unavailable
}

// NewHeartbeatTable returns the table in the database of work. It does not query the database.
func NewHeartbeatTable(work *uow.UnitOfWork) *HeartbeatTable {
	return &HeartbeatTable{heartbeats: optional.New(work, heartbeatFile), reports: optional.New(work, reportsFile)}
}

// Read returns the heartbeats, newest first, without their reports.
func (r *HeartbeatTable) Read(ctx context.Context) ([]Heartbeat, error) {
	return optional.QuerySmallTable(ctx, r.heartbeats, "read", []any{maxHeartbeatsRead}, scanWithoutReport)
}

func scanWithoutReport(scan sqlrun.Scan) (Heartbeat, error) { return scanHeartbeat(scan) }

// scanHeartbeat reads the columns of a heartbeat, and any further columns into more.
func scanHeartbeat(scan sqlrun.Scan, more ...any) (h Heartbeat, err error) {
	var consumers string
	var lagMicros int64
	var seen, now storage.Time
	dest := []any{&h.ID, &h.Name, &h.Host, &h.Version, &consumers, &lagMicros, &seen, &now}
	if err := scan(append(dest, more...)...); err != nil {
		return h, err
	}

	h.PurgeLag = time.Duration(lagMicros) * time.Microsecond
	h.SeenAt = seen.UTC()
	h.Age = max(0, now.UTC().Sub(seen.UTC()))

	err = json.Unmarshal([]byte(consumers), &h.Consumers)
	return h, err
}

// Write stores h, and its report if it has one. For a known ID, it updates only the time, the purge lag
// and the timeouts. If prune is true, the same transaction deletes obsolete heartbeats.
func (r *HeartbeatTable) Write(ctx context.Context, h Heartbeat, prune bool) error {
	return r.write(ctx, h, prune, new(writeProgress))
}

// writeProgress records how far a write has got. After a failure, the heartbeat loop reads mayHoldLock to decide
// whether the row may still be locked. After a success, it reads reportWritten to decide whether the report must be
// written again. The fields are atomic, because the loop can abandon a write that is still running.
type writeProgress struct {
	mayHoldLock   atomic.Bool // a statement that locks a row may have been sent
	reportWritten atomic.Bool // the transaction includes the report
}

// write is like [HeartbeatTable.Write], and records in progress how far it has got.
//
// Its transaction uses Read Committed, whatever the database's default. Each statement of deleteObsolete therefore sees
// the heartbeats that other routers have renewed since the transaction began.
func (r *HeartbeatTable) write(ctx context.Context, h Heartbeat, prune bool, progress *writeProgress) error {
	// Only the report says that a heartbeat comes from a forwarder without a router. Without the report, readers
	// would take it for a router's, so nothing is written.
	if h.Standalone() && r.LacksReports() {
		return errors.ErrUnsupported
	}

	consumers := sqlrun.JSON(append([]string{}, h.Consumers...)) // [] instead of null for a nil slice
	return r.heartbeats.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		progress.mayHoldLock.Store(true)

		if h.Report != nil {
			err := r.writeReport(ctx, h)
			progress.reportWritten.Store(err == nil)

			// A router writes its heartbeat even if the report has failed, and its next write repeats the report. The
			// error ends this write in two cases: a standalone forwarder must not have a heartbeat without a report
			// (see above), or the failure has made the whole transaction unusable.
			if err != nil && (h.Standalone() || errors.Is(err, uow.ErrRollbackOnly)) {
				return err
			}
		}

		// "write" inserts the heartbeat's row, or renews the row that has its ID.
		_, err := tx.Exec(ctx, "write", h.ID, h.Name, h.Host, h.Version, consumers, h.PurgeLag.Microseconds())
		if err != nil {
			return err
		}
		if !prune {
			return nil
		}

		return r.deleteObsolete(ctx, tx)
	}, uow.At(sql.LevelReadCommitted))
}

// deleteObsolete deletes up to pruneChunk obsolete heartbeats, and the reports that no longer have one.
func (r *HeartbeatTable) deleteObsolete(ctx context.Context, tx optional.Tx) error {
	all, err := sqlrun.All(ctx, tx.Runner, "read", []any{maxHeartbeatsRead}, scanWithoutReport)
	if err != nil {
		return err
	}

	anyExpired := slices.ContainsFunc(all, func(h Heartbeat) bool { return !h.Live() })
	if !anyExpired {
		return nil
	}

	// Whether an expired heartbeat is obsolete also depends on the reports, so the heartbeats are read again with
	// them. The first read omits them, because they are not needed while every heartbeat is live.
	all, err = r.ReadWithReports(ctx)
	if err != nil {
		return err
	}

	_, obsolete := SplitObsolete(all)
	for _, h := range obsolete[:min(len(obsolete), pruneChunk)] {
		// "lock_expired" locks the heartbeat's row, and finds none if the heartbeat has been renewed or another
		// transaction locks it. The column that it returns is not needed.
		locked, err := tx.Row(ctx, "lock_expired", []any{h.ID, HeartbeatExpiry.Microseconds()}, new(string))
		if err != nil {
			return err
		}
		if !locked {
			continue
		}

		if _, err := tx.Exec(ctx, "delete", h.ID); err != nil {
			return err
		}
	}

	return r.deleteOrphanedReports(ctx)
}

// SplitObsolete separates the heartbeats that still inform an operator from those that can be deleted. all must be
// sorted newest first. A live heartbeat is always current.
//
// An expired heartbeat tells the operator that some work has lost its process. It is obsolete once newer heartbeats
// have replaced it, as after a restart. It is also obsolete if it is older than expiredRetention, or if maxExpired
// newer ones are retained.
func SplitObsolete(all []Heartbeat) (current, obsolete []Heartbeat) {
	newer := newerHeartbeats{names: map[string]bool{}, consumers: map[string]bool{}, lacksReport: map[string]bool{}}
	retainedExpired := 0

	for _, h := range all {
		if !h.Live() {
			exceedsLimits := h.Age > expiredRetention || retainedExpired == maxExpired
			if newer.haveReplaced(h) || exceedsLimits {
				obsolete = append(obsolete, h)
				continue
			}

			retainedExpired++
		}

		current = append(current, h)
		newer.add(h)
	}

	return current, obsolete
}

// newerHeartbeats summarizes the current heartbeats that [SplitObsolete] has passed. They are all newer than the
// heartbeat that it examines next.
type newerHeartbeats struct {
	names        map[string]bool
	consumers    map[string]bool
	lacksReport  map[string]bool // by name: whether some heartbeat with that name has no report
	hasForwarder bool
}

func (n *newerHeartbeats) add(h Heartbeat) {
	n.names[h.Name] = true
	n.hasForwarder = n.hasForwarder || h.Forwards()
	n.lacksReport[h.Name] = n.lacksReport[h.Name] || h.Report == nil

	for _, name := range h.Consumers {
		n.consumers[name] = true
	}
}

// haveReplaced reports whether the newer heartbeats have taken over the work of h:
//
//   - A router is replaced if a newer heartbeat has its name, and newer heartbeats have all its consumers.
//   - A router that ran a forwarder also needs a newer forwarder. A newer heartbeat with its name and no report
//     counts as one, because that heartbeat cannot say whether it forwards.
//   - A forwarder without a router needs only the newer forwarder.
func (n *newerHeartbeats) haveReplaced(h Heartbeat) bool {
	hasUnreplacedConsumer := slices.ContainsFunc(h.Consumers, func(name string) bool { return !n.consumers[name] })
	routerIsReplaced := n.names[h.Name] && !hasUnreplacedConsumer
	if !h.Forwards() {
		return routerIsReplaced
	}

	mayHaveNewerForwarder := n.hasForwarder || n.lacksReport[h.Name]
	return (routerIsReplaced || h.Standalone()) && mayHaveNewerForwarder
}
