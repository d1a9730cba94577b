package inboxstore

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file lets a Subscriber deliver the retry queue of a Memory. That queue holds messages from brokers that have
// failed, were replayed, or wait behind an ordering key. The subscriber's engine claims entries, renews their
// leases, and reports each result through Complete, Release or Reject. An entry's lease token is empty while it has no
// lease. The methods that take leases skip those that are lost, and do not report them.

// memoryRetrySource is one subscription's view of a consumer's retry queue. An empty topic selects all topics.
type memoryRetrySource struct {
	retries         *memoryRetries
	consumer, topic string
	wake            chan struct{}
}

// openRetries returns the source from which one subscription claims the consumer's retries.
func (rs *memoryRetries) openRetries(consumer, topic string) retryQueue {
	return memoryRetrySource{retries: rs, consumer: consumer, topic: topic, wake: make(chan struct{}, 1)}
}

// Wake returns the channel on which the engine waits between polls.
func (s memoryRetrySource) Wake() <-chan struct{} { return s.wake }

// WakeUp makes the engine claim now. It never blocks, because one pending signal is enough.
func (s memoryRetrySource) WakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// WakeAtCursors is WakeUp, because a queue in memory has no cursors.
func (s memoryRetrySource) WakeAtCursors() { s.WakeUp() }

// Claim leases due messages of the subscription's topic, at most one per ordering key.
//
// It leases none while a transaction is canceling or rescheduling one of the consumer's messages, which must not
// start before that change takes effect.
func (s memoryRetrySource) Claim(
	_ context.Context,
	request queue.ClaimRequest,
) (claimed []*queue.Row, _ error) {
	s.retries.mu.Lock()
	defer s.retries.mu.Unlock()

	if s.retries.changes.hasPendingFor(s.consumer) {
		return nil, nil
	}

	now := time.Now()
	claimable := s.claimableRetries(now)
	size := int64(0)

	// Lease the retries that have been due longest, until the request's limit of messages or bytes is reached.
	slices.SortStableFunc(claimable, func(a, b *memoryRetry) int { return a.due.Compare(b.due) })

	for _, r := range claimable {
		r.leaseToken = rand.Text()
		r.leaseUntil = now.Add(request.Lease)
		r.claims++
		e := r.envelope()
		e.DueAt = r.due

		// The subscriber decodes each claimed message as a SQL row, whose metadata includes r.origin as a
		// header.
		e.Message.Metadata = rowformat.EncodeMap(r.queue, r.key.MessageID, r.message, r.origin)

		claimed = append(claimed, &queue.Row{
			Lease:      queue.Lease{Seq: r.seq, Receipt: r.leaseToken},
			Envelope:   queue.Envelope(e),
			Attempt:    r.claims,
			Rejections: r.attempts,
			Until:      r.leaseUntil,
			Bytes:      queue.MessageBytes(e.Message),
			Inbox:      storage.InboxColumns{Digest: r.key.Digest, MustRun: r.mustRun},
		})

		size += int64(len(e.Message.Payload))
		if len(claimed) == request.Limit || size >= request.MaxBytes {
			break
		}
	}

	return claimed, nil
}

// claimableRetries returns the subscription's retries that are due, not leased, and first in their ordering key. The
// caller holds s.retries.mu.
func (s memoryRetrySource) claimableRetries(now time.Time) (claimable []*memoryRetry) {
	// heads holds the row number of each ordering key's first accepted message, or earlierRetry once the loop has
	// passed a retry with that key.
	const earlierRetry = 0 // row numbers are positive
	heads := s.retries.queue.acceptedHeads(s.consumer)
	for _, r := range s.retries.records.retriesOf(s.consumer) {
		head, blocked := heads[r.orderingKey]

		// head is the row number of an accepted message with this ordering key. It blocks the retry only if it was
		// accepted before the retry was stored, and is not scheduled for a later time. A retry that already has a
		// lease has had its turn, and is not blocked.
		if blocked && head != earlierRetry {
			acceptedFirst := head <= r.lastAcceptedSeq
			blocked = acceptedFirst && r.leaseToken == "" && !s.retries.queue.isScheduledAfter(s.consumer, head, r.due)
		}
		if r.orderingKey != "" {
			heads[r.orderingKey] = earlierRetry // blocks later messages with this ordering key
		}

		// If another delivery has processed or accepted the message, its retry only holds up its ordering key. Such
		// a retry is claimed before it is due, so that it is skipped as a duplicate and deleted. If r.claims exceeds
		// r.attempts, the count of failures, an earlier claim has ended without deleting the retry. The retry then
		// waits for its due time.
		earlyDuplicate := r.orderingKey != "" && r.claims <= r.attempts &&
			s.retries.dedup.rows[messageIdentityOf(r.key)].isProcessedOrAccepted()
		due := !r.due.After(now) || earlyDuplicate
		leased := r.leaseToken != "" && r.leaseUntil.After(now)
		if blocked || !due || leased || !matchesTopic(s.topic, r.topic) {
			continue
		}

		claimable = append(claimable, r)
	}

	return claimable
}

// updateIfLeased calls fn on the retry that lease refers to, unless the lease is lost.
func (s memoryRetrySource) updateIfLeased(lease queue.Lease, fn func(*memoryRetry)) {
	s.retries.mu.Lock()
	defer s.retries.mu.Unlock()

	for _, r := range s.retries.records.retrying {
		if r.seq == lease.Seq && r.leaseToken == lease.Receipt {
			fn(r)
			return
		}
	}
}

// Complete deletes acked messages from the retry queue.
func (s memoryRetrySource) Complete(_ context.Context, leases []queue.Lease) error {
	for _, lease := range leases {
		s.updateIfLeased(lease, func(r *memoryRetry) { delete(s.retries.records.retrying, messageIdentityOf(r.key)) })
	}
	return nil
}

// Renew makes the leases expire d from now.
func (s memoryRetrySource) Renew(_ context.Context, leases []queue.Lease, d time.Duration) error {
	for _, lease := range leases {
		s.updateIfLeased(lease, func(r *memoryRetry) { r.leaseUntil = time.Now().Add(d) })
	}
	return nil
}

// Release ends leases, so that the retries can be claimed again. A retry keeps its due time unless the release has
// a delay.
func (s memoryRetrySource) Release(_ context.Context, releases []queue.Release) error {
	for _, release := range releases {
		s.updateIfLeased(release.Lease, func(r *memoryRetry) {
			r.leaseToken = ""
			if release.Delay > 0 {
				r.due = time.Now().Add(release.Delay)
			}
		})
	}

	return nil
}

// Reject ends the leases of nacked retries. It counts no failure, because Postpone does that.
func (s memoryRetrySource) Reject(ctx context.Context, rejections []storage.Rejection) error {
	return s.Release(ctx, asReleases(rejections))
}
