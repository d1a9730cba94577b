package purge

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Loop periodically purges the inbox or the outbox.
type Loop struct {
	Every time.Duration
	// Chunk is the limit of rows with which Purge was configured. A call that deletes fewer ends a series of
	// chunks.
	Chunk int
	Pace  *Pacer
	// Enabled reports whether the store is purged at present. Nil means always.
	Enabled func() bool
	// Purge calls the store's Purge method.
	Purge func(context.Context) (int64, error)
	// Lag measures how far the store's oldest deletable row is past its retention; see [Series.Lag].
	Lag func(context.Context) (time.Duration, error)
	// OnError receives the error that ended a series of chunks.
	OnError func(error)

	Provider metric.MeterProvider
	Gauge    string // telemetry.InboxPurgeLag or telemetry.OutboxPurgeLag
	Purged   telemetry.Counter
}

// Run purges until ctx is canceled. It waits one interval before the first purge, so that a process
// in a crash loop does not purge at every restart.
func (l Loop) Run(ctx context.Context) error {
	// The interval varies randomly by up to a tenth in each direction. The loop below therefore adds up to a fifth
	// of Every to the shortest interval.
	jitter := l.Every / 10

	// The gauge reads the time of the last complete purge from another goroutine.
	var completedAt atomic.Pointer[time.Time]
	markComplete := func() {
		now := time.Now()
		completedAt.Store(&now)
	}
	markComplete()

	// overdue returns the time since the last complete purge, minus the longest interval. The gauge reports at
	// least that, so that a purge that keeps failing is visible even if Lag fails too.
	overdue := func() time.Duration {
		return max(0, time.Since(*completedAt.Load())-l.Every-jitter)
	}
	stopObserving := telemetry.ObservePurgeLag(l.Provider, l.Gauge, l.enabled, l.Lag, overdue)
	defer stopObserving()

	// The timeout keeps a call of Purge that hangs from stopping the loop. Its limit grows with the duration of the
	// previous call, so all calls share one value.
	var timeout timeutil.Timeout
	for timeutil.Sleep(ctx, l.Every-jitter+rand.N(l.Every/5)) {
		if err := l.purgeChunks(ctx, &timeout); err != nil {
			// An error after ctx is canceled results from the shutdown, and is not reported.
			if ctx.Err() == nil {
				l.OnError(err)
			}
			continue
		}

		markComplete()
	}

	return nil
}

func (l Loop) enabled() bool { return l.Enabled == nil || l.Enabled() }

// purgeChunks calls Purge until it fails or deletes less than a chunk, or until ctx is canceled. It adds the deleted
// rows to the counter l.Purged. It does nothing if the purge is disabled.
func (l Loop) purgeChunks(ctx context.Context, timeout *timeutil.Timeout) error {
	// purgeChunk leaves its error in err, because Pacer.Do returns only whether another chunk follows.
	var err error
	purgeChunk := func() (more bool) {
		ctx, done := timeout.Start(ctx)
		defer done()

		// A call that fails may have deleted some rows, so they are counted first.
		var n int64
		n, err = l.Purge(ctx)
		const noLabel = ""
		l.Purged.Add(ctx, n, noLabel)
		if err != nil {
			return false
		}

		return n >= int64(l.Chunk)
	}

	more := l.enabled()
	for more && ctx.Err() == nil {
		more = l.Pace.Do(ctx, purgeChunk)
	}

	return err
}

// A Pacer leaves half of the time to other writers on a database that may have a single writer, as SQLite has. On
// PostgreSQL and MySQL, a purge locks only the rows that it deletes, and its chunks run without a delay.
type Pacer struct {
	unlimited bool // chunks run without a delay

	// turn is full during a chunk and its delay, so that no other chunk fills that delay. It is not a mutex, because
	// waiting for one stops the clock of a test's synctest bubble.
	turn chan struct{}
}

// NewPacer returns the Pacer for the database of work. It delays chunks unless the dialect is known to allow concurrent
// writers, so it also delays them for a custom dialect and for an invalid unit of work.
func NewPacer(work *uow.UnitOfWork) *Pacer {
	p := &Pacer{turn: make(chan struct{}, 1)}
	if work.Validate() == nil {
		name := work.Dialect().Name
		p.unlimited = name == dialect.Postgres.Name || name == dialect.MySQL.Name
	}
	return p
}

// Do calls chunk and returns its result, which reports whether another chunk follows.
//
// If p delays chunks and another chunk follows, Do sleeps for as long as the chunk took before it returns.
func (p *Pacer) Do(ctx context.Context, chunk func() (more bool)) bool {
	if p.unlimited {
		return chunk()
	}

	p.turn <- struct{}{}
	defer func() { <-p.turn }()

	began := time.Now()
	more := chunk()
	if more {
		timeutil.SleepForElapsed(ctx, began)
	}

	return more
}
