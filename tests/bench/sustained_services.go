package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// sustainedService is the running application of a side.
type sustainedService struct {
	send       handle // returns after the message's first transaction
	stop       func()
	publishes  bool
	unfinished string // query that counts the unfinished rows
	dead       string // query that lists the IDs of the dead messages
}

const (
	libraryUnfinished = `
		SELECT (SELECT count(*) FROM inbox_stored WHERE state IN ('accepted', 'leased'))
			+ (SELECT count(*) FROM outbox_messages WHERE state IN ('pending', 'leased'))`
	libraryDead = `SELECT message_id FROM inbox_stored WHERE state = 'dead'`
)

// newSustainedRouter leaves the retention of dead messages at its default, so that the final check finds them.
func newSustainedRouter(t *T, s schedule, config router.Config) *router.Router {
	config.Retention = router.Retention{Processed: s.retention(), Stored: s.retention(), Forwarded: s.retention(), Every: s.purgeInterval()}
	config.Retry = router.Retry{
		Tries: 1, Pauses: []time.Duration{s.backoff()}, MaxAttempts: 5, Horizon: s.retention() / 2,
		Permanent: func(err error) bool { return errors.Is(err, errPlannedDead) },
	}
	r, err := router.New(config, unplannedErrors{})
	require.NoError(t, err)
	return r
}

// unplannedErrors logs the errors that are not part of the workload, such as a failed purge.
type unplannedErrors struct{ watermill.NopLogger }

var errorLog = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))

func (unplannedErrors) Error(msg string, err error, _ watermill.LogFields) {
	if !errors.Is(err, errPlannedRetry) && !errors.Is(err, errPlannedDead) {
		errorLog.Error(msg, "error", err)
	}
}

func (u unplannedErrors) With(watermill.LogFields) watermill.LoggerAdapter { return u }

// startRouter runs r until stop is called or the cleanups run. An interrupt alone does not stop it, because that
// would close the channel of a localBroker while senders use it.
func startRouter(t *T, r *router.Router) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := r.Run(ctx); err != nil || ctx.Err() == nil {
			t.Errorf("the router stopped unexpectedly: %v", err)
			t.cancel()
		}
	}()

	stop = func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)

	receive(t, r.Running())
	return stop
}

// sustainedEvents is a router whose handler writes a row and returns an event.
func sustainedEvents(d driver) func(*T, database, schedule, *ledger) sustainedService {
	return func(t *T, db database, s schedule, l *ledger) sustainedService {
		a := d.open(t, db.dsn, connections)
		broker := make(localBroker)
		r := newSustainedRouter(t, s, router.Config{Inbox: inboxstore.New(a.work), Outbox: outboxstore.New(a.work), Publisher: l})
		r.AddHandler(consumer, consumer, router.Configure(broker, router.SubscriberConfig{Ordered: router.Off}), "events", nil, func(msg *message.Message) ([]*message.Message, error) {
			if err := a.effect(msg.Context(), msg.UUID); err != nil {
				return nil, err
			}

			n, err := l.attempt(msg.UUID)
			if err != nil {
				return nil, err
			}

			event := message.NewMessage(msg.UUID, payload)
			if key := eventKey(n); key != "" {
				outboxstore.SetOrderingKey(event, key)
			}

			return message.Messages{event}, nil
		})

		send := func(ctx context.Context, id string) (err error) {
			for range 10 { // a broker redelivers a nacked message
				if err = broker.send(ctx, id); err == nil || ctx.Err() != nil {
					break
				}
			}
			return err
		}

		return sustainedService{send: send, stop: startRouter(t, r), publishes: true, unfinished: libraryUnfinished, dead: libraryDead}
	}
}

// handleJob is the handler of the durable inbox and of River. A planned failure also writes the effect, which the
// queue must roll back.
func handleJob(ctx context.Context, l *ledger, id string, effect handle) error {
	_, planned := l.attempt(id)
	if planned == nil {
		l.arrive(id)
	}
	if err := effect(ctx, id); err != nil {
		return err
	}
	return planned
}

func sustainedDurable(t *T, db database, s schedule, l *ledger) sustainedService {
	store := inboxstore.New(newWork(newPool(t, db.dsn, connections)))
	r := newSustainedRouter(t, s, router.Config{Inbox: store, EnableOutbox: router.Off})
	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{
		Consumer: consumer, Workers: singleInbox.workers, Batch: 100, Logger: unplannedErrors{},
	})
	require.NoError(t, err)

	r.AddConsumerHandler(consumer, consumer, subscriber, func(msg *message.Message) error {
		return handleJob(msg.Context(), l, msg.UUID, pgxEffect)
	})

	return sustainedService{
		send: func(ctx context.Context, id string) error { return accept(ctx, store, consumer, id) },
		stop: startRouter(t, r), unfinished: libraryUnfinished, dead: libraryDead,
	}
}

// uniqueJob is deduplicated by its ID until River's cleaner deletes it, like a message in the inbox.
type uniqueJob struct {
	ID      string          `json:"id" river:"unique"`
	Payload json.RawMessage `json:"payload"`
}

func (uniqueJob) Kind() string { return consumer }

type uniqueWorker struct {
	river.Worker[uniqueJob]
	backoff time.Duration
}

func (w uniqueWorker) NextRetry(*river.Job[uniqueJob]) time.Time { return time.Now().Add(w.backoff) }

func sustainedRiver(t *T, db database, s schedule, l *ledger) sustainedService {
	pool := newPool(t, db.dsn, connections)
	handlers := river.NewWorkers()
	river.AddWorker(handlers, uniqueWorker{backoff: s.backoff(), Worker: river.WorkFunc(func(ctx context.Context, job *river.Job[uniqueJob]) error {
		err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := handleJob(ctx, l, job.Args.ID, pgxTx{tx}.effect); err != nil {
				return err
			}
			_, err := river.JobCompleteTx[*riverpgxv5.Driver](ctx, tx, job)
			return err
		})
		if errors.Is(err, errPlannedDead) {
			return river.JobCancel(err)
		}

		return err
	})})

	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Logger: errorLog, Workers: handlers, FetchCooldown: tunedRiver.fetchCooldown,
		CompletedJobRetentionPeriod: s.retention(),
		Queues:                      map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: tunedRiver.maxWorkers}},
	})
	require.NoError(t, err)

	ctx := context.WithoutCancel(t.Context())
	require.NoError(t, client.Start(ctx))
	stop := func() { require.NoError(t, client.Stop(ctx)) }
	t.Cleanup(stop)

	return sustainedService{
		send: func(ctx context.Context, id string) error {
			_, err := client.Insert(ctx, uniqueJob{id, payload}, &river.InsertOpts{UniqueOpts: river.UniqueOpts{ByArgs: true}})
			return err
		},
		stop:       stop,
		unfinished: `SELECT count(*) FROM river_job WHERE finalized_at IS NULL`,
		dead:       `SELECT args->>'id' FROM river_job WHERE finalized_at IS NOT NULL AND state <> 'completed'`,
	}
}
