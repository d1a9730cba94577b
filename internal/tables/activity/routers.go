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

const (
	heartbeatFile = "heartbeat.sql"

	// Expiry is the age at which a heartbeat no longer shows a live router. It allows for one failed write.
	Expiry = 2*period + period/2

	// routersRead limits a read to the latest heartbeats.
	routersRead = 2000
	// Expired heartbeats are limited by age and by number.
	expiredRetention = 7 * 24 * time.Hour
	maxExpired       = 500
	// pruneChunk exceeds pruneEvery, so a router deletes rows faster than it can add them.
	pruneChunk = 50
)

// A Heartbeat is the last report of a router. Name consists of the router's Config.Service and
// Config.Name.
type Heartbeat struct {
	ID, Name, Host string
	Version        string // of the library
	Consumers      []string
	PurgeLag       time.Duration
	Report         *Report // nil for earlier releases, and without migration 8

	// Read sets these fields from the database's clock.
	SeenAt time.Time
	Age    time.Duration
}

// Live reports whether the heartbeat had not expired when it was read.
func (h Heartbeat) Live() bool { return h.Age < Expiry }

// Routers stores the heartbeats of all routers.
type Routers struct {
	feature, reports *optional.Feature
	reportsMissing   atomic.Pointer[time.Time] // when the table of reports was last unavailable
}

// NewRouters returns the table in the database of work. It does not query the database.
func NewRouters(work *uow.UnitOfWork) *Routers {
	return &Routers{feature: optional.New(work, heartbeatFile), reports: optional.New(work, reportsFile)}
}

// Read returns the heartbeats, newest first, without their reports.
func (r *Routers) Read(ctx context.Context) ([]Heartbeat, error) {
	return optional.Peek(ctx, r.feature, "read", []any{routersRead}, func(scan sqlrun.Scan) (Heartbeat, error) { return scanHeartbeat(scan) })
}

func scanHeartbeat(scan sqlrun.Scan, more ...any) (h Heartbeat, err error) {
	var consumers string
	var lag int64
	var seen, now storage.Time
	if err := scan(append([]any{&h.ID, &h.Name, &h.Host, &h.Version, &consumers, &lag, &seen, &now}, more...)...); err != nil {
		return h, err
	}

	h.PurgeLag, h.SeenAt, h.Age = time.Duration(lag)*time.Microsecond, seen.UTC(), max(0, now.UTC().Sub(seen.UTC()))
	err = json.Unmarshal([]byte(consumers), &h.Consumers)
	return h, err
}

// Write stores h, and its report if it has one. For a known ID, it updates only the time, the purge lag
// and the timeouts. If prune is true, the same transaction deletes obsolete heartbeats.
func (r *Routers) Write(ctx context.Context, h Heartbeat, prune bool) error {
	return r.write(ctx, h, prune, new(progress))
}

// progress records how far a write has got, for a caller that may abandon it.
type progress struct {
	sent     atomic.Bool // a statement that locks a row may have been sent
	reported atomic.Bool // the transaction includes the report
}

func (r *Routers) write(ctx context.Context, h Heartbeat, prune bool, done *progress) error {
	if h.Standalone() && r.LacksReports() {
		return errors.ErrUnsupported
	}

	consumers := sqlrun.JSON(append([]string{}, h.Consumers...))
	return r.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		done.sent.Store(true)

		if h.Report != nil {
			// A router's heartbeat does not depend on its report, which the next write repeats.
			err := r.writeReport(ctx, h)
			done.reported.Store(err == nil)
			if err != nil && (h.Standalone() || errors.Is(err, uow.ErrRollbackOnly)) {
				return err
			}
		}

		_, err := tx.Exec(ctx, "write", h.ID, h.Name, h.Host, h.Version, consumers, h.PurgeLag.Microseconds())
		if err != nil || !prune {
			return err
		}

		return r.deleteObsolete(ctx, tx)
	}, uow.At(sql.LevelReadCommitted))
}

func (r *Routers) deleteObsolete(ctx context.Context, tx optional.Tx) error {
	all, err := sqlrun.All(ctx, tx.Runner, "read", []any{routersRead}, func(scan sqlrun.Scan) (Heartbeat, error) { return scanHeartbeat(scan) })
	if err != nil || !slices.ContainsFunc(all, func(h Heartbeat) bool { return !h.Live() }) {
		return err
	}

	if all, err = r.ReadWithReports(ctx); err != nil {
		return err
	}

	_, obsolete := SplitObsolete(all)
	for _, h := range obsolete[:min(len(obsolete), pruneChunk)] {
		locked, err := tx.Row(ctx, "lock_expired", []any{h.ID, Expiry.Microseconds()}, new(string))
		if locked && err == nil {
			_, err = tx.Exec(ctx, "delete", h.ID)
		}
		if err != nil {
			return err
		}
	}

	return r.deleteOrphans(ctx)
}

// SplitObsolete splits heartbeats, which must be sorted newest first. An expired heartbeat is obsolete
// if newer ones have its name and all its consumers, as after a restart, or if it exceeds the limits.
// The heartbeat of a forwarder also needs a newer forwarder, which may have any name if the expired
// one was standalone.
func SplitObsolete(all []Heartbeat) (current, obsolete []Heartbeat) {
	names := map[string]bool{}
	consumers := map[string]bool{}
	expired := 0

	// a router without a report may run a forwarder
	forwarder := false
	unreported := map[string]bool{}
	for _, h := range all {
		if !h.Live() {
			replaced := names[h.Name] && !slices.ContainsFunc(h.Consumers, func(name string) bool { return !consumers[name] })
			if h.Forwards() {
				replaced = (replaced || h.Standalone()) && (forwarder || unreported[h.Name])
			}

			if replaced || h.Age > expiredRetention || expired == maxExpired {
				obsolete = append(obsolete, h)
				continue
			}

			expired++
		}

		current = append(current, h)
		names[h.Name] = true
		forwarder = forwarder || h.Forwards()
		unreported[h.Name] = unreported[h.Name] || h.Report == nil

		for _, name := range h.Consumers {
			consumers[name] = true
		}
	}

	return current, obsolete
}
