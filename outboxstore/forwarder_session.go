package outboxstore

import (
	"context"
	"errors"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
)

// forwarderSession is one call of Run or RunOnce. It gives that call's engine everything that is particular to an outbox
// and a broker:
//
//   - forwarder_publish.go makes it the [queue.Destination] and the [queue.Grouper].
//   - forwarder_acks.go waits for the handlers on a GoChannel.
//   - forwarder_outage.go turns publish errors into results, and makes it the [queue.Supervisor].
//   - forwarder_topics.go makes it the [queue.Source], which leaves out paused and excluded topics.
//   - forwarder_wake.go makes it the [queue.Watcher], and connects it to its [queue.Peers].
type forwarderSession struct {
	engineSource

	f      *Forwarder
	engine *queue.Engine
	runCtx context.Context // canceled when the drain begins, before publish calls are canceled
	peers  *forwarderPeers // nil in RunOnce

	awaitsAcks bool // false in RunOnce; see [forwarderSession.audienceOf]

	mu              sync.Mutex
	outageDetector  *outage.Detector
	failureThrottle *outage.Throttle   // delays the rows that are likely to fail during a partial outage
	undecided       []undecidedFailure // failures that may be due to the message or to the broker

	// RunOnce returns these errors.
	brokerErr error // the error that stopped publishing; nil once the broker responds
	pauseErr  error // why the pauses could not be read before a publish
}

func newSession(ctx context.Context, f *Forwarder) *forwarderSession {
	cfg := &f.cfg
	s := &forwarderSession{
		store: f.outbox, keepCompleted: !cfg.DeleteForwarded,
		f:               f,
		runCtx:          ctx,
		outageDetector:  outage.NewDetector(cfg.outageConfig()),
		failureThrottle: outage.NewThrottle(cfg.outageConfig()),
	}

	s.engine = queue.New(queue.Config{
		Source:      s,
		Destination: s,
		Telemetry:   f.telemetry,
		Supervisor:  s,
		Grouper:     s,
		Watcher:     s,
		Peers:       s,
		IsIdle:      s.isIdle,

		Owner:      cfg.Owner,
		Topics:     cfg.Topics.filter(),
		Batch:      cfg.Batch,
		BatchBytes: cfg.BatchBytes,
		PerKey:     cfg.PerKey,

		// With two batches, the engine can claim one while it publishes the other. It waits for room for a whole batch,
		// and for half a batch of results. Those large steps save statements.
		Refill: queue.Refill{MaxLeased: 2 * cfg.Batch, MinClaimRows: cfg.Batch, MinWriteRows: (cfg.Batch + 1) / 2},

		Workers:         cfg.Workers,
		OptionalWorkers: f.optionalWorkers,

		Poll:         cfg.Poll,
		Lease:        cfg.Lease,
		Timeout:      cfg.PublishTimeout,
		DrainTimeout: cfg.DrainTimeout,
		MaxBackoff:   min(queue.MaxDatabaseBackoff, cfg.MaxPause),
		CostlyWrites: true,

		// [Store.Cancel] requires a row without attempts, but every claim counts one. A message that was never passed
		// to the publisher must stay cancelable.
		UndoUnusedAttempts: true,
	})

	return s
}

// run runs the engine, and applies pauses and resumes, until ctx is canceled or the schema version changes.
func (s *forwarderSession) run(ctx context.Context) error {
	s.awaitsAcks = true

	// The store signals a commit to only one of its forwarders, which then wakes the others, its peers.
	leavePeers := s.joinPeers()
	defer leavePeers()

	var background sync.WaitGroup
	defer background.Wait()

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.f.topicPauses.stopRun.Store(&stop)

	background.Go(func() { s.watchPauses(ctx) })
	if table := storeapi.OutboxOf(s.f.outbox).Pauses; table != nil {
		background.Go(func() { table.RemoveEnded(ctx, s.f.cfg.Logger) })
	}

	err := s.engine.Run(ctx)
	if cause := context.Cause(ctx); errors.As(cause, new(schema.VersionError)) {
		return errors.Join(cause, err)
	}
	return err
}

// isIdle reports whether a poll can be skipped. A claim also notices and logs the pauses of topics.
func (s *forwarderSession) isIdle() bool {
	return s.f.topicPauses.cache.Last().IsStillEmpty() && backend.Of(s.f.outbox.UnitOfWork()).IsIdle()
}
