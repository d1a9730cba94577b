package outboxstore

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file applies paused topics to a forwarder. An operator stores a pause in the database, and each forwarder reads
// the pauses through a cache that expires after a few seconds. Claims exclude the paused topics.
//
// Rows that were claimed before the pause are unclaimed: released in a way that also undoes the attempt that their
// claim has counted. A message that was never passed to a publisher then stays cancelable.

// pausedTopics tracks the pauses that apply to one forwarder; see [Store.Pause]. It reports no
// pauses until [pausedTopics.use] gives it a store. The forwarder of an inbox queue never gets one.
type pausedTopics struct {
	topics      storage.TopicFilter // ForwarderConfig.Topics
	logger      watermill.LoggerAdapter
	cache       atomic.Pointer[pauses.Cache] // nil until there is a store
	mu          sync.Mutex                   // serializes updates of last, so that each change is logged once
	last        atomic.Pointer[pauseState]   // the newest state
	atLastClaim atomic.Pointer[pauseState]   // the state that the last claim used
}

// pauseState is a snapshot of the cache, applied to the forwarder's topics. It is immutable.
type pauseState struct {
	names    []string            // the pauses that match a topic of the forwarder
	filter   storage.TopicFilter // the forwarder's topics, without the paused ones
	snapshot *pauses.Snapshot    // nil before the first read
}

func newPausedTopics(cfg ForwarderConfig) *pausedTopics {
	p := &pausedTopics{topics: cfg.Topics.filter(), logger: cfg.Logger}
	p.last.Store(&pauseState{filter: p.topics})
	p.atLastClaim.Store(p.last.Load())
	return p
}

// use makes p read the pauses of store, unless p already has a store.
func (p *pausedTopics) use(store pauses.Source) { p.cache.CompareAndSwap(nil, pauses.NewCache(store)) }

// cached returns the last state, and whether it can be used without a query.
func (p *pausedTopics) cached() (state *pauseState, usable bool) {
	state = p.last.Load()
	if state.snapshot == nil {
		hasNoStore := p.cache.Load() == nil // then there are no pauses to read
		return state, hasNoStore
	}
	return state, state.snapshot.Usable()
}

// current returns the pauses. If the last state has expired, it reads them from the store, logs each pause and resume
// since that state, and stores the new state in p.last.
func (p *pausedTopics) current(ctx context.Context) (*pauseState, error) {
	if state, usable := p.cached(); usable {
		return state, nil
	}

	cache := p.cache.Load()

	// Despite its name, Usable queries the store and refreshes the cache. Detach keeps that query out of any
	// transaction that ctx carries.
	if _, err := cache.Usable(uow.Detach(ctx)); err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	// Several goroutines can refresh the cache concurrently. Each takes the cache's newest snapshot under the lock,
	// instead of its own query's result, so that a slow goroutine cannot replace a newer state with an older one.
	before := p.last.Load()
	snapshot := cache.Last()
	if snapshot == before.snapshot {
		return before, nil
	}

	state := &pauseState{snapshot: snapshot}
	for _, name := range snapshot.Names {
		// This also skips an invalid name, which only another program can have stored.
		affectsForwarder := !p.topics.And(storage.OnlyTopics(name)).None()
		if affectsForwarder {
			state.names = append(state.names, name)
		}
	}
	state.filter = p.topics.And(storage.ExceptTopics(state.names...))

	p.logChanges(before, state)
	p.last.Store(state)
	return state, nil
}

// logChanges logs the pauses that began or ended between two states. It also warns when the pauses become unreadable,
// for example without their table, because the forwarder then ignores them.
func (p *pausedTopics) logChanges(before, after *pauseState) {
	wasUnreadable := before.snapshot != nil && before.snapshot.Unsupported != nil
	if err := after.snapshot.Unsupported; err != nil && !wasUnreadable {
		logPausesUnreadable.Log(p.logger, watermill.LogFields{"cause": err.Error()})
	}

	for _, name := range after.names {
		if !slices.Contains(before.names, name) {
			logTopicPaused.Log(p.logger, watermill.LogFields{"topic": name})
		}
	}

	for _, name := range before.names {
		if !slices.Contains(after.names, name) {
			logTopicResumed.Log(p.logger, watermill.LogFields{"topic": name})
		}
	}
}

// isPaused reports whether the row's topic is paused.
func (s *pauseState) isPaused(it *leasedItem) bool {
	return len(s.names) > 0 && !s.filter.Selects(it.claimed.Envelope.Topic)
}

// claimRows calls the source's Claim method for the topics that are not paused. It also returns the
// pauses that applied to the claim.
//
// It records those pauses in atLastClaim, from which the next claim and [forwarderRun.watchPauses] detect a change.
// speculative tells the store that no commit or notification has announced rows, so it can begin with a cheap read.
func (f *Forwarder) claimRows(ctx context.Context, request ClaimRequest, speculative bool) ([]Claimed, *pauseState, error) {
	p := f.paused
	state, err := p.current(ctx)
	if err != nil {
		return nil, nil, err
	}

	opts := storage.Options{Filter: state.filter, Speculative: speculative, Gate: f.gate}

	// A wrapper may hide the store's Pauses method. The wrapped store then calls adopt with itself, from Claim.
	if !f.servesInbox() && p.cache.Load() == nil {
		opts.Unpaused = p.adopt
	}

	// The store remembers for each filter where its claims stopped. After a pause or resume, a position from earlier
	// use of the filter is outdated, so tell the store to drop the positions and search all rows.
	if before := p.atLastClaim.Load().filter; before != state.filter {
		opts.FormerFilter = &before
	}

	claimed, err := f.source.Claim(storage.WithOptions(ctx, opts), request)
	if err != nil {
		return nil, nil, err
	}

	if state.snapshot == nil {
		state = p.last.Load() // the store may have called adopt
	}

	p.atLastClaim.Store(state)
	return claimed, state, nil
}

// adopt makes p read the pauses of store, and returns the topics that are not paused. If a wrapper
// hides the store's Pauses method, the store calls adopt during the forwarder's first claim.
func (p *pausedTopics) adopt(ctx context.Context, store pauses.Source) (storage.TopicFilter, error) {
	p.use(store)
	state, err := p.current(ctx)
	if err != nil {
		return storage.TopicFilter{}, err
	}
	return state.filter, nil
}

// releaseIfPaused reports whether the row must not be published because its topic is paused, or because the
// pauses have expired and cannot be read. It then releases the affected rows.
func (s *session) releaseIfPaused(it *leasedItem) bool {
	state, usable := s.f.paused.cached()
	if !usable {
		s.mu.Lock()
		queued := it.isQueued()
		s.mu.Unlock()

		// If the query below failed for an earlier row, all queued rows were released. The workers still take those
		// rows from their queue, and must not repeat the failing query for each one.
		if !queued {
			return true
		}

		var err error
		state, err = s.f.paused.current(s.runCtx)
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()

			// Any topic may be paused, so release all queued rows. RunOnce returns pauseErr to its caller.
			s.pauseErr = err
			s.unclaim(func(*leasedItem) bool { return true })
			return true
		}
	}

	if !state.isPaused(it) {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if it.isQueued() {
		s.unclaim(state.isPaused)
	}

	return true
}

// unclaim buffers a release for the queued rows that match, and for the later rows of their ordering keys. It marks
// them as done, so that the workers skip them, and wakes the goroutine that writes the buffer. That write undoes the
// attempts that their claims have counted. The caller must hold s.mu.
func (s *session) unclaim(match func(*leasedItem) bool) {
	// A later row of a key may have a topic that is not paused, but must not overtake the paused row. The first loop
	// therefore finds the lowest matching Seq of each key, and the second also releases the rows after it.
	firstMatches := map[string]int64{}
	firstMatchOfKey := func(it *leasedItem) int64 {
		if seq, found := firstMatches[it.claimed.Envelope.OrderingKey]; found {
			return seq
		}
		return math.MaxInt64
	}

	for seq, it := range s.held {
		if key := it.claimed.Envelope.OrderingKey; key != "" && it.isQueued() && match(it) {
			firstMatches[key] = min(firstMatchOfKey(it), seq)
		}
	}

	for seq, it := range s.held {
		followsMatch := seq > firstMatchOfKey(it)
		if it.isQueued() && (match(it) || followsMatch) {
			it.done = true
			it.unclaimed = true
			s.unwritten.unclaim = append(s.unwritten.unclaim, Release{Lease: it.claimed.Lease})
			s.outcomesAdded.signal()
		}
	}
}

// watchPauses applies pauses and resumes while the forwarder is not claiming, until ctx is canceled.
// It queries the database only while a topic is paused or rows are leased.
//
// It unclaims the queued rows of paused topics, and wakes the claim loop if the pauses differ from those of the last
// claim. It checks twice per lifetime of the cache, so it notices a change at most 1.5 lifetimes later, plus the time
// of the query.
func (r *forwarderRun) watchPauses(ctx context.Context) {
	p := r.f.paused
	for timeutil.Sleep(ctx, pauses.MaxAge/2) {
		r.mu.Lock()
		idle := len(r.held) == 0
		r.mu.Unlock()

		// Also check the last claim's pauses. Another goroutine may have read a resume into p.last, but the claim loop
		// must still be woken for the resumed topic.
		if idle && len(p.atLastClaim.Load().names) == 0 && len(p.last.Load().names) == 0 {
			continue
		}

		state, err := p.current(ctx)
		if err != nil {
			continue // the next claim logs the error
		}

		if len(state.names) > 0 {
			r.mu.Lock()
			r.unclaim(state.isPaused)
			r.mu.Unlock()
		}

		// No commit announces the rows of a resumed topic, so wake the claim loop.
		if state.filter != p.atLastClaim.Load().filter {
			r.claimNow.signal()
		}
	}
}
