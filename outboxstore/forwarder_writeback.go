package outboxstore

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// writeLinger is how long the forwarder waits for more publish results, so that it can record several
// in one database transaction. This saves commits, which dominate the cost of a small write.
const writeLinger = 20 * time.Millisecond

// writeAllowance is the time after which a result is assumed to be in the table. It includes [writeLinger].
const writeAllowance = 50 * time.Millisecond

// writeOutcomes records publish results in the table until ctx is canceled. It collects results for up to
// [writeLinger] and writes them together; see [run.shouldLinger].
func (r *run) writeOutcomes(ctx context.Context) {
	var failures failureStreak
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		}

		for end := time.Now().Add(writeLinger); ctx.Err() == nil && r.shouldLinger(); {
			if left := time.Until(end); left > 0 {
				timeutil.Sleep(ctx, left, r.changed, r.quiet)
			} else {
				break
			}
		}

		for r.pending() && ctx.Err() == nil {
			if err := r.flush(ctx); err != nil {
				timeutil.Sleep(ctx, failures.failed(r.f, logOutcomeWriteFailed, err))
			} else {
				failures.recovered(r.f, logOutcomeWriteRecovered)
			}
		}
	}
}

// shouldLinger reports whether to wait for more publish results before writing them to the table. Few
// results (see [refill]) wait while workers are publishing. In a SQL outbox, they also wait while they
// delay no other message.
func (r *run) shouldLinger() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.stopping && len(r.out.complete) < r.f.refill.minWrite && (r.active > 0 || (r.f.sqlOutbox && r.delaysNothing()))
}

// delaysNothing reports whether all leased rows are published and keep no other row from
// being claimed. A row with an ordering key blocks that key in every process. The caller must hold r.mu.
func (r *run) delaysNothing() bool {
	if len(r.held) == 0 || len(r.held) != len(r.out.complete) || r.out.count() != len(r.out.complete) {
		return false
	}

	for _, it := range r.held {
		if it.claimed.Envelope.OrderingKey != "" {
			return false
		}
	}

	return !r.atByteLimit()
}

// renewLeases renews the forwarder's leases every Lease/4 until ctx is canceled. After a failed renewal,
// it retries after Lease/8.
func (r *run) renewLeases(ctx context.Context) {
	cfg := r.f.cfg
	wait := cfg.Lease / 4
	var failures failureStreak
	for {
		timeutil.Sleep(ctx, wait)
		if ctx.Err() != nil {
			return
		}

		r.resolveOverdueSuspects()

		if err := r.renew(ctx); err != nil {
			failures.failed(r.f, logLeaseRenewalFailed, err)
			wait = cfg.Lease / 8
		} else {
			failures.recovered(r.f, logLeaseRenewalRecovered)
			wait = cfg.Lease / 4
		}
	}
}

// outcomes buffers the row updates that the forwarder has not written to the table yet: rows to
// mark as published, rejections to count, and leases to release.
type outcomes struct {
	complete []Lease
	reject   []Rejection
	release  []Release
	unclaim  []Release // releases that also undo the attempt; see [session.unclaim]
}

func (o *outcomes) count() int {
	return len(o.complete) + len(o.reject) + len(o.release) + len(o.unclaim)
}

// flush writes the buffered completions, rejections and lease releases to the table. Those that
// cannot be written stay buffered for the next call. The writes continue even if ctx is canceled;
// see [Store.Complete].
//
// The kinds are written separately. This cannot reorder the messages of an ordering key,
// because a row that is still leased blocks the later rows of its key.
func (s *session) flush(ctx context.Context) error {
	ctx = connpool.ForLease(ctx, s.f.cfg.Lease) // renewals wait for s.writing
	s.writing.Lock()
	defer s.writing.Unlock()

	s.mu.Lock()
	todo := s.out
	s.out = outcomes{}
	s.mu.Unlock()

	opts := storage.Options{Filter: s.f.cfg.Topics.filter(), Abort: s.abortWrites}
	unclaiming := opts
	unclaiming.Unclaim = true

	var errs []error
	write := func(op string, opts storage.Options, leases []Lease, fn func(context.Context) (int, error), keep func()) {
		if len(leases) == 0 {
			return
		}

		opts.EndedKeys = s.endedKeys(leases)
		if op != "complete" {
			opts.FirstDue, opts.FirstSeq = s.firstOf(leases)
		}

		_, err := fn(storage.WithOptions(ctx, opts))
		var lost *LeaseLostError
		if err != nil && !errors.As(err, &lost) {
			errs = append(errs, err)
			s.mu.Lock()
			keep()
			s.mu.Unlock()
			return
		}

		s.written(op, leases, lost)
	}

	write("complete", opts, todo.complete,
		func(ctx context.Context) (int, error) {
			return s.f.source.Complete(ctx, todo.complete, !s.f.cfg.DeleteForwarded)
		},
		func() { s.out.complete = append(todo.complete, s.out.complete...) })

	write("reject", opts, leasesOf(todo.reject, func(r Rejection) Lease { return r.Lease }),
		func(ctx context.Context) (int, error) { return s.f.source.Reject(ctx, todo.reject) },
		func() { s.out.reject = append(todo.reject, s.out.reject...) })
	write("release", opts, leasesOf(todo.release, func(r Release) Lease { return r.Lease }),
		func(ctx context.Context) (int, error) { return s.f.source.Release(ctx, todo.release) },
		func() { s.out.release = append(todo.release, s.out.release...) })
	write("release", unclaiming, leasesOf(todo.unclaim, func(r Release) Lease { return r.Lease }),
		func(ctx context.Context) (int, error) { return s.f.source.Release(ctx, todo.unclaim) },
		func() { s.out.unclaim = append(todo.unclaim, s.out.unclaim...) })

	return errors.Join(errs...)
}

// firstOf returns [storage.Options.FirstDue] and FirstSeq.
func (s *session) firstOf(leases []Lease) (due, seq int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	due = math.MaxInt64
	seq = math.MaxInt64
	for _, l := range leases {
		it := s.held[l.Seq]
		if it == nil {
			return 0, 0
		}
		due = min(due, max(0, it.claimed.Envelope.DueAt.UnixMicro()))
		seq = min(seq, l.Seq)
	}

	return due, seq
}

// written stops tracking rows after their result was written to the table or their lease was lost.
func (s *session) written(op string, leases []Lease, lost *LeaseLostError) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if lost != nil {
		for _, l := range lost.Lost {
			if it := s.held[l.Seq]; it != nil {
				s.f.count(s.f.metrics.LeaseLost, it.claimed)
			}
		}
		s.f.logError(logLeasesLost, lost, watermill.LogFields{"operation": op, "rows": len(lost.Lost)})
	}

	unblocked := false
	for _, l := range leases {
		// A released row may already have been claimed again under a new lease token.
		if it := s.held[l.Seq]; it != nil && it.claimed.Lease == l {
			delete(s.held, l.Seq)
			if it.claimed.Envelope.OrderingKey != "" || s.f.gate != nil {
				unblocked = true
			}
			if it.unclaimed { // its topic may have been resumed before the release was written
				s.claimNow.signal()
			}
		}
	}

	if unblocked {
		s.unblocked.signal()
		if s.f.filters() { // the key's next row may belong to another forwarder
			s.wakePeers()
		}
	}

	s.room.signal()
}

// pending reports whether any outcomes are buffered.
func (s *session) pending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.count() > 0
}

// renew extends the leases of this forwarder's rows, including those whose result is not written
// yet. It skips a row whose publish call has exceeded PublishTimeout. Because that call may never
// return, renew also releases the rows that must be published after that row.
func (s *session) renew(ctx context.Context) error {
	ctx = connpool.ForLease(ctx, s.f.cfg.Lease)
	s.writing.Lock()
	defer s.writing.Unlock()

	start := time.Now()
	s.mu.Lock()
	var leases []Lease
	for _, it := range s.held {
		if !it.started.IsZero() && start.Sub(it.started) >= s.f.cfg.PublishTimeout {
			s.releaseQueuedLocked(it.followers)
		} else {
			leases = append(leases, it.claimed.Lease)
		}
	}
	s.mu.Unlock()

	_, err := s.f.source.Renew(storage.WithOptions(ctx, storage.Options{Abort: s.abortWrites}), leases, s.f.cfg.Lease)
	var lost *LeaseLostError
	if err != nil && !errors.As(err, &lost) {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.renewed = start
	for _, l := range leases {
		if it := s.held[l.Seq]; it != nil && it.claimed.Lease == l {
			it.until = start.Add(s.f.cfg.Lease)
		}
	}

	if lost == nil {
		return nil
	}

	for _, l := range lost.Lost {
		it := s.held[l.Seq]
		if it == nil || it.claimed.Lease != l {
			continue
		}

		if it.isQueued() {
			it.done = true // another forwarder has taken over the row
			delete(s.held, l.Seq)
		}
	}

	return err
}

// renewIfDue writes the buffered publish results and renews the leases, if Lease/4 has passed
// since the last claim or renewal. RunOnce has no background goroutines, so it calls renewIfDue
// between messages.
func (s *session) renewIfDue(ctx context.Context) error {
	s.mu.Lock()
	due := time.Since(s.renewed) >= s.f.cfg.Lease/4
	s.mu.Unlock()
	if !due {
		return nil
	}
	return errors.Join(s.flush(ctx), s.renew(ctx))
}

func leasesOf[T any](list []T, lease func(T) Lease) []Lease {
	leases := make([]Lease, len(list))
	for i, entry := range list {
		leases[i] = lease(entry)
	}
	return leases
}
