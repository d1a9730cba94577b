package outboxstore

import (
	"context"
	"slices"
	"sync"
	"time"
)

// peers are the outbox forwarders that are running on the same store. The store's wake channel
// delivers each signal to only one of them, which passes it on to the others.
type peers struct {
	mu    sync.Mutex
	wakes []wake
}

// peersByStore holds the peers of each store that has a running forwarder. A store is identified by
// its wake channel, which a wrapper shares with the store that it wraps.
var peersByStore = struct {
	sync.Mutex
	m map[<-chan struct{}]*peers
}{m: map[<-chan struct{}]*peers{}}

// joinPeers adds the session to the peers of its store until leave is called.
func (s *session) joinPeers() (leave func()) {
	if s.f.subject.consumer != "" { // an inbox queue has its own wake channel
		return func() {}
	}
	store := s.f.source.Wake()
	if store == nil {
		return func() {}
	}
	peersByStore.Lock()
	defer peersByStore.Unlock()
	if peersByStore.m[store] == nil {
		peersByStore.m[store] = &peers{}
	}
	p := peersByStore.m[store]
	p.mu.Lock()
	defer p.mu.Unlock()
	s.peers, p.wakes = p, append(p.wakes, s.again)
	return func() {
		peersByStore.Lock()
		defer peersByStore.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.wakes = slices.DeleteFunc(p.wakes, func(w wake) bool { return w == s.again }); len(p.wakes) == 0 {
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
		if w != s.again {
			w.signal()
		}
	}
}

// awaitRows waits until new rows may be due, for at most d.
func (s *session) awaitRows(ctx context.Context, d time.Duration) {
	select {
	case <-s.f.source.Wake():
		s.wakePeers()
	case <-s.again:
	case <-time.After(d):
	case <-ctx.Done():
	}
}
