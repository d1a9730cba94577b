package outboxstore

import (
	"context"
	"errors"
	"sync"
	"time"
)

// session is what one Run or RunOnce holds: the rows under lease, and what became of them. Its
// methods are safe for concurrent use.
type session struct {
	f *Forwarder

	mu        sync.Mutex
	held      map[int64]*item // by number; until the outcome is in the table
	out       outcomes        // to be written
	published int64
	verdict   verdict
	ending    context.Context // ends before the publisher's does, at the beginning of the drain
	cuts      map[int64]int   // how often the broker was down for a row that is not published yet
	renewed   time.Time       // when the leases were claimed or renewed last

	writing sync.Mutex // one write at a time: renewal and outcome would lock rows in different order
	changed wake       // something is to be written
	room    wake       // something has been written, so fewer rows are held
	again   wake       // more may be due than the last claim saw: a key went on, or the broker is back
}

func newSession(ctx context.Context, f *Forwarder) *session {
	return &session{f: f, ending: ctx, held: map[int64]*item{}, cuts: map[int64]int{}, changed: newWake(), room: newWake(), again: newWake()}
}

// claim leases rows and takes them into the session.
func (s *session) claim(ctx context.Context, limit, perKey int) ([]*item, error) {
	start := time.Now() // before the database's clock is read, so the lease lasts at least as long as is reckoned here
	claimed, err := s.f.source.Claim(ctx, ClaimRequest{
		Owner: s.f.cfg.Owner, Limit: limit, Lease: s.f.cfg.Lease, PerKey: min(perKey, limit), MaxBytes: s.f.cfg.BatchBytes,
	})
	if err != nil {
		return nil, err
	}
	s.f.metrics.Claim.Since(ctx, start, s.f.subject.consumer)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		s.renewed = start
	}
	items := make([]*item, 0, len(claimed))
	behind := map[string]bool{} // ordering keys whose first row is still being published
	for _, c := range claimed {
		key := c.Envelope.OrderingKey
		if earlier := s.held[c.Lease.Seq]; earlier != nil && !earlier.started.IsZero() {
			// Its lease has run out while a publisher of this process still has it: the publisher hangs, or the
			// database was away and the lease could not be renewed. Another worker might hang as well,
			// until none is left. It comes again soon: the answer may be here by then.
			// The inbox can also make a row due just before its delivery returns, so the delay grows with the time taken.
			delay := min(max(time.Since(earlier.started), gathering), s.f.cfg.Lease/4)
			time.AfterFunc(delay+2*gathering, s.again.signal)
			s.out.release = append(s.out.release, Release{Lease: c.Lease, Delay: delay})
			behind[key] = key != ""
			s.changed.signal()
			continue
		}
		if behind[key] { // it must not overtake
			s.out.release = append(s.out.release, Release{Lease: c.Lease})
			continue
		}
		age := c.Until.Add(-s.f.cfg.Lease).Sub(c.Envelope.DueAt) // both by the database's clock
		it := &item{claimed: c, bytes: c.bytes(), due: start.Add(-age), until: start.Add(s.f.cfg.Lease), before: s.published}
		items = append(items, it)
		s.held[c.Lease.Seq] = it
	}
	return items, nil
}

// one publishes the first row of a lane, and reports whether the next one may follow. When it
// fails, the others are not published either: they are given back, or wait with it for the verdict. ctx is the
// publisher's and ends only when the session can wait for it no longer.
func (s *session) one(ctx context.Context, lane []*item) bool {
	it := lane[0]
	it.behind = lane[1:]
	if s.leaveWaiting(lane) {
		return false
	}
	if !s.start(it) {
		s.giveBack(lane)
		return false
	}
	if fault := it.claimed.Fault; fault != nil {
		s.markDead(it, fault)
		return true
	}
	returned := false
	defer func() {
		if !returned { // a panic, or runtime.Goexit: seen here, and it goes on
			s.panicked(lane)
		}
	}()
	err := s.f.publish(ctx, it.claimed)
	returned = true
	return s.finish(ctx, lane, err)
}

// start reports whether the row is still held, and marks it as being published. A process that was
// stopped for longer than the lease must not publish what another one has published since.
func (s *session) start(it *item) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !it.waits() || time.Now().After(it.until) {
		return false
	}
	it.started = time.Now()
	return true
}

// finish records what became of a publication.
func (s *session) finish(ctx context.Context, lane []*item, err error) (goOn bool) {
	it := lane[0]
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.signal()
	s.f.measure(it, err)
	it.started = time.Time{}
	switch {
	case err == nil:
		s.f.count(s.f.metrics.Published, it.claimed)
		s.published++
		delete(s.cuts, it.claimed.Lease.Seq)
		s.f.breakers.close(it.claimed)
		it.done = true
		s.out.complete = append(s.out.complete, it.claimed.Lease)
		s.alive()
		s.judgeSuspects()
		return true
	case errors.Is(err, ErrRejected):
		s.alive()
		s.reject(lane, err)
	case errors.Is(err, ErrBusy):
		s.alive()
		s.busy(lane, err)
	case errors.Is(err, ErrUnavailable):
		s.f.count(s.f.metrics.Unavailable, it.claimed)
		s.cuts[it.claimed.Lease.Seq]++
		s.release(lane, 0) // due as before: its age tells how long nothing has been published
		s.goDown(err)
	case errors.Is(err, context.Canceled) && (ctx.Err() != nil || s.f.subject.consumer != ""):
		s.release(lane, 0) // interrupted: that says nothing of the row
	case ctx.Err() != nil: // the publisher has words of its own for that
		s.release(lane, 0)
	default:
		s.suspect(lane, err)
	}
	return false
}

// panicked counts the panic against the row, and leaves its lease to expire: this process may be
// about to end, and the row had better not follow it at once into the next one.
func (s *session) panicked(lane []*item) {
	it := lane[0]
	s.f.count(s.f.metrics.Panics, it.claimed)
	s.f.logError("publisher panicked", errPanic, s.f.fields(it.claimed))
	s.mu.Lock()
	defer s.mu.Unlock()
	it.started = time.Time{}
	it.done = true
	s.out.reject = append(s.out.reject, Rejection{Lease: it.claimed.Lease, Error: errPanic.Error(), Allowed: s.f.cfg.MaxRejections, Hold: true})
	s.release(lane[1:], 0)
}

var errPanic = errors.New("outboxstore: the publisher panicked")

// markDead makes a row dead that cannot be decoded, so that it holds up no other.
func (s *session) markDead(it *item, fault error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.signal()
	it.started = time.Time{}
	it.done = true
	s.f.count(s.f.metrics.Dead, it.claimed)
	s.f.logError("message cannot be decoded and is dead", fault, s.f.fields(it.claimed))
	s.out.reject = append(s.out.reject, Rejection{Lease: it.claimed.Lease, Error: fault.Error(), Allowed: 1})
}

// giveBack releases rows that wait.
func (s *session) giveBack(items []*item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseWaiting(items)
}

// giveBackAll releases everything that is not being published and has no outcome.
func (s *session) giveBackAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseSuspects()
	for _, it := range s.held {
		if it.waits() {
			s.release([]*item{it}, 0)
		}
	}
}

// releaseWaiting is giveBack for a caller that holds the lock, as do those of all methods below.
func (s *session) releaseWaiting(items []*item) {
	for _, it := range items {
		if it.waits() {
			s.release([]*item{it}, 0)
		}
	}
	s.changed.signal()
}

// release gives rows back, the first one after a delay.
func (s *session) release(lane []*item, delay time.Duration) {
	for i, it := range lane {
		if i > 0 {
			delay = 0
		}
		it.done = true
		s.out.release = append(s.out.release, Release{Lease: it.claimed.Lease, Delay: delay})
	}
}

// reject counts a refusal of the first row and gives the others back.
func (s *session) reject(lane []*item, err error) {
	c, cfg := lane[0].claimed, s.f.cfg
	s.f.count(s.f.metrics.Rejected, c)
	fields := s.f.fields(c)
	fields["rejections"] = c.Rejections + 1 // with this one, as the row will say
	if c.Rejections+1 >= cfg.MaxRejections {
		s.f.count(s.f.metrics.Dead, c)
		s.f.logError("message was refused too often and is dead", brief(err), fields)
	} else {
		s.f.logError("message was refused, it is tried again later", brief(err), fields)
	}
	lane[0].done = true
	s.out.reject = append(s.out.reject, Rejection{
		Lease: c.Lease, Error: err.Error(), Allowed: cfg.MaxRejections, Delay: grow(cfg.MinRetry, cfg.MaxRetry, c.Rejections),
	})
	s.release(lane[1:], 0)
}
