package outboxstore

import (
	"context"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells a forwarder's engine about rows that other processes have committed, or that another forwarder has
// unblocked.

// Watch implements [queue.Watcher], with the database's notifications.
func (s *forwarderSession) Watch(ctx context.Context, standby *notify.Standby, notified, _ func()) (stop func()) {
	w := notify.Watcher{
		Queue:   notify.Outbox,
		Wake:    notified,
		Poll:    notified, // called when notifications may have been missed, such as after a reconnect
		Standby: standby,
		Logger:  s.f.cfg.Logger,
	}

	// With Local set, a commit on this store wakes this forwarder directly and sends no notification. A forwarder with
	// a filter must not set it, because the new rows may be for a forwarder in another process.
	if s.f.cfg.Topics.filter().SelectsAll() {
		w.Local = s.Wake()
	}

	// The watch lasts for the whole run, so it must not use a transaction that ctx carries.
	return backend.Of(s.f.outbox.UnitOfWork()).Notifier().Watch(uow.Detach(ctx), w)
}

// forwarderPeers are the forwarders that are running on the same store. The store's wake channel
// delivers each signal to only one of them, which passes it on to the others.
type forwarderPeers struct {
	mu      sync.Mutex
	engines []*queue.Engine
}

// peersByStore holds the peers of each store that has a running forwarder. A store is identified by
// its wake channel, which a wrapper shares with the store that it wraps.
var peersByStore = struct {
	sync.Mutex
	m map[<-chan struct{}]*forwarderPeers
}{m: map[<-chan struct{}]*forwarderPeers{}}

// joinPeers adds the session to the peers of its store until leave is called.
func (s *forwarderSession) joinPeers() (leave func()) {
	storeWake := s.Wake()

	peersByStore.Lock()
	defer peersByStore.Unlock()

	if peersByStore.m[storeWake] == nil {
		peersByStore.m[storeWake] = &forwarderPeers{}
	}

	p := peersByStore.m[storeWake]
	p.mu.Lock()
	defer p.mu.Unlock()

	s.peers = p
	p.engines = append(p.engines, s.engine)

	return func() {
		peersByStore.Lock()
		defer peersByStore.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()

		p.engines = slices.DeleteFunc(p.engines, func(e *queue.Engine) bool { return e == s.engine })
		if len(p.engines) == 0 {
			delete(peersByStore.m, storeWake)
		}
	}
}

// WakePeers implements [queue.Peers]. It makes the other forwarders of the store claim without waiting for their next
// poll.
func (s *forwarderSession) WakePeers() {
	if s.peers == nil {
		return
	}

	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()

	for _, e := range s.peers.engines {
		if e != s.engine {
			e.ClaimNow()
		}
	}
}

// LeasesEnded implements [queue.Peers]. It does nothing if the forwarder has no topic filter.
func (s *forwarderSession) LeasesEnded(leases []queue.Lease) {
	if !s.f.usesFilter() {
		return
	}

	// With a filter, the store's search for keys with claimable rows is slow. Its next claim looks up the next rows of
	// these keys directly.
	keys := s.engine.OrderingKeys(leases)
	storeapi.OutboxOf(s.f.outbox).ExamineKeys(keys)

	if len(keys) > 0 { // a key's next row may belong to another forwarder
		s.WakePeers()
	}
}
