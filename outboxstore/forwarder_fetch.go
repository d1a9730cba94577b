package outboxstore

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/notify"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// fetch claims rows and queues them for the workers until ctx is canceled.
func (r *forwarderRun) fetch(ctx context.Context) {
	cfg := r.f.cfg
	maxRows := cfg.Batch

	idleClaims := 0 // the more there are, the longer the wait for the next poll
	if r.sourcePolls {
		idleClaims = quickPolls // the inbox's shared poll covers the startup
	}

	// A claim is speculative if no commit or notification has announced rows. The store may then
	// check for rows with a cheap read before it opens a transaction.
	speculative := false

	var failures failureStreak
	var timeout timeutil.Timeout
	for ctx.Err() == nil {
		limit, perKey, wait := r.nextClaim()
		if limit == 0 {
			timeutil.Sleep(ctx, wait, r.roomFreed, r.claimNow)
			continue
		}
		limit = min(limit, maxRows)

		claimCtx, endClaim := timeout.Start(ctx)
		r.unblocked.clear() // this claim sees every outcome that is written by now
		items, err := r.claim(claimCtx, limit, perKey, speculative)
		endClaim()
		speculative = false
		if err != nil {
			if ctx.Err() == nil {
				backoff := failures.failed(r.f, logClaimFailed, err)
				timeutil.Sleep(ctx, backoff)
			}
			continue
		}
		failures.recovered(r.f, logClaimRecovered)

		reachedLimit := len(items) == limit
		maxRows = cfg.Batch
		if total, _ := totalAndLargestBytes(slices.Values(items)); total >= cfg.BatchBytes {
			// The claim reached its byte limit, so ask for fewer rows next time. Requesting rows
			// that do not fit is costly: the database locks each of them, and MySQL also reads its
			// payload to measure it.
			reachedLimit = true
			maxRows = 2 * len(items)
		}

		if len(items) > 0 {
			idleClaims = 0
			r.lastClaimKeys = distinctKeys(items)

			// Postpone the extra claim that follows a notification, if one is pending; see recheckAfter.
			if wasPending := r.recheck.Stop(); wasPending {
				r.recheck.Reset(recheckAfter)
			}
		}

		workersBusy := r.enqueue(ctx, items)
		if len(items) > 0 {
			r.standby.Claimed(workersBusy)
		}

		// The gate of a throttled consumer times the claims, to apply its rate and concurrency limits.
		if r.f.gate != nil {
			r.awaitGate(ctx)
			continue
		}

		if reachedLimit { // more rows may be due
			continue
		}

		// Wait until new rows are committed, a row that blocked its ordering key is finished, or the
		// next poll is due.
		announced := r.awaitRows(ctx, r.pollAfter(idleClaims))
		speculative = !announced
		idleClaims++
	}
}

// refillThresholds holds the thresholds that keep the workers supplied with rows.
type refillThresholds struct {
	maxHeld  int // the forwarder leases at most this many rows
	minClaim int // a claim waits until it can lease this many rows
	minWrite int // this many published rows are written without waiting for more
}

// refillOf returns the thresholds for a claim size. A forwarder uses large steps, which save
// statements. An inbox subscriber uses smaller ones, because its shared transactions shrink when
// messages run short. Its handlers usually store the results, so most writes need no statement.
func refillOf(of subject, batch int) refillThresholds {
	if of.consumer == "" {
		return refillThresholds{maxHeld: 2 * batch, minClaim: batch, minWrite: (batch + 1) / 2}
	}
	return refillThresholds{maxHeld: 2 * batch, minClaim: (batch + 1) / 2, minWrite: (batch + 7) / 8}
}

// nextClaim returns the row limits for the next claim. A limit of 0 means that the caller must not claim
// yet, and should ask again after wait or when leased rows have been finished.
func (r *forwarderRun) nextClaim() (limit, perKey int, wait time.Duration) {
	cfg := r.f.cfg
	r.mu.Lock()
	defer r.mu.Unlock()

	if wait := r.broker.ClaimDelay(time.Now()); wait > 0 {
		return 0, 0, wait
	}

	// During a broker outage, claim only a few rows, one per ordering key, to test whether it has ended.
	if inOutage := r.broker.Trips() > 0; inOutage {
		if r.queuedEntries > 0 { // a probe of the broker is in progress
			return 0, 0, cfg.Poll
		}
		return min(outage.Probes, cfg.Batch), 1, 0
	}

	room := min(cfg.Batch, r.f.refill.maxHeld-len(r.held))
	if room < r.f.refill.minClaim || r.atByteLimit() {
		return 0, 0, cfg.Poll
	}

	// With few ordering keys, give each key a larger share of the claim. Otherwise a key would
	// spend more time waiting for claims than publishing.
	return room, max(cfg.PerKey, cfg.Batch/max(1, r.lastClaimKeys)), 0
}

// atByteLimit reports whether the rows that this forwarder has leased add up to BatchBytes, in
// which case it must not claim more. The largest row is not counted, so that one slow, oversized
// message does not stop all others. The caller must hold r.mu.
func (r *forwarderRun) atByteLimit() bool {
	total, largest := totalAndLargestBytes(maps.Values(r.held))
	return total-largest >= r.f.cfg.BatchBytes
}

func totalAndLargestBytes(items iter.Seq[*leasedItem]) (total, largest int64) {
	for it := range items {
		total += it.bytes
		largest = max(largest, it.bytes)
	}
	return total, largest
}

// distinctKeys returns the number of distinct ordering keys in items, or len(items) if any item has
// no ordering key.
func distinctKeys(items []*leasedItem) int {
	keys := map[string]bool{}
	for _, it := range items {
		key := it.claimed.Envelope.OrderingKey
		if key == "" {
			return len(items)
		}
		keys[key] = true
	}

	return len(keys)
}

// watchedQueue is an inbox queue whose store watches the database on the forwarder's behalf.
type watchedQueue interface {
	// Watch calls notified for each notification, and wake when the queue may have due rows for
	// another reason, until stop is called. If polled is true, the store also polls for the queue, so
	// an idle forwarder does not have to.
	Watch(ctx context.Context, standby *notify.Standby, notified, wake func()) (stop func(), polled bool)
}

// recheckAfter is the time from the last notification to one more claim. The claim that directly
// follows a notification may resume an earlier scan, and then skips backdated or replayed rows. By
// this time, the scan's marks have expired; see [cursor.FullEvery]. This claim also covers the
// notifications that a forwarder on standby has skipped. A claim that finds rows postpones it,
// because the marks of a busy queue can last longer.
const recheckAfter = cursor.FullEvery * 5 / 4

// watch makes the commits of other processes wake the forwarder, until stop is called.
func (r *forwarderRun) watch(ctx context.Context) (stop func()) {
	r.recheck = time.AfterFunc(math.MaxInt64, r.claimNow.signal)
	r.standby = notify.NewStandby(fmt.Sprintf("%#v", r.f.cfg.Topics.filter()))
	unsubscribe := r.subscribe(ctx, func() {
		if r.standby.Notified() {
			r.claimNow.signal()
		}
		r.recheck.Reset(recheckAfter)
	})

	return func() {
		unsubscribe()
		r.recheck.Stop()
	}
}

// subscribe calls notified for each notification about the forwarder's queue, until stop is called.
func (r *forwarderRun) subscribe(ctx context.Context, notified func()) (stop func()) {
	if queue, ok := r.f.source.(watchedQueue); ok && r.f.servesInbox() {
		stop, r.sourcePolls = queue.Watch(ctx, r.standby, notified, r.claimNow.signal)
		return stop
	}

	store, ok := r.f.source.(interface{ UnitOfWork() *uow.UnitOfWork }) // also matches a wrapped store
	if !ok || store.UnitOfWork() == nil {
		return func() {}
	}

	w := notify.Watcher{
		Queue:   notify.Outbox,
		Wake:    notified,
		Poll:    notified,
		Standby: r.standby,
		Logger:  r.f.cfg.Logger,
	}
	if r.f.cfg.Topics.filter().All() { // otherwise another process may forward the store's rows
		w.Local = r.f.source.Wake()
	}

	return backend.Of(store.UnitOfWork()).Notifier().Watch(uow.Detach(ctx), w)
}

// quickPolls is the number of polls that follow a claim that found rows. Their interval doubles
// from Poll/16.
const quickPolls = 4

// pollAfter returns the time until the next poll, after the given number of claims without rows.
func (r *forwarderRun) pollAfter(empty int) time.Duration {
	if r.sourcePolls && empty >= quickPolls {
		return math.MaxInt64 // the inbox's shared poll wakes the forwarder
	}

	shortest := max(r.f.cfg.Poll>>quickPolls, time.Millisecond)
	return outage.Backoff(shortest, r.f.cfg.Poll, empty)
}

// forwarderPeers are the outbox forwarders that are running on the same store. The store's wake channel
// delivers each signal to only one of them, which passes it on to the others.
type forwarderPeers struct {
	mu    sync.Mutex
	wakes []wakeSignal
}

// peersByStore holds the peers of each store that has a running forwarder. A store is identified by
// its wake channel, which a wrapper shares with the store that it wraps.
var peersByStore = struct {
	sync.Mutex
	m map[<-chan struct{}]*forwarderPeers
}{m: map[<-chan struct{}]*forwarderPeers{}}

// joinPeers adds the session to the peers of its store until leave is called.
func (s *session) joinPeers() (leave func()) {
	if s.f.servesInbox() { // an inbox queue has its own wake channel
		return func() {}
	}

	store := s.f.source.Wake()
	if store == nil {
		return func() {}
	}

	peersByStore.Lock()
	defer peersByStore.Unlock()

	if peersByStore.m[store] == nil {
		peersByStore.m[store] = &forwarderPeers{}
	}

	p := peersByStore.m[store]
	p.mu.Lock()
	defer p.mu.Unlock()

	s.peers = p
	p.wakes = append(p.wakes, s.claimNow)
	return func() {
		peersByStore.Lock()
		defer peersByStore.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wakes = slices.DeleteFunc(p.wakes, func(w wakeSignal) bool { return w == s.claimNow })
		if len(p.wakes) == 0 {
			delete(peersByStore.m, store)
		}
	}
}

// wakePeers makes the other forwarders of the store claim early.
func (s *session) wakePeers() {
	if s.peers == nil {
		return
	}

	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()

	for _, w := range s.peers.wakes {
		if w != s.claimNow {
			w.signal()
		}
	}
}

// awaitRows waits until new rows may be due, for at most d. It reports whether a signal has announced them.
func (s *session) awaitRows(ctx context.Context, d time.Duration) (announced bool) {
	select {
	case <-s.f.source.Wake():
		s.wakePeers()
		return true
	case <-s.claimNow:
		return true
	case <-s.unblocked:
	case <-time.After(d):
	case <-ctx.Done():
	}

	return false
}
