package outboxstore

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/notify"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file wakes an idle forwarder when rows may have become due: after a commit in this process,
// after a notification from another process, or when another forwarder has unblocked an ordering key.

// watchedQueue is an inbox queue whose store watches the database on the forwarder's behalf. A notification is the
// database's signal that another process has committed rows.
type watchedQueue interface {
	// Watch calls notified for each notification, and wake when the queue may have due rows for
	// another reason, until stop is called. The store also polls for the queue, so an idle forwarder
	// does not have to.
	Watch(ctx context.Context, standby *notify.Standby, notified, wake func()) (stop func())
}

// recheckAfter is the time from the last notification to one extra claim.
//
// The claim that directly follows a notification may resume at the due time where the last claim stopped. It then
// skips a new row with an earlier due time, such as a backdated or replayed one. After [cursor.FullEvery], a claim
// searches all due times again, so the extra claim finds that row. It also covers the notifications that this
// forwarder has left to other replicas.
//
// A claim that finds rows postpones the extra claim, because a busy queue can have a longer interval between its
// searches of all due times.
const recheckAfter = cursor.FullEvery * 5 / 4

// watchCommits makes the commits of other processes wake the forwarder, until stop is called. It sets r.standby, and
// r.recheckTimer, the timer of the extra claim that [recheckAfter] describes.
func (r *forwarderRun) watchCommits(ctx context.Context) (stop func()) {
	r.recheckTimer = time.AfterFunc(math.MaxInt64, r.claimNow.signal) // does not fire until a notification resets it

	// The standby decides whether this replica claims after a notification, or leaves that to others. It may rely
	// only on replicas that can claim the same rows, so the topic filter names its group of replicas.
	r.standby = notify.NewStandby(r.f.cfg.Topics.filter().ReplicaGroup())

	unsubscribe := r.subscribeToNotifications(ctx, func() {
		if r.standby.Notified() { // also records the notification
			r.claimNow.signal()
		}
		r.recheckTimer.Reset(recheckAfter)
	})

	return func() {
		unsubscribe()
		r.recheckTimer.Stop()
	}
}

// subscribeToNotifications calls notified for each notification about the forwarder's queue, until stop is called.
//
// It sets r.sourcePolls if the inbox polls for this queue.
func (r *forwarderRun) subscribeToNotifications(ctx context.Context, notified func()) (stop func()) {
	if queue, ok := r.f.source.(watchedQueue); ok {
		r.sourcePolls = true
		return queue.Watch(ctx, r.standby, notified, r.claimNow.signal)
	}

	if r.f.servesInbox() { // a queue in memory, which no other process can change
		return func() {}
	}

	w := notify.Watcher{
		Queue:   notify.Outbox,
		Wake:    notified,
		Poll:    notified, // called when notifications may have been missed, such as after a reconnect
		Standby: r.standby,
		Logger:  r.f.cfg.Logger,
	}

	// With Local set, a commit on this store wakes this forwarder directly and sends no notification. A forwarder with
	// a filter must not set it, because the new rows may be for a forwarder in another process.
	if r.f.cfg.Topics.filter().SelectsAll() {
		w.Local = r.f.source.Wake()
	}

	// The watch lasts for the whole run, so it must not use a transaction that ctx carries.
	return backend.Of(r.f.outbox.UnitOfWork()).Notifier().Watch(uow.Detach(ctx), w)
}

// quickPollCount is the number of polls with a shortened interval after a claim that found rows. The interval starts at
// ForwarderConfig.Poll/16, and doubles with each poll.
const quickPollCount = 4

// pollInterval returns the time until the next poll, after idleClaims consecutive claims have found no rows.
func (r *forwarderRun) pollInterval(idleClaims int) time.Duration {
	if r.sourcePolls && idleClaims >= quickPollCount {
		return math.MaxInt64 // the inbox's shared poll wakes the forwarder
	}

	shortest := max(r.f.cfg.Poll>>quickPollCount, time.Millisecond)
	return outage.Backoff(shortest, r.f.cfg.Poll, idleClaims)
}

// forwarderPeers are the outbox forwarders that are running on the same store. The store's wake channel
// delivers each signal to only one of them, which passes it on to the others.
type forwarderPeers struct {
	mu           sync.Mutex
	claimSignals []wakeSignal
}

// peersByStore holds the peers of each store that has a running forwarder. A store is identified by
// its wake channel, which a wrapper shares with the store that it wraps.
var peersByStore = struct {
	sync.Mutex
	m map[<-chan struct{}]*forwarderPeers
}{m: map[<-chan struct{}]*forwarderPeers{}}

// joinPeers adds the session to the peers of its store until leave is called.
func (s *forwarderSession) joinPeers() (leave func()) {
	if s.f.servesInbox() { // an inbox queue has its own wake channel
		return func() {}
	}

	storeWake := s.f.source.Wake()

	peersByStore.Lock()
	defer peersByStore.Unlock()

	if peersByStore.m[storeWake] == nil {
		peersByStore.m[storeWake] = &forwarderPeers{}
	}

	p := peersByStore.m[storeWake]
	p.mu.Lock()
	defer p.mu.Unlock()

	s.peers = p
	p.claimSignals = append(p.claimSignals, s.claimNow)

	return func() {
		peersByStore.Lock()
		defer peersByStore.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()

		p.claimSignals = slices.DeleteFunc(p.claimSignals, func(w wakeSignal) bool { return w == s.claimNow })
		if len(p.claimSignals) == 0 {
			delete(peersByStore.m, storeWake)
		}
	}
}

// wakePeers makes the other forwarders of the store claim without waiting for their next poll.
func (s *forwarderSession) wakePeers() {
	if s.peers == nil {
		return
	}

	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()

	for _, w := range s.peers.claimSignals {
		if w != s.claimNow {
			w.signal()
		}
	}
}

// awaitRows waits until new rows may be due, for at most d. If it receives the store's wake signal, it also wakes the
// store's other forwarders, which cannot receive the same signal.
//
// announced is true if the store's signal or s.claimNow has ended the wait. It is false if d has passed, an ordering
// key was unblocked, or ctx was canceled. There may then be no row, so the next claim can begin with a cheap check.
func (s *forwarderSession) awaitRows(ctx context.Context, d time.Duration) (announced bool) {
	select {
	case <-s.f.source.Wake():
		s.wakePeers()
		return true
	case <-s.claimNow:
		return true
	case <-s.rowsUnblocked:
	case <-time.After(d):
	case <-ctx.Done():
	}

	return false
}
