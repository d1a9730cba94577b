package kafka

import (
	"context"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"
)

// publishTopic is the publisher's state for one topic.
type publishTopic struct {
	// Each record in flight holds one unit. A record that must have a separate batch holds all units.
	inFlight *semaphore.Weighted
	// stalled is the set of partitions that have acknowledged no record since a timeout.
	stalled sync.Map
}

// stalledDivisor shortens the wait for a stalled partition to this fraction of Timeout. Otherwise that
// partition's messages would occupy all of a forwarder's workers.
const stalledDivisor = 40

// route returns the current client and the state of a topic.
func (p *Publisher) route(name string) (*kgo.Client, *publishTopic) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.topics[name] == nil {
		p.topics[name] = &publishTopic{inFlight: semaphore.NewWeighted(math.MaxInt64)}
	}
	return p.client, p.topics[name]
}

// partitionHook reports a record's partition before its result is known. The record's context is the only
// way to pass a value to a hook.
type partitionHook struct{}

func withPartitionReport(ctx context.Context, pub *publication) context.Context {
	return context.WithValue(ctx, partitionHook{}, pub)
}

func (partitionHook) OnProduceRecordPartitioned(r *kgo.Record, _ int32) {
	if pub, ok := r.Context.Value(partitionHook{}).(*publication); ok {
		pub.partition.Store(r.Partition)
	}
}
