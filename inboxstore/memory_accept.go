package inboxstore

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Accept behaves like [Store.Accept].
func (m *Memory) Accept(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	if _, err := m.work.Conn(ctx); err != nil {
		return nil, err
	}
	return accept(ctx, m, withTenants(ctx, envelopes))
}

// AcceptOwn behaves like [Store.AcceptOwn].
func (m *Memory) AcceptOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	err = m.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err = m.Accept(ctx, envelopes...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// Stored is like [Store.Stored], but checks only the first [MaxPage] accepted messages for
// failures. Later accepted messages are counted as Accepted even if they are retrying.
func (m *Memory) Stored(ctx context.Context, consumer string) (Stored, error) {
	counts, _, err := stored(ctx, m, consumer)
	return counts, err
}

func (m *Memory) countRetrying(ctx context.Context, consumer string) (n int64, err error) {
	rows, err := m.queue(consumer).List(ctx, outboxstore.Filter{State: outboxstore.Pending, Limit: MaxPage})
	for _, row := range rows {
		if row.Rejections > 0 {
			n++
		}
	}
	return n, err
}

func (m *Memory) stats(ctx context.Context, consumer string) (outboxstore.Stats, error) {
	if err := m.requireInit(); err != nil {
		return outboxstore.Stats{}, err
	}
	if rowformat.IsRetryQueue(consumer) {
		m.mu.Lock()
		defer m.mu.Unlock()
		var stats outboxstore.Stats
		for _, r := range m.retriesOf(rowformat.Consumer(consumer)) {
			if stats.Pending++; r.receipt == "" {
				stats.OldestAge = max(stats.OldestAge, time.Since(r.due))
			}
		}
		return stats, nil
	}
	stats, err := m.queue(consumer).Stats(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range m.dead {
		if row := m.rows[id]; id.consumer == consumer && (row == nil || row.owner != nil) {
			stats.Dead++
		}
	}
	return stats, err
}

// memoryAccepted holds the content and state of a message that Accept stored. It is part of the
// message's inbox row, so that Accept can return it when a duplicate arrives.
type memoryAccepted struct {
	envelope outboxstore.Envelope
	seq      int64
	handled  bool // processed or canceled
	canceled bool
	erased   bool
	stripped bool              // the content is purged
	fencedBy uow.Conn          // the open transaction of the message's handler, or nil
	lease    outboxstore.Lease // the latest claim
	started  string            // the token of the latest lease whose delivery has started
}

// unhandled reports whether the row belongs to an accepted message that is not processed yet.
func (r *memoryRow) unhandled() bool { return r.accepted != nil && !r.accepted.handled }

// taken reports whether the row is committed and its message is processed or accepted. The row may
// be nil.
func (r *memoryRow) taken() bool { return r != nil && r.owner == nil && r.lease == nil }

// processed reports whether the row is committed and its message is processed.
func (r *memoryRow) processed() bool { return r.owner == nil && r.lease == nil && !r.unhandled() }

// queue returns the queue of a consumer, and creates it if needed.
func (m *Memory) queue(consumer string) *outboxstore.Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.queues[consumer] == nil {
		opts := []outboxstore.Option{outboxstore.LockWait(m.lockWait)}
		if consumer != "" { // checkStored limits accepted payloads; a replayed message may be larger
			opts = append(opts, outboxstore.MaxPayload(256<<20))
		}
		m.queues[consumer] = outboxstore.NewMemory(m.work, opts...)
	}
	return m.queues[consumer]
}

func (m *Memory) wakeAccepted(consumer string) { m.queue(consumer).WakeUp() }

func (m *Memory) checkStored(envelopes []outboxstore.Envelope) error {
	return m.queue("").CheckEnvelopes(envelopes...)
}

// appendStored inserts the inbox row of each message, in a consistent order to prevent deadlocks.
// It then appends the new messages to the consumer's queue.
func (m *Memory) appendStored(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return nil, err
	}
	keys := make([]inbox.Key, len(envelopes))
	slots := make([]int, len(envelopes)) // for each envelope, the index of its first occurrence
	var order []int
	seen := map[identity]int{}
	for i, e := range envelopes {
		keys[i] = inbox.Key{Consumer: consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
		slots[i] = i
		for _, id := range identities(keys[i]) {
			if first, repeats := seen[id]; repeats {
				slots[i] = first
				break
			}
		}
		if slots[i] == i {
			order = append(order, i)
			for _, id := range identities(keys[i]) {
				seen[id] = i
			}
		}
	}
	slices.SortFunc(order, func(i, j int) int { return compare(keys[i], keys[j]) })
	rows := make([]*memoryRow, len(envelopes))
	var fresh []int
	for _, i := range order {
		if rows[i] = m.retrying(keys[i]); rows[i] != nil {
			continue
		}
		row, outcome, err := m.take(ctx, conn, keys[i])
		if err != nil {
			return nil, err
		}
		if rows[i] = row; outcome == inbox.Fresh {
			fresh = append(fresh, i)
		}
	}
	results := make([]outboxstore.Result, len(envelopes))
	if err := m.keep(ctx, consumer, envelopes, fresh, rows, results); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, e := range envelopes {
		if results[i].Outcome == 0 {
			results[i] = already(rows[slots[i]], e)
		}
	}
	return results, nil
}

// retrying lets Accept treat a message in the retry queue as a duplicate. Such a message has no
// inbox row, so retrying returns a substitute row that is not stored. It returns nil if the message
// is not in the retry queue or does have an inbox row.
func (m *Memory) retrying(key inbox.Key) *memoryRow {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.retries[identities(key)[0]]
	if r == nil || m.rowOf(key) != nil {
		return nil
	}
	return &memoryRow{key: r.key, accepted: &memoryAccepted{envelope: r.envelope(), seq: r.seq}}
}

// keep appends the envelopes at the indexes in fresh to the consumer's queue, in index order, and
// fills in their rows and results.
func (m *Memory) keep(
	ctx context.Context, consumer string, envelopes []outboxstore.Envelope, fresh []int, rows []*memoryRow, results []outboxstore.Result,
) error {
	slices.Sort(fresh)
	kept := make([]outboxstore.Envelope, len(fresh))
	for n, i := range fresh {
		kept[n] = envelopes[i]
	}
	stored, err := m.queue(consumer).Append(delivery.WithoutTenant(ctx), kept...) // a handler can replay another tenant's message
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for n, i := range fresh {
		results[i] = stored[n]
		rows[i].accepted = &memoryAccepted{envelope: copyOf(envelopes[i]), seq: stored[n].Seq}
		m.lastAccepted[consumer] = max(m.lastAccepted[consumer], stored[n].Seq)
	}
	return nil
}

// compare defines the order in which rows are locked, which is the same as in the outbox. A message
// with an idempotency key is sorted by that key, because its duplicates can have different IDs.
func compare(a, b inbox.Key) int {
	last := func(k inbox.Key) identity { ids := identities(k); return ids[len(ids)-1] }
	x, y := last(a), last(b)
	return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.value, y.value))
}

// already returns the Accept result for the envelope given, which is a duplicate of the message in
// row.
func already(row *memoryRow, given outboxstore.Envelope) outboxstore.Result {
	if row.accepted == nil || row.accepted.erased || row.accepted.stripped {
		return identityOnly(row.key)
	}
	return outboxstore.Result{
		Outcome: outboxstore.AlreadyEnqueued, Envelope: copyOf(row.accepted.envelope), Seq: row.accepted.seq,
		Conflict: !bytes.Equal(row.accepted.envelope.Message.Payload, given.Message.Payload),
	}
}

func copyOf(e outboxstore.Envelope) outboxstore.Envelope {
	e.Message = copyMessage(e.Message)
	return e
}

func copyMessage(msg *message.Message) *message.Message {
	msg = msg.Copy()
	msg.Payload = slices.Clone(msg.Payload)
	return msg
}

// rowOf returns the row with the key's message ID or idempotency key, or nil. The caller holds the
// lock.
func (m *Memory) rowOf(key inbox.Key) *memoryRow {
	for _, id := range identities(key) {
		if row := m.rows[id]; row != nil {
			return row
		}
	}
	return nil
}
