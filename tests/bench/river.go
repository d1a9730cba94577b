package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"github.com/stretchr/testify/require"
)

// riverQueue is River as a jobQueue. It completes each job in the transaction of its effect, which gives the same
// guarantee as the inbox.
type riverQueue struct {
	maxWorkers    int
	fetchCooldown time.Duration
}

// tunedRiver has the settings that the README explains.
var tunedRiver = riverQueue{maxWorkers: 500, fetchCooldown: river.FetchCooldownMin}

type riverJob struct {
	ID      string          `json:"id"`
	Payload json.RawMessage `json:"payload"`
}

func (riverJob) Kind() string { return consumer }

var discardLog = slog.New(slog.DiscardHandler)

// newRiverDatabase returns a database that also has River's tables.
func newRiverDatabase(t *T) database {
	db := newDatabase(t)
	migrator, err := rivermigrate.New(riverpgxv5.New(newPool(t, db.dsn, 1)), &rivermigrate.Config{Logger: discardLog})
	require.NoError(t, err)
	_, err = migrator.Migrate(t.Context(), rivermigrate.DirectionUp, nil)
	require.NoError(t, err)
	db.tables = append(db.tables, "inbox_stored", "river_job")
	return db
}

func (q riverQueue) sender(ctx context.Context, pool *pgxpool.Pool) (func(...string) error, error) {
	// FetchCooldown also limits how often a producer notifies the workers.
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{Logger: discardLog, FetchCooldown: q.fetchCooldown})
	return func(ids ...string) error {
		jobs := make([]river.InsertManyParams, len(ids))
		for i, id := range ids {
			jobs[i].Args = riverJob{id, payload}
		}
		_, err := client.InsertMany(ctx, jobs)
		return err
	}, err
}

func (q riverQueue) consume(ctx context.Context, pool *pgxpool.Pool, started func()) error {
	client, err := q.worker(pool, func(string) { started() })
	if err != nil {
		return err
	}
	return runRiver(ctx, client)
}

func (q riverQueue) worker(pool *pgxpool.Pool, started func(id string)) (*river.Client[pgx.Tx], error) {
	handlers := river.NewWorkers()
	river.AddWorker(handlers, river.WorkFunc(func(ctx context.Context, job *river.Job[riverJob]) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			started(job.Args.ID) // the library's handlers also start inside their transaction
			if err := (pgxTx{tx}).effect(ctx, job.Args.ID); err != nil {
				return err
			}
			_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
			return err
		})
	}))

	return river.NewClient(riverpgxv5.New(pool), &river.Config{
		Logger: discardLog, Workers: handlers, FetchCooldown: q.fetchCooldown,
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: q.maxWorkers}},
	})
}

// runRiver works jobs until ctx is canceled.
func runRiver(ctx context.Context, client *river.Client[pgx.Tx]) error {
	// Canceling the context of Start would cancel the running jobs.
	if err := client.Start(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	<-ctx.Done()
	return client.Stop(context.WithoutCancel(ctx))
}

func (riverQueue) requireDone(t *T, db database, n int) {
	db.requireEffects(t, n)
	require.Equal(t, n, db.count(t, `SELECT count(*) FROM river_job WHERE state = 'completed'`), "completed jobs")
}
