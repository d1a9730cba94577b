package kafka

import (
	"hash/fnv"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// saramaPartitioner assigns a key to the same partition as the default of sarama, the client that watermill-kafka
// uses. A service can therefore switch publishers without reordering a key's records.
//
// It assigns records without a key round-robin. franz-go's sticky partitioner stays with one partition until a
// batch is full, so it would keep choosing a partition that does not respond.
type saramaPartitioner struct{ next int }

// ForTopic implements [kgo.Partitioner]. The round-robin of each topic starts at a random partition. The number of
// partitions is unknown here, so the start is any large number, which Partition reduces.
func (*saramaPartitioner) ForTopic(string) kgo.TopicPartitioner {
	return &saramaPartitioner{next: rand.IntN(1 << 30)}
}

// RequiresConsistency makes a record with a key wait for its partition, even if that is unavailable.
func (*saramaPartitioner) RequiresConsistency(r *kgo.Record) bool { return r.Key != nil }

// Partition returns the index of the record's partition, among n partitions.
func (p *saramaPartitioner) Partition(r *kgo.Record, n int) int {
	if r.Key != nil {
		return saramaHasher(r.Key, n)
	}
	p.next = (p.next + 1) % n
	return p.next
}

// saramaHasher maps a key to a partition as sarama does, with the 32-bit FNV-1a hash.
var saramaHasher = kgo.SaramaCompatHasher(func(key []byte) uint32 {
	h := fnv.New32a()
	h.Write(key)
	return h.Sum32()
})
