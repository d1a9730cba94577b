package main

import (
	"context"
	"database/sql"
	"io"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
)

// sustain offers r.Rate to a side in an open loop, and adds the measurements to r.
func sustain(t *T, side sustainedSide, r *sustainedResult, log io.Writer) {
	db := side.database(t)
	tables := newTableProbe(t, db, side)
	offered := int(r.Duration.Seconds() * float64(r.Rate))
	l := newLedger(offered, r.Rate)
	latencies := make([]histogram, r.intervals())
	r.Intervals = make([]period, 0, r.intervals())
	runtime.GC()
	runtime.GC() // a sync.Pool releases its items in the second cycle
	harnessHeap := liveHeap()

	s := side.open(t, db, r.schedule, l)
	writeSideHeader(log, *r)
	stop := startSenders(t, s, l, func(ctx context.Context, n int) { sleepUntil(ctx, l.due(n)) })

	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	var backlog, heap average
	group.Go(func() {
		// The interval is prime, so that the samples do not align with a poll.
		for sleepUntil(ctx, time.Now().Add(23*time.Millisecond)) {
			backlog.add(float64(l.backlog()))
			heap.add(max(0, liveHeap()-harnessHeap))
		}
	})

	group.Go(func() {
		if sleepUntil(ctx, l.began.Add(r.eighths(snapshotFrom))) {
			t.protect(func() { holdSnapshot(ctx, t, db, side.tables, l.began.Add(r.eighths(snapshotTo))) })
		}
	})

	readTotals := func() runTotals { return runTotals{l.countSettled(), tables.cpu(), cpuTime(), tables.autovacuums(t)} }
	before := readTotals()
	for i := range r.intervals() {
		p := period{End: r.interval() * time.Duration(i+1)}
		end := l.began.Add(p.End)
		p.LiveRows, p.PurgeLag = tables.sampleUntil(t, end, r.schedule)
		receive(t, time.After(time.Until(end)))
		latencies[i] = l.takeLatencies()
		now := readTotals()
		p.Messages = now.settled - before.settled
		p.Autovacuums = now.autovacuums - before.autovacuums
		p.DatabaseCPU = now.database - before.database
		p.ClientCPU = now.client - before.client
		p.P50 = latencies[i].quantile(0.5)
		p.P99 = latencies[i].quantile(0.99)
		p.Backlog = backlog.take()
		p.Heap = heap.take()
		p.TableBytes = tables.bytes(t)
		r.Intervals = append(r.Intervals, p)
		before = now
		writeInterval(log, p)
	}

	r.Sent = stop()
	r.Unsent = offered - r.Sent
	drainAndVerify(t, db, s, l, r.Sent)

	// The messages that arrive after the run can be the slowest, so the last phase includes their latencies.
	late := l.takeLatencies()
	latencies[len(latencies)-1].merge(&late)
	r.summarize(latencies)
}

// runTotals holds the counters of a run at one time.
type runTotals struct {
	settled          int
	database, client time.Duration
	autovacuums      int
}

// holdSnapshot prevents the removal of old row versions, as a backup does.
func holdSnapshot(ctx context.Context, t *T, db database, tables []purgedTable, until time.Time) {
	tx, err := db.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	require.NoError(t, err)
	defer func() { _ = tx.Rollback() }()

	for _, table := range tables {
		var n int
		require.NoError(t, tx.QueryRowContext(t.Context(), `SELECT count(*) FROM (SELECT 1 FROM `+table.name+` LIMIT 100) AS s`).Scan(&n))
	}

	if sleepUntil(ctx, until) {
		require.NoError(t, tx.Commit(), "the snapshot ended early")
	}
}

// liveHeap returns the bytes that the last garbage collection marked. Forcing a collection would add latency.
func liveHeap() float64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return float64(sample[0].Value.Uint64())
}

// average is a mean that is safe for concurrent use.
type average struct {
	mu     sync.Mutex
	sum, n float64
}

func (a *average) add(v float64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sum = a.sum + v
	a.n = a.n + 1
}

// take returns the mean and resets it.
func (a *average) take() (mean float64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	mean = a.sum / max(a.n, 1)
	a.sum = 0
	a.n = 0
	return mean
}
