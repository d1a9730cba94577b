package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivertype"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

// A remoteLoad is a backlog of jobs whose handler only calls a remote service, at least once.
type remoteLoad struct {
	jobs, workers int
	call          time.Duration
	fails         bool // each job fails once, and then waits for retryDelay
}

// retryDelay outlasts a round, so that no failed job runs again.
const retryDelay = time.Hour

var errProviderDown = errors.New("the provider is down")

// leasedCases compare leased jobs with River's default completion, which gives the same guarantee.
func leasedCases() []benchmark {
	compare := func(what string, load remoteLoad, goal float64) benchmark {
		return benchmark{
			name:  "N9 " + what,
			lines: []line{{"N9", what + " / River", "msg/s", "ours", "river", atLeast(goal)}},
			open:  load.sides,
		}
	}

	return []benchmark{
		compare("leased jobs, 500 workers, no wait", remoteLoad{jobs: 12000, workers: 500}, 1),
		compare("leased jobs, 500 workers, calls of 50 ms", remoteLoad{jobs: 12000, workers: 500, call: 50 * time.Millisecond}, 1),
		compare("leased jobs, 20 workers, calls of 10 ms", remoteLoad{jobs: 2000, workers: 20, call: 10 * time.Millisecond}, 1),
		compare("leased jobs, one worker, no wait", remoteLoad{jobs: 500, workers: 1}, 1),
		compare("leased jobs that fail, 200 workers", remoteLoad{jobs: 3000, workers: 200, fails: true}, 0.5),
	}
}

// remoteQueue is one side of a remoteLoad.
type remoteQueue struct {
	sender  jobQueue
	consume func(ctx context.Context, pool *pgxpool.Pool, handle func() error) error

	// These queries count the jobs whose success or failure is stored.
	countSucceeded, countFailed string
}

func (l remoteLoad) sides(t *T) []side {
	db := newRiverDatabase(t)
	db.tables = append(db.tables, "inbox_failures", "inbox_schema_attempts")
	pool := newPool(t, db.dsn, connections)

	ours := remoteQueue{
		sender:         singleInbox,
		consume:        l.runLeasedJobs,
		countSucceeded: `SELECT count(*) FROM inbox_stored WHERE state = 'processed'`,
		countFailed:    `SELECT count(*) FROM inbox_stored WHERE state = 'accepted' AND rejections = 1`,
	}
	theirs := remoteQueue{
		sender:         tunedRiver,
		consume:        l.runRiverJobs,
		countSucceeded: `SELECT count(*) FROM river_job WHERE state = 'completed'`,
		countFailed:    `SELECT count(*) FROM river_job WHERE state = 'retryable'`,
	}

	return []side{
		func(t *T) figures { return figures{"ours": l.measure(t, db, pool, ours)} },
		func(t *T) figures { return figures{"river": l.measure(t, db, pool, theirs)} },
	}
}

// measure returns the jobs per second, from the first handler call until the database has every result.
func (l remoteLoad) measure(t *T, db database, pool *pgxpool.Pool, q remoteQueue) float64 {
	n := t.size(l.jobs)
	db.empty(t)
	sendAll(t, q.sender, pool, n)
	db.exec(t, `ANALYZE inbox_messages, inbox_stored, river_job`)

	var result error
	countResults := q.countSucceeded
	if l.fails {
		result = errProviderDown
		countResults = q.countFailed
	}

	var calls atomic.Int64
	first := make(chan time.Time, 1)
	last := make(chan struct{})
	handle := func() error {
		call := calls.Add(1)
		if call == 1 {
			first <- time.Now()
		}

		time.Sleep(l.call)
		if call == int64(n) {
			close(last)
		}
		return result
	}

	stop := background(t, func(ctx context.Context) error { return q.consume(ctx, pool, handle) })
	defer stop()

	receive(t, last)
	eventually(t, pollDepth, func() bool { return db.count(t, countResults) >= n })
	took := time.Since(<-first)

	require.EqualValues(t, n, calls.Load(), "handler calls")
	return rate(n, took)
}

func (l remoteLoad) runLeasedJobs(ctx context.Context, pool *pgxpool.Pool, handle func() error) error {
	r, err := router.New(router.Config{Inbox: inboxstore.New(newWork(pool))}, watermill.NopLogger{})
	if err != nil {
		return fmt.Errorf("create the router: %w", err)
	}

	cfg := jobs.Config{Mode: router.Leased, Workers: l.workers, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{retryDelay}}}
	jobs.Add(r, consumer, func(context.Context, map[string]any) error { return handle() }, cfg)
	return r.Run(ctx)
}

func (l remoteLoad) runRiverJobs(ctx context.Context, pool *pgxpool.Pool, handle func() error) error {
	handlers := river.NewWorkers()
	river.AddWorker(handlers, river.WorkFunc(func(context.Context, *river.Job[riverJob]) error { return handle() }))

	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Logger:        discardLog,
		Workers:       handlers,
		FetchCooldown: tunedRiver.fetchCooldown,
		RetryPolicy:   lateRetries{},
		Queues:        map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: l.workers}},
	})
	if err != nil {
		return err
	}
	return runRiver(ctx, client)
}

// lateRetries makes River retry a job after retryDelay.
type lateRetries struct{}

func (lateRetries) NextRetry(*rivertype.JobRow) time.Time { return time.Now().Add(retryDelay) }
