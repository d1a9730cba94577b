package inboxstore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Behind behaves like [Store.Behind].
func (m *Memory) Behind(ctx context.Context, p inbox.Postponed) (kept, hasCopy bool, err error) {
	if err := m.requireInit(); err != nil || heldBy(ctx, p.Key) != nil {
		return false, false, err
	}
	opts := optionsOf(ctx)
	how, id := opts.Queueing, identities(p.Key)[0]
	defer wakeConsumer(m, p.Key.Consumer)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mergeKeys(&p, opts.Details)
	known, r := m.retryingOrDead(id), newRecord(p, opts)
	verdict, taken := r.compare(known)
	switch head, row := m.head(p), m.rows[id]; {
	case known != nil && (how.KeepStored || r.repeats(known, how)):
		return true, false, nil
	case head != "" && how.Check && !r.isUnchanged(known):
		return false, false, delivery.ErrBlocked
	case head == "" && !how.Force, row != nil && row.processed():
		return false, false, nil
	case row.taken():
		return true, false, nil
	case how.Refuse:
		return false, false, delivery.ErrBlocked
	case taken != nil:
		return false, false, taken
	case head == p.Key.MessageID && !how.KeepFirst && !how.Force && yieldsToRedelivery(known):
		return false, true, nil
	case verdict != ident.Keep:
		r.inheritKey(known)
		m.enqueue(r)
	}
	return true, false, nil
}

// acceptedHead is what [Memory.head] returns instead of an ID if the first unprocessed message of
// an ordering key was stored by Accept. It is not a valid message ID.
const acceptedHead = "\x00"

// head returns the ID of the first unprocessed message with the ordering key of p, like
// [Store.head]. The caller holds the lock.
func (m *Memory) head(p inbox.Postponed) string {
	if p.OrderingKey == "" {
		return ""
	}
	accepted, hasAccepted := m.acceptedHeads(p.Key.Consumer)[p.OrderingKey]
	hasAccepted = hasAccepted && !m.isScheduledAfter(p.Key.Consumer, accepted, time.Now())
	for _, r := range m.retriesOf(p.Key.Consumer) {
		id := identities(r.key)[0]
		switch row := m.rows[id]; {
		case r.orderingKey != p.OrderingKey:
		case row != nil && row.processed():
			delete(m.retries, id)
		case hasAccepted && accepted <= r.after:
			return acceptedHead
		default:
			return r.key.MessageID
		}
	}
	if hasAccepted {
		return acceptedHead
	}
	return ""
}

// Retire behaves like [Store.Retire].
func (m *Memory) Retire(_ context.Context, key inbox.Key) error {
	if err := m.requireInit(); err != nil {
		return err
	}
	m.mu.Lock()
	delete(m.retries, identities(key)[0])
	m.mu.Unlock()
	wakeConsumer(m, key.Consumer)
	return nil
}

// memoryLanes implements [delivery.Lanes] for a Memory.
type memoryLanes struct{ memory *Memory }

func (l memoryLanes) Lane(_ context.Context, p inbox.Postponed, details delivery.Details) (delivery.Lane, error) {
	l.memory.mu.Lock()
	defer l.memory.mu.Unlock()
	merged := l.memory.mergeKeys(&p, details)
	return delivery.Lane{Key: p.OrderingKey, Head: l.memory.head(p), Merged: merged}, nil
}

// Summarize reads nothing, because a Memory has no query to save.
func (memoryLanes) Summarize(context.Context, string) delivery.Summary { return delivery.Summary{} }

// mergeKeys changes ordering keys as [Store.findLane] does, and reports whether p has a merged key. The caller
// holds the lock.
func (m *Memory) mergeKeys(p *inbox.Postponed, details delivery.Details) (merge bool) {
	var keyed []*memoryRetry
	if details.TopicKey != "" {
		for _, r := range m.retriesOf(p.Key.Consumer) {
			if r.orderingKey != "" && r.topic == storedTopic(p.Topic) {
				keyed = append(keyed, r)
				merge = merge || (r.orderingKey == details.TopicKey) != (p.OrderingKey == details.TopicKey)
			}
		}
	}
	if merge {
		p.OrderingKey = details.TopicKey
		for _, r := range keyed {
			r.orderingKey = details.TopicKey
		}
	}
	if keys := details.RecordKeys; keys.Record != "" {
		if m.hasRetry(*p, keys.Record) {
			p.OrderingKey = keys.Record
		} else if m.hasRetry(*p, keys.Partition) {
			merge, p.OrderingKey = p.OrderingKey != keys.Partition, keys.Partition
		}
	}
	return merge
}

// hasRetry reports whether the retry queue has a message of p's topic with the ordering key. The
// caller holds the lock.
func (m *Memory) hasRetry(p inbox.Postponed, orderingKey string) bool {
	return slices.ContainsFunc(m.retriesOf(p.Key.Consumer), func(r *memoryRetry) bool {
		return r.orderingKey == orderingKey && r.topic == storedTopic(p.Topic)
	})
}

// leaveBacklog is like [Store.leaveBacklog]. The caller holds the lock.
func (m *Memory) leaveBacklog(id identity) {
	if r := m.retries[id]; r != nil && strings.HasPrefix(r.orderingKey, rowformat.BacklogKeyPrefix) {
		r.orderingKey = ""
	}
}
