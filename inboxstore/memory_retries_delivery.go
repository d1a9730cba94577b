package inboxstore

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// memoryRetrySource is the retryQueue of a Memory.
type memoryRetrySource struct {
	retries         *memoryRetries
	consumer, topic string
	wake            chan struct{}
}

func (rs *memoryRetries) openRetries(consumer, topic string) retryQueue {
	return memoryRetrySource{retries: rs, consumer: consumer, topic: topic, wake: make(chan struct{}, 1)}
}

func (s memoryRetrySource) Wake() <-chan struct{} { return s.wake }

func (s memoryRetrySource) WakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Claim leases due messages of the subscription's topic, at most one per ordering key.
func (s memoryRetrySource) Claim(
	_ context.Context,
	request outboxstore.ClaimRequest,
) (claimed []outboxstore.Claimed, _ error) {
	s.retries.mu.Lock()
	defer s.retries.mu.Unlock()

	if s.retries.changes.isChanging(s.consumer) {
		return nil, nil
	}

	now := time.Now()
	heads := s.retries.queue.acceptedHeads(s.consumer)
	size := int64(0)

	// Find the retries that are due, not leased, and first in their ordering key. heads holds the first
	// accepted message of each key, and 0 once the loop has passed a retry with that key.
	var free []*memoryRetry
	for _, r := range s.retries.records.retriesOf(s.consumer) {
		head, blocked := heads[r.orderingKey]
		if blocked && head > 0 { // see and_in_order in stored.sql
			blocked = head <= r.after && r.receipt == "" && !s.retries.queue.isScheduledAfter(s.consumer, head, r.due)
		}
		if r.orderingKey != "" {
			heads[r.orderingKey] = 0 // blocks later messages with this ordering key
		}

		// A duplicate with an ordering key is claimed before it is due, so that it stops blocking its key.
		earlyDuplicate := r.orderingKey != "" && r.claims <= r.attempts &&
			s.retries.dedup.rows[messageIdentityOf(r.key)].isProcessedOrAccepted()
		due := !r.due.After(now) || earlyDuplicate
		leased := r.receipt != "" && r.until.After(now)
		if blocked || !due || leased || !matchesTopic(s.topic, r.topic) {
			continue
		}

		free = append(free, r)
	}

	slices.SortStableFunc(free, func(a, b *memoryRetry) int { return a.due.Compare(b.due) })

	for _, r := range free {
		r.receipt = rand.Text()
		r.until = now.Add(request.Lease)
		r.claims++
		e := r.envelope()
		e.DueAt = r.due
		e.Message.Metadata = rowformat.EncodeMap(r.queue, r.key.MessageID, r.message, r.origin)

		claimed = append(claimed, outboxstore.Claimed{
			Lease:      outboxstore.Lease{Seq: r.seq, Receipt: r.receipt},
			Envelope:   e,
			Attempt:    r.claims,
			Rejections: r.attempts,
			Until:      r.until,
		})
		size += int64(len(e.Message.Payload))
		if len(claimed) == request.Limit || size >= request.MaxBytes {
			break
		}
	}

	return claimed, nil
}

// change calls fn on the retry that lease refers to. It returns the number of retries changed: 1,
// or 0 if the lease is lost.
func (s memoryRetrySource) change(lease outboxstore.Lease, fn func(*memoryRetry)) int {
	s.retries.mu.Lock()
	defer s.retries.mu.Unlock()

	for _, r := range s.retries.records.retrying {
		if r.seq == lease.Seq && r.receipt == lease.Receipt {
			fn(r)
			return 1
		}
	}

	return 0
}

// Complete deletes acked messages from the retry queue.
func (s memoryRetrySource) Complete(_ context.Context, leases []outboxstore.Lease, _ bool) (n int, _ error) {
	for _, lease := range leases {
		n += s.change(lease, func(r *memoryRetry) { delete(s.retries.records.retrying, messageIdentityOf(r.key)) })
	}
	return n, nil
}

func (s memoryRetrySource) Renew(_ context.Context, leases []outboxstore.Lease, d time.Duration) (n int, _ error) {
	for _, lease := range leases {
		n += s.change(lease, func(r *memoryRetry) { r.until = time.Now().Add(d) })
	}
	return n, nil
}

func (s memoryRetrySource) Release(_ context.Context, releases []outboxstore.Release) (n int, _ error) {
	for _, release := range releases {
		n += s.change(release.Lease, func(r *memoryRetry) {
			r.receipt = ""
			if release.Delay > 0 {
				r.due = time.Now().Add(release.Delay)
			}
		})
	}

	return n, nil
}

// Reject ends the leases of nacked retries. It counts no failure, because Postpone does that.
func (s memoryRetrySource) Reject(ctx context.Context, rejections []outboxstore.Rejection) (int, error) {
	return s.Release(ctx, asReleases(rejections))
}
