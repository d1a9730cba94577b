package subscriber

import (
	"context"
	"database/sql"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells a subscription about the rows that other processes have committed. Notifications do that quickly
// where the database has them. A poller also asks at intervals which queues have due rows, with one query for all
// subscriptions, and wakes only those. Waking a queue makes its engine run a claim.

// watchedQueue is a subscription's queue in an [inboxstore.Store]. It learns of the rows that other processes commit
// through notifications and a shared poll.
type watchedQueue struct {
	pausableQueue
	owner            *Queues
	name             string
	cfg              *broker.InboxSettings
	poller           pollerKey
	claimedSincePoll *atomic.Int64 // rows since the last poll
}

// watch adds notifications and the shared poll to the named queue.
// routerPauses only identifies the router; see pollerKey.
func (s *Subscriber) watch(
	name string,
	cfg *broker.InboxSettings,
	source pausableQueue,
	routerPauses *pauses.Cache,
) watchedQueue {
	return watchedQueue{
		pausableQueue:    source,
		owner:            s.queues,
		name:             name,
		cfg:              cfg,
		poller:           pollerKey{interval: cfg.Poll, router: routerPauses},
		claimedSincePoll: new(atomic.Int64),
	}
}

// Claim claims rows from the underlying queue, and counts them so that the poller can recognize a busy queue; see
// busyQueueRows.
func (q watchedQueue) Claim(ctx context.Context, request queue.ClaimRequest) ([]*queue.Row, error) {
	rows, err := q.pausableQueue.Claim(ctx, request)
	q.claimedSincePoll.Add(int64(len(rows)))
	return rows, err
}

// Watch implements [queue.Watcher]. Until stop is called, it calls notified for a
// notification, and wake when a poll finds that the queue may have due rows.
func (q watchedQueue) Watch(
	ctx context.Context,
	standby *notify.Standby,
	notified, wake func(),
) (stop func()) {
	// poll requests one query for all queues, instead of waking each to claim.
	polled := &polledQueue{name: q.name, wake: wake, claimedSincePoll: q.claimedSincePoll}
	poll, stopPolling := q.owner.joinPoller(ctx, q.poller, polled)

	// The notifier calls Wake when this queue is announced, and Poll when any queue may have changed, as after a
	// reconnect. Local is the channel that this store's own appends signal.
	w := notify.Watcher{
		Queue:   q.name,
		Wake:    notified,
		Poll:    poll,
		Local:   q.Wake(),
		Standby: standby,
		Logger:  q.cfg.Logger,
	}

	stopListening := backend.Of(q.owner.db.Work()).Notifier().Watch(uow.Detach(ctx), w)

	return func() {
		stopListening()
		stopPolling()
	}
}

// spotCheckEvery is the number of polls after which one queue, in rotation, claims regardless of
// the poll's result. No queue can then stall if its claim sees rows that the poll does not, as with
// a customized claim statement.
const spotCheckEvery = 4

// busyQueueRows is the number of rows, claimed between two polls, from which a queue is woken without being polled. A
// busy queue leaves many dead index entries, which a long-running transaction keeps from being removed. The poll
// would read them all, whereas the queue's claim continues at the position where its last claim stopped.
const busyQueueRows = 8

// A poller finds the due queues of many subscriptions with one query, so that the cost of an idle
// process does not depend on its number of handlers.
type poller struct {
	timeout  timeutil.Timeout // limits each query, so that one that hangs cannot stop the polling
	owner    *Queues
	interval time.Duration
	pollNow  chan struct{} // requests a poll now
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu     sync.Mutex
	queues []*polledQueue
}

// polledQueue is one subscription's queue, as its poller sees it.
type polledQueue struct {
	name             string
	wake             func()        // makes the queue's engine claim
	claimedSincePoll *atomic.Int64 // rows since the last poll; shared with the watchedQueue
}

// pollers holds the running pollers of a store.
type pollers struct {
	mu  sync.Mutex
	all map[pollerKey]*poller
}

// pollerKey identifies the subscriptions that share a poller.
type pollerKey struct {
	interval time.Duration
	// router identifies a router by its cache. Routers do not share a poll, because a pool's hooks
	// can select a schema by the values of their contexts.
	router *pauses.Cache
}

// joinPoller adds q to the poller for key, and starts that poller if q is its first queue. The poller calls q.wake
// whenever the queue may have due rows. Calling requestPoll makes it poll immediately. Calling stop removes q, and if
// no queue is left, ends the poller and waits for it.
func (s *Queues) joinPoller(ctx context.Context, key pollerKey, q *polledQueue) (requestPoll, stop func()) {
	s.pollers.mu.Lock()
	defer s.pollers.mu.Unlock()

	p := s.pollers.all[key]
	if p == nil {
		p = &poller{owner: s, interval: key.interval, pollNow: make(chan struct{}, 1)}

		// The poller can outlive the subscription that starts it, so it keeps only that context's values, without its
		// cancellation or transaction.
		ctx, p.cancel = context.WithCancel(context.WithoutCancel(uow.Detach(ctx)))
		p.running.Go(func() { p.run(ctx) })

		if s.pollers.all == nil {
			s.pollers.all = map[pollerKey]*poller{}
		}

		s.pollers.all[key] = p
	}

	p.update(func(queues []*polledQueue) []*polledQueue { return append(queues, q) })

	return p.requestPoll, func() {
		s.pollers.mu.Lock()
		left := p.update(func(queues []*polledQueue) []*polledQueue {
			return slices.DeleteFunc(queues, func(other *polledQueue) bool { return other == q })
		})
		if left == 0 {
			delete(s.pollers.all, key)
		}
		s.pollers.mu.Unlock()

		if left == 0 {
			p.cancel()
			p.running.Wait()
		}
	}
}

// update replaces the list of queues, and returns its new length.
func (p *poller) update(change func([]*polledQueue) []*polledQueue) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queues = change(p.queues)
	return len(p.queues)
}

// snapshot returns a copy of the list of polled queues. The caller must not hold p.mu.
func (p *poller) snapshot() []*polledQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.queues)
}

// requestPoll asks for a poll now. It does not block.
func (p *poller) requestPoll() {
	select {
	case p.pollNow <- struct{}{}:
	default:
	}
}

// run polls until ctx is canceled. The first polls come sooner, because a restart often leaves messages that are due
// shortly: the wait starts at a sixteenth of the interval, and doubles up to the interval. Jitter shortens each wait
// by up to a fifth, so it never makes a poll late.
func (p *poller) run(ctx context.Context) {
	waits := timeutil.Backoff(max(p.interval/16, time.Millisecond), p.interval)
	wait := waits.NextBackOff()
	for n := 1; ; n++ {
		jitter := rand.N(wait / 5)
		sleptFully := timeutil.Sleep(ctx, wait-jitter, p.pollNow)
		if sleptFully { // a requested poll does not lengthen the wait
			wait = waits.NextBackOff()
		}

		queues := p.snapshot()
		if ctx.Err() != nil {
			return
		}
		if backend.Of(p.owner.db.Work()).IsIdle() {
			continue
		}

		if others := wakeBusy(queues); len(others) > 0 {
			p.pollOnce(ctx, others)
		}

		if n%spotCheckEvery == 0 && len(queues) > 0 {
			spotChecks := n / spotCheckEvery
			queues[spotChecks%len(queues)].wake()
		}
	}
}

// pollOnce wakes the given queues that may have due rows. If the query fails, it wakes all of them. While the query is
// slow, it wakes every queue of p. Each woken queue claims for itself, and logs its own errors.
func (p *poller) pollOnce(ctx context.Context, queues []*polledQueue) {
	var due []*polledQueue
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, finished := p.timeout.Start(ctx)
		defer finished()
		due, err = p.owner.dueQueues(ctx, queues)
	}()

	// While the query is slow, wake all queues once per interval, but at most once per second. Sleep returns false
	// when the query has finished or ctx is canceled.
	for timeutil.Sleep(ctx, max(p.interval, time.Second), done) {
		wakeAll(p.snapshot())
	}

	// The poller is stopping. With lib/pq, a canceled query on a half-open connection ends late, so wait at most a
	// second for it.
	if ctx.Err() != nil {
		timeutil.Sleep(context.Background(), time.Second, done)
		return
	}

	if err != nil {
		due = queues
	}

	wakeAll(due)
}

// wakeBusy wakes the queues that have claimed at least busyQueueRows rows since the last poll, and returns the others.
// It resets each queue's count.
func wakeBusy(queues []*polledQueue) (others []*polledQueue) {
	for _, q := range queues {
		if q.claimedSincePoll.Swap(0) >= busyQueueRows {
			q.wake()
		} else {
			others = append(others, q)
		}
	}
	return others
}

func wakeAll(queues []*polledQueue) {
	for _, q := range queues {
		q.wake()
	}
}

// dueQueues returns the queues in which a claim may find rows. The statement "list_due_queues" takes their names as a
// JSON array, and returns the positions of the due ones, counted from 1. beforePoll sets the planner's options for that
// statement, so the transaction does not need those of InNewTx.
func (s *Queues) dueQueues(ctx context.Context, queues []*polledQueue) (due []*polledQueue, err error) {
	names := make([]string, len(queues))
	for i, q := range queues {
		names[i] = q.name
	}

	err = s.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		due = nil // the transaction can be retried
		if err := s.db.RunOrDefer(ctx, s.beforePoll); err != nil {
			return err
		}

		return s.db.Each(ctx, "list_due_queues", []any{sqlrun.JSON(names)}, func(scan sqlrun.Scan) error {
			var position int
			if err := scan(&position); err != nil {
				return err
			}
			due = append(due, queues[position-1])
			return nil
		})
	}, uow.ReadOnly(), uow.At(sql.LevelReadCommitted))
	return due, err
}
