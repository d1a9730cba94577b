package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Postpone is as [Store.Postpone].
func (m *Memory) Postpone(ctx context.Context, p inbox.Postponed, pause func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	attempts, err = m.Fail(ctx, inbox.Failure{
		Consumer: p.Key.Consumer, MessageID: p.Key.MessageID, Topic: p.Topic, Error: p.Error, Counted: p.Counted,
	})
	if err != nil {
		return 0, 0, err
	}
	if wait = pause(attempts); wait <= 0 {
		return attempts, 0, nil
	}
	if held, own := heldBy(ctx, m, p.Key); !own {
		err = m.wait(ctx, p, wait)
	} else if err = m.putBack(ctx, held, p, wait); err == nil {
		held.postpone()
	}
	if err != nil {
		return 0, 0, err
	}
	time.AfterFunc(wait, func() { m.wakeStored(rowformat.RetryQueue(p.Key.Consumer)) })
	return attempts, wait, nil
}

// wait keeps a message until it is due. Of one that waits already the last copy counts, at its old place.
func (m *Memory) wait(ctx context.Context, p inbox.Postponed, pause time.Duration) error {
	queue, id := m.queue(rowformat.RetryQueue(p.Key.Consumer)), identities(p.Key)[0]
	m.mu.Lock()
	key := p.Key
	key.Claim = nil
	m.waiting[id] = key
	m.mu.Unlock()
	msg := message.NewMessage(p.Key.MessageID, p.Payload)
	held, _ := heldBy(ctx, m, p.Key)
	e := outboxstore.Envelope{Topic: p.Topic}
	if held != nil {
		e = held.row
	}
	msg.Metadata = keepDelivered(p, held != nil && held.accepted)
	e.Topic, e.Message, e.OrderingKey, e.DueAt = cmp.Or(e.Topic, p.Key.Consumer), msg, p.OrderingKey, time.Now().Add(pause)
	e.Tenant, e.IdempotencyKey = "", "" // several may have one: see waiting
	if queue.Replace(e) {
		return nil
	}
	_, err := queue.AppendOwn(ctx, e)
	return err
}

// putBack is as that of [Store].
func (m *Memory) putBack(ctx context.Context, held *claim, p inbox.Postponed, wait time.Duration) error {
	const always = 1_000_000
	consumer := p.Key.Consumer
	if held.waited {
		consumer = rowformat.RetryQueue(consumer)
	}
	queue := m.queue(consumer)
	if held.waited || held.ordered {
		n, err := queue.Reject(ctx, []outboxstore.Rejection{{Lease: held.lease, Error: p.Error, Delay: wait, Allowed: always}})
		if n == 0 {
			return errors.Join(inbox.ErrInFlight, err)
		}
		return nil
	}
	if n, err := queue.Complete(ctx, []outboxstore.Lease{held.lease}, false); n == 0 {
		return errors.Join(inbox.ErrInFlight, err)
	}
	m.mu.Lock()
	m.remove(m.rows[identities(p.Key)[0]])
	m.mu.Unlock()
	return m.wait(ctx, p, wait)
}

// Behind is as [Store.Behind].
func (m *Memory) Behind(ctx context.Context, p inbox.Postponed) (kept, waits bool, err error) {
	if err := m.made(); err != nil {
		return false, false, err
	}
	if held, _ := heldBy(ctx, m, p.Key); held != nil {
		return false, false, nil
	}
	rows, err := m.queue(rowformat.RetryQueue(p.Key.Consumer)).List(ctx, outboxstore.Filter{OrderingKey: p.OrderingKey, Limit: MaxPage})
	if err != nil {
		return false, false, err
	}
	rows = slices.DeleteFunc(rows, func(row outboxstore.Row) bool {
		key := inbox.Key{Consumer: p.Key.Consumer, MessageID: row.Envelope.Message.UUID}
		m.mu.Lock()
		known := m.rowOf(key)
		handled := known != nil && known.processed()
		m.mu.Unlock()
		return handled && m.Retire(ctx, key) == nil
	})
	switch at := slices.IndexFunc(rows, func(row outboxstore.Row) bool { return row.Envelope.Message.UUID == p.Key.MessageID }); {
	case len(rows) == 0:
		return false, false, nil
	case at == 0:
		return false, true, nil
	case at > 0:
		return true, false, nil
	}
	return true, false, m.wait(ctx, p, 0)
}

// Retire is as [Store.Retire].
func (m *Memory) Retire(_ context.Context, key inbox.Key) error {
	if err := m.made(); err != nil {
		return err
	}
	queue := m.queue(rowformat.RetryQueue(key.Consumer))
	queue.Take(func(row outboxstore.Row) bool { return row.Envelope.Message.UUID == key.MessageID })
	queue.WakeUp()
	return nil
}

// memoryWaiting is as waitingMessages.
type memoryWaiting struct {
	*outboxstore.Memory
	store    *Memory
	consumer string
}

func (m *Memory) openWaiting(consumer string) outboxstore.Source {
	return memoryWaiting{m.queue(rowformat.RetryQueue(consumer)), m, consumer}
}

func (w memoryWaiting) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := w.Memory.Claim(ctx, request)
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	for i := range claimed {
		e := &claimed[i].Envelope
		key := w.store.waiting[identities(inbox.Key{Consumer: w.consumer, MessageID: e.Message.UUID})[0]]
		e.Tenant, e.IdempotencyKey = key.Tenant, key.IdempotencyKey
	}
	return claimed, err
}

// Reject is as that of [waitingMessages].
func (w memoryWaiting) Reject(ctx context.Context, rejections []outboxstore.Rejection) (int, error) {
	return w.Release(ctx, released(rejections))
}

// Complete deletes messages. One that is not there any more was written anew, or is dead.
func (w memoryWaiting) Complete(ctx context.Context, leases []outboxstore.Lease, _ bool) (int, error) {
	if _, err := w.Memory.Complete(ctx, leases, false); err != nil && !errors.Is(err, outboxstore.ErrLeaseLost) {
		return 0, err
	}
	return len(leases), nil
}
