package activity

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Go cannot stop a handler that ignores its canceled context, so such a handler can run long after HandleTimeout.
// This file stores a row for each such delivery, an "overrun", so that the console's summary can report it from
// another process.

const (
	// firstOverrunDelay delays the first write, so that none is needed for a handler that returns as soon
	// as its context is canceled.
	firstOverrunDelay = time.Second

	// MaxOverrunsRead is the most overruns that Read returns; it keeps those that have run longest. The statement applies
	// one limit to heartbeats and overruns, so this equals the limit for heartbeats.
	MaxOverrunsRead = maxHeartbeatsRead
)

// An Overrun is a delivery of a stored message that is still running after HandleTimeout.
type Overrun struct {
	Consumer string
	Seq      int64         // the message's row; the table has no message IDs, so erasures need not change it
	Running  time.Duration // how long the delivery has been running
}

// Overruns stores the overruns of all processes. Its writes do not depend on heartbeats, because an inbox subscriber
// can run without package router.
type Overruns struct {
	db       *sqlrun.Runner
	warnOnce sync.Once // only the first failed write is logged
}

// NewOverruns returns the table in the database of work. It does not query the database.
func NewOverruns(work *uow.UnitOfWork) *Overruns {
	return &Overruns{db: sqlrun.New(work, "overruns.sql")}
}

// ReportUntilCanceled stores o and renews its row every writeInterval. It blocks until ctx is canceled, and then
// deletes the row. After a crash, the row expires like a heartbeat. The row's first write also deletes some of the
// expired rows that crashed processes have left.
func (t *Overruns) ReportUntilCanceled(ctx context.Context, o Overrun, logger watermill.LoggerAdapter) {
	id := rand.Text() // identifies this delivery, because a message can run in several processes
	began := time.Now().Add(-o.Running)

	// Hung handlers may hold all of the pool's connections. No lease is involved here, but ForLease lets the writes use
	// a connection outside the pool after a short wait.
	ctx = connpool.ForLease(ctx, writeInterval)

	// A write that returned an error may still have committed.
	rowMayExist := false
	for wait := firstOverrunDelay; timeutil.Sleep(ctx, wait); wait = writeInterval {
		current := Overrun{Consumer: o.Consumer, Seq: o.Seq, Running: time.Since(began)}
		prune := !rowMayExist

		err := callOrAbandon(ctx, writeInterval, func(ctx context.Context) error {
			return t.Write(ctx, id, current, prune)
		})
		rowMayExist = true
		if err != nil && ctx.Err() == nil {
			t.warnOnce.Do(func() {
				logOverrunNotSaved.Log(logger, watermill.LogFields{"consumer": o.Consumer, "err": err.Error()})
			})
		}
	}

	// The error is ignored, because a row that is not deleted expires.
	if rowMayExist {
		_ = callOrAbandon(context.WithoutCancel(ctx), StopTimeout, func(ctx context.Context) error {
			return t.delete(ctx, id)
		})
	}
}

// delete deletes the row with the given id.
func (t *Overruns) delete(ctx context.Context, id string) error {
	return t.db.Do(ctx, func(ctx context.Context) error {
		_, err := t.db.Exec(ctx, "delete_overrun", id)
		return err
	}, uow.At(sql.LevelReadCommitted))
}

// Write inserts a row for o under the given id. If that row exists, Write updates only the time at which it was last
// seen. If prune is true, it also deletes up to pruneChunk rows that have not been renewed within HeartbeatExpiry. It
// skips rows that another transaction has locked.
func (t *Overruns) Write(ctx context.Context, id string, o Overrun, prune bool) error {
	return t.db.Do(ctx, func(ctx context.Context) error {
		if _, err := t.db.Exec(ctx, "write_overrun", id, o.Consumer, o.Seq, o.Running.Microseconds()); err != nil {
			return err
		}
		if !prune {
			return nil
		}

		args := []any{HeartbeatExpiry.Microseconds(), pruneChunk}
		expiredIDs, err := sqlrun.All(ctx, t.db, "lock_expired_overruns", args, sqlrun.Column[string])
		if err != nil {
			return err
		}

		for _, expiredID := range expiredIDs {
			if _, err := t.db.Exec(ctx, "delete_overrun", expiredID); err != nil {
				return err
			}
		}

		return nil
	}, uow.At(sql.LevelReadCommitted))
}

// Read returns the routers' heartbeats with their reports, latest first, and the overruns that were renewed within
// HeartbeatExpiry, longest first. A message that runs in several processes appears once.
func (t *Overruns) Read(ctx context.Context) (heartbeats []Heartbeat, overruns []Overrun, err error) {
	// One statement reads both tables, which saves the console a round trip. Each row is either a heartbeat
	// or an overrun. The overrun's columns come last, and its consumer is empty in a heartbeat's row.
	type row struct {
		heartbeat Heartbeat
		overrun   Overrun
	}

	scanRow := func(scan sqlrun.Scan) (r row, err error) {
		var running int64
		scanWithOverrun := func(dest ...any) error {
			return scan(append(dest, &r.overrun.Consumer, &r.overrun.Seq, &running)...)
		}

		r.heartbeat, err = scanHeartbeat(scanWithOverrun)
		r.overrun.Running = time.Duration(running) * time.Microsecond
		return r, err
	}

	rows, err := sqlrun.QuerySmallTable(ctx, t.db, "list_heartbeats_and_overruns", []any{MaxOverrunsRead, HeartbeatExpiry.Microseconds()}, scanRow)
	if err != nil {
		return nil, nil, err
	}

	for _, r := range rows {
		if r.overrun.Consumer == "" {
			heartbeats = append(heartbeats, r.heartbeat)
		} else {
			overruns = append(overruns, r.overrun)
		}
	}

	// The statement returns its rows in no particular order.
	slices.SortStableFunc(heartbeats, func(a, b Heartbeat) int { return b.SeenAt.Compare(a.SeenAt) })
	slices.SortFunc(overruns, func(a, b Overrun) int {
		return cmp.Or(cmp.Compare(b.Running, a.Running), cmp.Compare(a.Seq, b.Seq))
	})

	return heartbeats, overruns, nil
}

// MessageID returns the ID of the stored message seq, or "" if its row is deleted.
func (t *Overruns) MessageID(ctx context.Context, seq int64) (string, error) {
	ids, err := sqlrun.Query(ctx, t.db, "read_message_id", []any{seq}, sqlrun.Column[string])
	if err != nil {
		return "", err
	}
	if len(ids) == 0 {
		return "", nil
	}

	return ids[0], nil
}
