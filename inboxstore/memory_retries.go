package inboxstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// memoryRetry is a broker's message in a retry queue of a Memory.
type memoryRetry struct {
	record
	after      int64 // row number of the last message that was accepted before this one
	claims     int
	receipt    string // empty unless leased
	started    string // the token of the latest lease whose delivery has started
	due, until time.Time
}

// envelope returns a copy of the record's message, with the message ID as its UUID.
func (r *record) envelope() outboxstore.Envelope {
	msg := copyMessage(r.message)
	msg.UUID = r.key.MessageID
	return outboxstore.Envelope{Topic: r.topic, Message: msg, Tenant: r.key.Tenant, IdempotencyKey: r.key.IdempotencyKey, OrderingKey: r.orderingKey}
}

// retriesOf returns a consumer's retry queue in order. The caller holds the lock.
func (m *Memory) retriesOf(consumer string) (queue []*memoryRetry) {
	for id, r := range m.retries {
		if id.consumer == consumer {
			queue = append(queue, r)
		}
	}
	slices.SortFunc(queue, func(a, b *memoryRetry) int { return cmp.Compare(a.seq, b.seq) })
	return queue
}

// acceptedHeads returns the row number of the first unprocessed accepted message for each ordering
// key. The caller holds the lock.
func (m *Memory) acceptedHeads(consumer string) map[string]int64 {
	heads := map[string]int64{}
	for id, row := range m.rows {
		if id.consumer != consumer || row.owner != nil || !row.unhandled() {
			continue
		}
		key := row.accepted.envelope.OrderingKey
		if head, found := heads[key]; key != "" && (!found || row.accepted.seq < head) {
			heads[key] = row.accepted.seq
		}
	}
	return heads
}

// isScheduledAfter reports whether the accepted message in row seq has never been claimed and is due
// after t. The caller holds the lock.
func (m *Memory) isScheduledAfter(consumer string, seq int64, t time.Time) bool {
	row, err := m.queues[consumer].Read(context.Background(), seq)
	return err == nil && row.Attempt == 0 && row.Envelope.DueAt.After(t)
}

// memoryRetries is the retryQueue of a Memory.
type memoryRetries struct {
	store           *Memory
	consumer, topic string
	wake            chan struct{}
}

func (m *Memory) openRetries(consumer, topic string) retryQueue {
	return memoryRetries{m, consumer, topic, make(chan struct{}, 1)}
}

func (q memoryRetries) Wake() <-chan struct{} { return q.wake }

func (q memoryRetries) WakeUp() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Claim leases due messages of the subscription's topic, at most one per ordering key.
func (q memoryRetries) Claim(_ context.Context, request outboxstore.ClaimRequest) (claimed []outboxstore.Claimed, _ error) {
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	if q.store.isChanging(q.consumer) {
		return nil, nil
	}
	now, heads, size := time.Now(), q.store.acceptedHeads(q.consumer), int64(0)
	for _, r := range q.store.retriesOf(q.consumer) {
		head, blocked := heads[r.orderingKey]
		if blocked && head > 0 { // see and_in_order in stored.sql
			blocked = head <= r.after && r.receipt == "" && !q.store.isScheduledAfter(q.consumer, head, r.due)
		}
		if r.orderingKey != "" {
			heads[r.orderingKey] = 0 // blocks later messages with this ordering key
		}
		due := !r.due.After(now) || r.orderingKey != "" && r.claims <= r.attempts && q.store.rows[identities(r.key)[0]].taken()
		if blocked || !due || r.receipt != "" && r.until.After(now) || !matchesTopic(q.topic, r.topic) {
			continue
		}
		r.receipt, r.until = rand.Text(), now.Add(request.Lease)
		r.claims++
		e := r.envelope()
		e.DueAt, e.Message.Metadata = r.due, rowformat.EncodeMap(r.queue, r.key.MessageID, r.message, r.origin)
		claimed = append(claimed, outboxstore.Claimed{
			Lease: outboxstore.Lease{Seq: r.seq, Receipt: r.receipt}, Envelope: e, Attempt: r.claims, Rejections: r.attempts, Until: r.until,
		})
		if size += int64(len(e.Message.Payload)); len(claimed) == request.Limit || size >= request.MaxBytes {
			break
		}
	}
	return claimed, nil
}

// change calls fn on the retry that lease refers to. It returns the number of retries changed: 1,
// or 0 if the lease is lost.
func (q memoryRetries) change(lease outboxstore.Lease, fn func(*memoryRetry)) int {
	q.store.mu.Lock()
	defer q.store.mu.Unlock()
	for _, r := range q.store.retries {
		if r.seq == lease.Seq && r.receipt == lease.Receipt {
			fn(r)
			return 1
		}
	}
	return 0
}

func (q memoryRetries) Complete(_ context.Context, leases []outboxstore.Lease, _ bool) (n int, _ error) {
	for _, lease := range leases {
		n += q.change(lease, func(r *memoryRetry) { delete(q.store.retries, identities(r.key)[0]) })
	}
	return n, nil
}

func (q memoryRetries) Renew(_ context.Context, leases []outboxstore.Lease, d time.Duration) (n int, _ error) {
	for _, lease := range leases {
		n += q.change(lease, func(r *memoryRetry) { r.until = time.Now().Add(d) })
	}
	return n, nil
}

func (q memoryRetries) Release(_ context.Context, releases []outboxstore.Release) (n int, _ error) {
	for _, release := range releases {
		n += q.change(release.Lease, func(r *memoryRetry) { r.receipt, r.due = "", time.Now().Add(release.Delay) })
	}
	return n, nil
}

func (q memoryRetries) Reject(ctx context.Context, rejections []outboxstore.Rejection) (int, error) {
	return q.Release(ctx, released(rejections))
}

// memoryParts implements [ident.PartStore] for a Memory.
type memoryParts struct{ memory *Memory }

func (p memoryParts) MarkSplitting(_ context.Context, consumer string) error {
	p.memory.splitting.Store(consumer, true)
	return nil
}

func (p memoryParts) IsSplitting(_ context.Context, consumer string) (bool, error) {
	_, marked := p.memory.splitting.Load(consumer)
	return marked, nil
}

// KeepRemainder does nothing, because a Memory does not survive a crash.
func (memoryParts) KeepRemainder(context.Context, inbox.Postponed, delivery.Details, time.Duration) error {
	return nil
}
