package kafka

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"
)

// topicState is the publisher's state for one topic.
type topicState struct {
	// inFlight works like a read-write lock whose wait can be canceled. Each record in flight holds one unit. A
	// record that must have a separate batch holds all units, so that no other record can join its batch.
	inFlight *semaphore.Weighted
	// unresponsiveUntil maps a partition's number (int32) to the time until which it counts as unresponsive
	// (time.Time). A partition is unresponsive if a record has timed out on it, and it has acknowledged none since.
	unresponsiveUntil sync.Map
	// isMissing is set if the topic did not appear while a message waited. Later messages do not wait for it.
	isMissing atomic.Bool
}

const (
	// unresponsiveWaitDivisor shortens the wait for an unresponsive partition to this fraction of Timeout. Otherwise
	// that partition's messages would occupy all of a forwarder's workers.
	unresponsiveWaitDivisor = 40
	// unresponsiveForTimeouts is how long a partition counts as unresponsive after its last timeout, as a multiple of
	// Timeout. The state must expire, because after an outage the shortened wait may not suffice to connect, and the
	// success that would end the state might never come.
	unresponsiveForTimeouts = 5
)

// isUnresponsive reports whether the partition has recently timed out, and has acknowledged no record since.
// partition is an int32, or nil if the client has not chosen one yet.
func (t *topicState) isUnresponsive(partition any) bool {
	expiry, ok := t.unresponsiveUntil.Load(partition)
	return ok && time.Now().Before(expiry.(time.Time))
}

// clientAndTopic returns the current client and the state of a topic, which it creates on first use.
func (p *Publisher) clientAndTopic(name string) (*kgo.Client, *topicState) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.topics[name] == nil {
		p.topics[name] = &topicState{inFlight: semaphore.NewWeighted(math.MaxInt64)}
	}
	return p.client, p.topics[name]
}

// partitionHook tells a publication which partition the client has chosen for its record. The client's result would
// reveal that too late: the publisher needs the partition while it waits, to shorten the wait for an unresponsive
// partition, and after a timeout, to mark the partition as unresponsive.
//
// The record's context is the only way to pass the publication to a hook. The type also serves as the context key.
type partitionHook struct{}

// withPartitionReport returns a context for a record, with which partitionHook sets pub.partition.
func withPartitionReport(ctx context.Context, pub *publication) context.Context {
	return context.WithValue(ctx, partitionHook{}, pub)
}

// OnProduceRecordPartitioned is the client's hook for a record whose partition it has chosen.
func (partitionHook) OnProduceRecordPartitioned(r *kgo.Record, _ int32) {
	if pub, ok := r.Context.Value(partitionHook{}).(*publication); ok {
		pub.partition.Store(r.Partition)
	}
}
