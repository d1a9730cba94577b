package subscriber

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// Subscriber runs the subscriptions of one inboxstore.Subscriber.
type Subscriber struct {
	queues *Queues

	closing       context.Context // Close cancels it
	beginClosing  context.CancelFunc
	mu            sync.Mutex     // keeps Subscribe from adding to subscriptions once Close has begun to wait
	subscriptions sync.WaitGroup // the subscriptions whose channels are still open
}

// New returns a subscriber of queues. It starts no goroutines.
func New(queues *Queues) *Subscriber {
	closing, beginClosing := context.WithCancel(context.Background())
	return &Subscriber{queues: queues, closing: closing, beginClosing: beginClosing}
}

// ErrClosed is returned by Subscribe after Close.
var ErrClosed = errors.New("inboxstore: the subscriber is closed")

// Subscribe starts an engine for each of the consumer's two queues: accepted messages and retries. Each engine's
// destination is a [deliverer], which sends to the returned channel.
//
// topic filters the retries, unless it is empty. cfg must be valid, and have its defaults. throttle is nil unless the
// consumer is throttled.
func (s *Subscriber) Subscribe(
	ctx context.Context,
	consumer, topic string,
	cfg broker.InboxSettings,
	throttle *Throttling,
) (<-chan *message.Message, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closing.Err() != nil {
		return nil, ErrClosed
	}

	// A router passes several things in the context: how its handler wants messages delivered, signals for when it begins
	// to end the subscription, stops taking messages and stops waiting for handlers, its cache of paused consumers, and
	// its readiness check of claims.
	plan := broker.InboxPlanIn(ctx)
	isEnding := broker.IsEndingIn(ctx)
	ending := broker.EndingIn(ctx)
	interrupt := broker.InterruptIn(ctx)
	routerPauses := broker.PausesIn(ctx)
	routerClaims := broker.ClaimsIn(ctx)

	topic = record.StoredTopic(topic)

	// ReportInbox tells the router which consumer and topic this subscription reads from the inbox.
	ctx, cancel := context.WithCancel(broker.ReportInbox(ctx, consumer, topic))
	out := make(chan *message.Message)
	workerSlots := make(chan struct{}, cfg.Workers)

	retries := s.queues.openRetries(consumer, topic)
	sources := map[string]queue.Source{
		consumer:                       s.queues.openQueue(consumer),
		rowformat.RetryQueue(consumer): retries,
	}

	// The listener is added now, so that new retries wake it.
	listener := s.queues.listeners.Add(ctx, consumer, topic, retries, cfg.Logger)

	var running sync.WaitGroup
	pauseCache := pausesOf(s.queues, routerPauses)
	watchdog := newWatchdog(s.queues, cfg)
	for name, stored := range sources {
		d := &deliverer{
			consumer:        consumer,
			queue:           name,
			source:          newTrackedQueue(s.queues, stored, consumer, listener),
			timeout:         cfg.HandleTimeout,
			retryPolicy:     nackPolicy(cfg),
			telemetry:       queue.NewTelemetry(queue.InboxNames(consumer), cfg.Logger, cfg.MeterProvider),
			watchdog:        watchdog,
			expiries:        s.queues.expiries,
			subscriptionCtx: ctx,
			routerIsEnding:  isEnding,
			routerInterrupt: interrupt.Done(),
			workerSlots:     workerSlots,
			out:             out,
			pauses:          pauseCache,
			plan:            plan,
		}

		d.source.installExpiryBackoff(name, cfg)

		// Until the first ack or nack, only maxInitialStarts deliveries at a time may record their start in the store.
		d.startSlots = make(chan struct{}, maxInitialStarts)
		d.firstAckOrNack = make(chan struct{})

		// Claims pass the wrappers from the outside in: notifications and the shared poll, the pause, the
		// tracking of leases, the backoff after an expired lease, and the queue itself.
		unlessPaused := pausableQueue{Source: d.source, queues: s.queues, consumer: consumer, pauses: pauseCache}
		watched := s.watch(name, &cfg, unlessPaused, routerPauses)

		settings := engineConfig(cfg, name, throttle.gate(name))
		settings.Source = watched
		settings.Destination = d
		settings.Telemetry = d.telemetry
		settings.Watcher = watched
		settings.WatcherPolls = true

		engine := queue.New(settings)
		routerClaims.Add(ctx, engine.ClaimError)

		run := func(ctx context.Context) error {
			if !throttle.awaitStart(ctx) {
				return nil
			}
			return engine.Run(ctx)
		}

		// A test can take over the loop, and run the claims one by one.
		if driver := testhook.In[testhook.Driver](ctx); driver != nil {
			run = driver.Adopt(ctx, name, func(ctx context.Context) (int, error) {
				if q, ok := stored.(retryQueue); ok {
					q.WakeUp() // makes the next claim search all due times
				}
				return queue.New(settings).RunOnce(ctx)
			})
		}

		running.Go(func() {
			if err := run(ctx); err != nil {
				logSubscriptionOutcomesUnsaved.Log(cfg.Logger, err, watermill.LogFields{"consumer": consumer})
			}
			d.inProgress.Wait()
		})
	}

	// A router cancels ctx only after its handlers have finished, which would be too late to apply CloseTimeout.
	s.subscriptions.Go(func() {
		select {
		case <-ending:
			cancel()
		case <-ctx.Done():
		}
	})

	// The alarms wake the queues when a retry is due. They run only while the consumer has a subscription.
	stopAlarms := s.queues.listeners.StartAlarms(consumer)
	s.subscriptions.Go(func() {
		defer cancel()

		// Close ends the subscription. So does the router's interrupt, because an application's wrapper of this
		// subscriber may have passed a ctx that the router cannot cancel.
		stopWatchingClose := context.AfterFunc(s.closing, cancel)
		defer stopWatchingClose()
		stopWatchingInterrupt := context.AfterFunc(interrupt, cancel)
		defer stopWatchingInterrupt()

		// The channel is closed only after the engines, their deliveries and the watchdog have finished.
		running.Wait()
		watchdog.timers.Wait()
		stopAlarms()
		close(out)
	})

	return out, nil
}

// Close ends all subscriptions and waits for them to finish. It can be called more than once.
func (s *Subscriber) Close() {
	s.mu.Lock()
	s.beginClosing()
	s.mu.Unlock()

	s.subscriptions.Wait()
}

// Throttling holds what only the subscription of a throttled consumer has.
type Throttling struct {
	Started <-chan struct{}                 // no claim runs until it is closed
	NewGate func(queue string) storage.Gate // returns the gate that replaces the claim of a queue
}

// gate returns the gate of the named queue. It returns nil if t is nil.
func (t *Throttling) gate(queue string) storage.Gate {
	if t == nil {
		return nil
	}
	return t.NewGate(queue)
}

// awaitStart waits until claims may begin, and returns false if ctx is canceled first. It does not wait if t is nil.
func (t *Throttling) awaitStart(ctx context.Context) bool {
	if t == nil {
		return true
	}

	select {
	case <-t.Started:
		return true
	case <-ctx.Done():
		return false
	}
}

// engineConfig returns the settings of the engine that delivers the named queue. gate is nil unless the consumer is
// throttled. The caller adds the source, the destination and their telemetry.
func engineConfig(c broker.InboxSettings, name string, gate storage.Gate) queue.Config {
	cfg := queue.Config{
		Owner:      queue.NewOwner(),
		Batch:      c.Batch,
		BatchBytes: cmp.Or(c.BatchBytes, queue.DefaultBatchBytes),
		PerKey:     min(queue.DefaultPerKey, c.Batch),

		// With two batches, the engine can claim one while it delivers the other. It claims at half a batch and writes
		// at an eighth, because shared transactions shrink when messages run short. Frequent writes cost little:
		// handlers usually store the results in their own transactions, so most writes need no statement.
		Refill: queue.Refill{MaxLeased: 2 * c.Batch, MinClaimRows: (c.Batch + 1) / 2, MinWriteRows: (c.Batch + 7) / 8},

		Workers:      c.Workers,
		Poll:         c.Poll,
		Lease:        c.Lease,
		Timeout:      c.HandleTimeout,
		DrainTimeout: c.CloseTimeout,
		MaxBackoff:   queue.MaxDatabaseBackoff,
	}

	// The retry queue is polled less often, because a timer wakes it for each retry that this process schedules. Most
	// retries have no time limit, so their leases are renewed for as long as they run.
	if rowformat.IsRetryQueue(name) {
		cfg.Poll = 3 * c.Poll
		cfg.Timeout = math.MaxInt64
	}

	// A gate counts every leased row as running, so a row that waited for a worker would use up the concurrency limit.
	// The engine therefore does not claim ahead of its workers, and writes each result without waiting for others.
	if gate != nil {
		cfg.Gate = gate
		cfg.Refill = queue.Refill{MaxLeased: c.Workers, MinClaimRows: 1, MinWriteRows: 1}
	}

	return cfg
}

// nackPolicy returns the backoff of a nacked message. The limit is so high that the engine does not mark the message as
// dead. The middleware around the handler counts the attempts and makes that decision.
func nackPolicy(c broker.InboxSettings) queue.RetryPolicy {
	return queue.RetryPolicy{MinDelay: c.MinRetry, MaxDelay: c.MaxRetry, MaxRejections: 1_000_000}
}
