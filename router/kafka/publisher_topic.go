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
	// Each record in flight holds one unit. A record that must have a separate batch holds all units.
	inFlight *semaphore.Weighted
	// stalled has the partitions that have acknowledged no record since a timeout, and when each mark expires.
	stalled sync.Map
	// missing is set if the topic did not appear while a message waited. Later messages do not wait for it.
	missing atomic.Bool
}

const (
	// stalledDivisor shortens the wait for a stalled partition to this fraction of Timeout. Otherwise that
	// partition's messages would occupy all of a forwarder's workers.
	stalledDivisor = 40
	// stalledTimeouts is how long a partition counts as stalled after its last failure, as a multiple of Timeout.
	// After an outage, the short wait may not suffice to connect.
	stalledTimeouts = 5
)

// isStalled reports whether the partition has recently timed out, and has acknowledged no record since.
// partition is an int32, or nil if the client has not chosen one yet.
func (t *topicState) isStalled(partition any) bool {
	expiry, ok := t.stalled.Load(partition)
	return ok && time.Now().Before(expiry.(time.Time))
}

// clientAndTopic returns the current client and the state of a topic.
func (p *Publisher) clientAndTopic(name string) (*kgo.Client, *topicState) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.topics[name] == nil {
		p.topics[name] = &topicState{inFlight: semaphore.NewWeighted(math.MaxInt64)}
	}
	return p.client, p.topics[name]
}

// partitionHook reports a record's partition before its result is known. The record's context is the only
// way to pass a value to a hook.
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
