package subscriber

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file lets a Subscriber deliver a consumer's retry queue, which holds messages from brokers that have failed,
// were replayed, or wait behind an ordering key. It differs from the queue of accepted messages in three ways: a
// claim is limited to the subscription's topic, a nack counts no failure, and an ack deletes the row.

// retryQueue is one subscription's view of a consumer's retry queue.
type retryQueue struct {
	sharedSource
	escaped *sqlqueue.Queue // the same queue, with a separate scan position for the escaped topic
	db      *sqlrun.Runner
	topic   string
}

// openRetries returns one subscription's view of the consumer's retry queue. An empty topic selects all topics.
func (s *Queues) openRetries(consumer, topic string) retryQueue {
	name := rowformat.RetryQueue(consumer)
	table := s.stored
	return retryQueue{sharedSource: sharedSource{table.Queue(name)}, escaped: table.Queue(name), db: s.db, topic: topic}
}

// Claim leases due messages of the subscription's topic.
//
// Of the caller's options, it passes on OnExpiredLease, and Gate, which applies a throttled consumer's limits. It drops
// Speculative, with which the store would first check cheaply whether any row is due. That check would miss a retry
// whose message is already processed. Such a retry is claimed before it is due, so that it stops blocking its ordering
// key.
func (q retryQueue) Claim(
	ctx context.Context,
	request queue.ClaimRequest,
) (claimed []*queue.Row, err error) {
	opts := request.Options
	err = storage.RetryEscaped(func(escape inboxtx.Escape) (err error) {
		request.Options = storage.ClaimOptions{Topic: escape(q.topic), OnExpiredLease: opts.OnExpiredLease, Gate: opts.Gate}
		claimed, err = q.Queue.Claim(ctx, request)
		return err
	})
	if err != nil {
		return claimed, err
	}

	// The topic may be stored with \uXXXX escapes even if the database's encoding can represent it:
	// inboxtx.WriteSeparately escapes all text of a row when any field needs it. Look for that spelling too.
	if escaped := storage.EscapeASCII(q.topic); len(claimed) == 0 && escaped != q.topic {
		// No gate is needed here, because a throttled subscription has no topic.
		request.Options = storage.ClaimOptions{Topic: escaped, OnExpiredLease: opts.OnExpiredLease}
		return q.escaped.Claim(ctx, request)
	}

	return claimed, nil
}

// Reject ends the leases of nacked retries, so that they are delivered again after their delay. It
// does not count a failure, because Postpone is responsible for counting handler errors.
func (q retryQueue) Reject(ctx context.Context, rejections []storage.Rejection) error {
	return q.Release(ctx, asReleases(rejections))
}

// asReleases converts rejections to releases with the same delay.
func asReleases(rejections []storage.Rejection) []queue.Release {
	releases := make([]queue.Release, len(rejections))
	for i, r := range rejections {
		releases[i] = queue.Release{Lease: r.Lease, Delay: r.Delay, Options: storage.ReleaseOptions{Rewind: r.Rewind}}
	}
	return releases
}

// Complete deletes acked messages from the retry queue. It skips a row whose lease token no longer matches, for example
// because another delivery has rescheduled it, and does not report that lease as lost.
func (q retryQueue) Complete(ctx context.Context, leases []queue.Lease) error {
	if len(leases) == 0 {
		return nil
	}

	// The messages are already acked, so their rows are deleted even during a shutdown.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inboxtx.DetachedTimeout)
	defer cancel()

	if _, err := q.db.ExecInNewTx(ctx, "delete_leased_retries", inboxtx.LeaseList(leases)); err != nil {
		return inboxtx.Wrap("complete", err)
	}

	return nil
}
