package outboxstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// A row stores one count for all classes of errors, but the default limit of 5 applies only to
// [ErrRejected] and panics. An earlier failure counts toward that limit if this forwarder has seen its
// class, or if the attempt history shows the same error. Missing evidence causes additional retries.

const (
	// maxRemembered limits the rows in a rejectionCounts, which does not learn that a row is finished.
	maxRemembered = 100_000
	// historyTimeout limits how long a worker waits for a row's attempt history.
	historyTimeout = 2 * time.Second
)

// rejectionCounts holds the number of [ErrRejected] errors and panics of each row.
type rejectionCounts struct {
	mu    sync.Mutex
	bySeq map[int64]int
}

// add counts a rejection and returns the previous count.
func (r *rejectionCounts) add(c Claimed) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bySeq == nil || len(r.bySeq) >= maxRemembered {
		r.bySeq = map[int64]int{}
	}
	earlier := min(r.bySeq[c.Lease.Seq], c.Rejections) // a rejection is not stored if its lease was lost
	r.bySeq[c.Lease.Seq] = earlier + 1
	return earlier
}

func (r *rejectionCounts) reset(seq int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.bySeq, seq)
}

// countRejection records err if it is [ErrRejected] or errPanic, and returns the policy for it. It
// can query the database, so the caller must not hold the session's lock.
func (f *Forwarder) countRejection(ctx context.Context, c Claimed, err error) retryPolicy {
	if err != nil && c.Rejections == 0 { // a republished row starts again under the same number
		f.rejections.reset(c.Lease.Seq)
	}
	policy := f.cfg.rejectedPolicy()
	if f.cfg.MaxRejections != 0 || !errors.Is(err, ErrRejected) && !errors.Is(err, errPanic) {
		return policy
	}
	earlier := f.rejections.add(c)
	if earlier+1 < policy.limit && c.Rejections+1 >= policy.limit {
		repeats, known := f.repeats(ctx, c, err)
		if !known && errors.Is(err, errPanic) { // each additional retry would crash a process
			return policy
		}
		earlier = max(earlier, repeats)
	}
	policy.limit = min(policy.limit+c.Rejections-earlier, f.cfg.unclassifiedPolicy().limit)
	return policy
}

// repeats returns how often the row's history records cause since the last requeue. known is false if
// the history is unavailable or empty.
func (f *Forwarder) repeats(ctx context.Context, c Claimed, cause error) (n int, known bool) {
	history, ok := unwrap.As[interface {
		Attempts(ctx context.Context, topic, messageID string) ([]inbox.Attempt, error)
	}](f.source)
	if !ok {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	attempts, _ := history.Attempts(ctx, c.Envelope.Topic, c.Envelope.Message.UUID)
	for _, attempt := range attempts[:min(len(attempts), c.Rejections)] {
		if attempt.Error == inbox.Clean(cause.Error(), MaxErrorLength) {
			n++
		}
	}
	return n, len(attempts) > 0
}
