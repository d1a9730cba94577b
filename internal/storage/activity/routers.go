package activity

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file stores heartbeats: the rows that each router renews every writeInterval to show that it is alive. A
// heartbeat that is no longer renewed is "expired". It is retained, so that the console can report the consumers that
// have lost their process. It becomes "obsolete", and is deleted, once other routers have taken over its work or it
// exceeds the limits on expired heartbeats.

const (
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
	Report         Report

	// SeenAt is the time of the last write, and Age is the time from then until the read. Both come from the database's
	// clock, and Write ignores them.
	SeenAt time.Time
	Age    time.Duration
}

// Live reports whether the heartbeat had not expired when it was read.
func (h Heartbeat) Live() bool { return h.Age < HeartbeatExpiry }

// A Report has the facts of a heartbeat that the console's summary needs.
type Report struct {
	Forwards   bool     // the process runs an outbox forwarder
	Standalone bool     // the heartbeat is that of a forwarder without a router
	Timeouts   []string // the consumers whose deliveries keep timing out before their handler, sorted
}

// Forwards reports whether the process runs an outbox forwarder.
func (h Heartbeat) Forwards() bool { return h.Report.Forwards }

// Standalone reports whether the heartbeat is that of a forwarder without a router.
func (h Heartbeat) Standalone() bool { return h.Report.Standalone }

// HeartbeatTable stores the heartbeats of all routers.
type HeartbeatTable struct{ db *sqlrun.Runner }

// NewHeartbeatTable returns the table in the database of work. It does not query the database.
func NewHeartbeatTable(work *uow.UnitOfWork) *HeartbeatTable {
	return &HeartbeatTable{db: sqlrun.New(work, "heartbeat.sql")}
}

// Read returns the heartbeats, newest first.
func (r *HeartbeatTable) Read(ctx context.Context) ([]Heartbeat, error) {
	return sqlrun.QuerySmallTable(ctx, r.db, "list_heartbeats", []any{maxHeartbeatsRead}, scanHeartbeat)
}

func scanHeartbeat(scan sqlrun.Scan) (h Heartbeat, err error) {
	var consumers, timeouts string
	var lagMicros int64
	var seen, now storage.Time
	err = scan(&h.ID, &h.Name, &h.Host, &h.Version, &consumers, &lagMicros, &seen, &now,
		&h.Report.Forwards, &h.Report.Standalone, &timeouts)
	if err != nil {
		return h, err
	}

	h.PurgeLag = time.Duration(lagMicros) * time.Microsecond
	h.SeenAt = seen.UTC()
	h.Age = max(0, now.UTC().Sub(seen.UTC()))

	if err := json.Unmarshal([]byte(consumers), &h.Consumers); err != nil {
		return h, err
	}
	err = json.Unmarshal([]byte(timeouts), &h.Report.Timeouts)
	return h, err
}

// Write stores or renews h. If prune is true, the same transaction deletes obsolete heartbeats.
func (r *HeartbeatTable) Write(ctx context.Context, h Heartbeat, prune bool) error {
	return r.write(ctx, h, prune, func() {})
}

// write is like [HeartbeatTable.Write], and calls beforeLock before it sends a statement that locks a row.
//
// Its transaction uses Read Committed, whatever the database's default. Each statement of deleteObsolete therefore sees
// the heartbeats that other routers have renewed since the transaction began.
func (r *HeartbeatTable) write(ctx context.Context, h Heartbeat, prune bool, beforeLock func()) error {
	// A nil slice must be stored as [], not as null.
	consumers := sqlrun.JSON(append([]string{}, h.Consumers...))
	timeouts := sqlrun.JSON(append([]string{}, h.Report.Timeouts...))

	return r.db.Do(ctx, func(ctx context.Context) error {
		beforeLock()
		_, err := r.db.Exec(ctx, "write_heartbeat", h.ID, h.Name, h.Host, h.Version, consumers, h.PurgeLag.Microseconds(),
			h.Report.Forwards, h.Report.Standalone, timeouts)
		if err != nil {
			return err
		}
		if !prune {
			return nil
		}

		return r.deleteObsolete(ctx)
	}, uow.At(sql.LevelReadCommitted))
}

// deleteObsolete deletes up to pruneChunk obsolete heartbeats, in the transaction of ctx.
func (r *HeartbeatTable) deleteObsolete(ctx context.Context) error {
	all, err := sqlrun.All(ctx, r.db, "list_heartbeats", []any{maxHeartbeatsRead}, scanHeartbeat)
	if err != nil {
		return err
	}

	_, obsolete := SplitObsolete(all)
	for _, h := range obsolete[:min(len(obsolete), pruneChunk)] {
		// "lock_expired_heartbeat" locks the heartbeat's row, and finds none if the heartbeat has been renewed or another
		// transaction locks it. The column that it returns is not needed.
		locked, err := r.db.Row(ctx, "lock_expired_heartbeat", []any{h.ID, HeartbeatExpiry.Microseconds()}, new(string))
		if err != nil {
			return err
		}
		if !locked {
			continue
		}

		if _, err := r.db.Exec(ctx, "delete_heartbeat", h.ID); err != nil {
			return err
		}
	}

	return nil
}

// SplitObsolete separates the heartbeats that still inform an operator from those that can be deleted. all must be
// sorted newest first. A live heartbeat is always current.
//
// An expired heartbeat tells the operator that some work has lost its process. It is obsolete once newer heartbeats
// have replaced it, as after a restart. It is also obsolete if it is older than expiredRetention, or if maxExpired
// newer ones are retained.
func SplitObsolete(all []Heartbeat) (current, obsolete []Heartbeat) {
	newer := newerHeartbeats{names: map[string]bool{}, consumers: map[string]bool{}}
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
	hasForwarder bool
}

func (n *newerHeartbeats) add(h Heartbeat) {
	n.names[h.Name] = true
	n.hasForwarder = n.hasForwarder || h.Forwards()

	for _, name := range h.Consumers {
		n.consumers[name] = true
	}
}

// haveReplaced reports whether the newer heartbeats have taken over the work of h:
//
//   - A router is replaced if a newer heartbeat has its name, and newer heartbeats have all its consumers.
//   - A router that ran a forwarder also needs a newer forwarder.
//   - A forwarder without a router needs only the newer forwarder.
func (n *newerHeartbeats) haveReplaced(h Heartbeat) bool {
	hasUnreplacedConsumer := slices.ContainsFunc(h.Consumers, func(name string) bool { return !n.consumers[name] })
	routerIsReplaced := n.names[h.Name] && !hasUnreplacedConsumer
	if !h.Forwards() {
		return routerIsReplaced
	}

	return (routerIsReplaced || h.Standalone()) && n.hasForwarder
}
