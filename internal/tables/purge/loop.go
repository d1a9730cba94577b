package purge

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Loop periodically purges the inbox or the outbox.
type Loop struct {
	Every time.Duration
	Chunk int
	Pace  *Pace
	// Enabled reports whether the store is purged at present. Nil means always.
	Enabled func() bool
	// Purge calls the store's Purge method.
	Purge func(context.Context) (int64, error)
	// Lag measures the store's lag; see [Lag].
	Lag func(context.Context) (time.Duration, error)
	// Failed receives the error that ended a series of chunks.
	Failed func(error)

	Provider metric.MeterProvider
	Gauge    string // telemetry.InboxPurgeLag or telemetry.OutboxPurgeLag
	Purged   telemetry.Counter
}

// Run purges until ctx is canceled. It waits one interval before the first purge, so that a process
// in a crash loop does not purge at every restart.
func (l Loop) Run(ctx context.Context) error {
	enabled := func() bool { return l.Enabled == nil || l.Enabled() }
	var completed atomic.Pointer[time.Time]
	complete := func() { now := time.Now(); completed.Store(&now) }
	complete()
	overdue := func() time.Duration { return max(0, time.Since(*completed.Load())-l.Every-l.Every/10) }
	defer telemetry.ObservePurgeLag(l.Provider, l.Gauge, enabled, l.Lag, overdue)()

	var timeout timeutil.Timeout
	for timeutil.Sleep(ctx, l.Every-l.Every/10+rand.N(l.Every/5)) {
		var err error
		for more := enabled(); more && ctx.Err() == nil; {
			more = l.Pace.Do(ctx, func() bool {
				ctx, done := timeout.Start(ctx)
				defer done()
				var n int64
				n, err = l.Purge(ctx)
				l.Purged.Add(ctx, n, "")
				return err == nil && n >= int64(l.Chunk)
			})
		}

		if err == nil {
			complete()
		} else if ctx.Err() == nil {
			l.Failed(err)
		}
	}

	return nil
}

// A Pace leaves half of the time to other writers on a database that may have a single writer, as
// SQLite has. On PostgreSQL and MySQL, a purge locks only the rows that it deletes, and its chunks
// run without a delay.
type Pace struct {
	unlimited bool
	turn      sync.Mutex
}

// NewPace returns the pace for the database of work.
func NewPace(work *uow.UnitOfWork) *Pace {
	if work.Validate() != nil {
		return &Pace{}
	}
	name := work.Dialect().Name
	return &Pace{unlimited: name == dialect.Postgres.Name || name == dialect.MySQL.Name}
}

// Do calls chunk and returns its result, which reports whether another chunk follows.
func (p *Pace) Do(ctx context.Context, chunk func() (more bool)) bool {
	if p.unlimited {
		return chunk()
	}

	p.turn.Lock()
	defer p.turn.Unlock()

	began := time.Now()
	more := chunk()
	if more {
		timeutil.Throttle(ctx, began)
	}

	return more
}
