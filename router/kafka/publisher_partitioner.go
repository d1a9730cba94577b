package kafka

import (
	"hash/fnv"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// saramaPartitioner assigns a key to the same partition as sarama's default, which watermill-kafka uses.
// It assigns records without a key round-robin. A sticky partitioner would keep choosing a stalled
// partition until its batch is full.
type saramaPartitioner struct{ next int }

// ForTopic implements [kgo.Partitioner]. The round-robin of each topic starts at a random partition.
func (*saramaPartitioner) ForTopic(string) kgo.TopicPartitioner {
	return &saramaPartitioner{next: rand.IntN(1 << 30)}
}

// RequiresConsistency makes a record with a key wait for its partition, even if that is unavailable.
func (*saramaPartitioner) RequiresConsistency(r *kgo.Record) bool { return r.Key != nil }

func (p *saramaPartitioner) Partition(r *kgo.Record, n int) int {
	if r.Key != nil {
		return saramaHasher(r.Key, n)
	}
	p.next = (p.next + 1) % n
	return p.next
}

var saramaHasher = kgo.SaramaCompatHasher(func(key []byte) uint32 {
	h := fnv.New32a()
	h.Write(key)
	return h.Sum32()
})
