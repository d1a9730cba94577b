//go:build matrix

package kafkajava_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// binary is not valid UTF-8, and contains NUL.
const binary = "\x00\xff\xfe\x80"

// The subtests share one JVM, so they run in sequence.
func TestB16_JavaClient(t *testing.T) {
	if os.Getenv(kafkatest.Variable) == "" {
		t.Setenv(kafkatest.Variable, servicetest.KafkaCluster(t, services.KafkaOptions{Nodes: 1}).Nodes[0].URL)
	}
	j := startJava(t, os.Getenv(kafkatest.Variable))
	t.Run("partitions", j.testPartitions)
	t.Run("records from Java", j.testRecordsFromJava)
	t.Run("records to Java", j.testRecordsToJava)
	t.Run("transactions", j.testTransactions)
}

func (j *java) testPartitions(t *testing.T) {
	// The hash reads four bytes at a time, and Java's bytes are signed.
	keys := []string{"", " ", binary, "\xff", strings.Repeat("k", 255)}
	for i := range 40 {
		for _, prefix := range []string{"", "order-", "größe-", "注文", "🔑"} {
			keys = append(keys, fmt.Sprint(prefix, i*i*i))
		}
	}

	topic := kafkatest.New(t, 12)
	want := map[string]int32{}
	for _, key := range keys {
		want[key] = j.send(t, plain, topic.Name, record{Partition: anyPartition, Key: []byte(key), Value: []byte("java")})
	}

	for name, options := range map[string][]kgo.Opt{"default": nil, "sticky": {kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil))}} {
		var messages []*message.Message
		custom := keyMarshaler{}
		for i, key := range keys {
			msg := message.NewMessage(fmt.Sprint(name, i), []byte(name))
			if key == "" || strings.Contains(key, "\xff") {
				custom[msg.UUID] = []byte(key)
			} else {
				outboxstore.SetOrderingKey(msg, key)
			}

			messages = append(messages, msg)
		}

		publish(t, topic, kafka.PublisherConfig{Marshaler: custom, Options: options}, messages...)
	}

	inJava := map[string]map[string]int32{"java": {}, "default": {}, "sticky": {}}
	for _, r := range j.read(t, topic.Name, 3*len(keys)) {
		inJava[string(r.Value)][string(r.Key)] = r.Partition
	}

	require.Equal(t, want, inJava["java"])
	require.Equal(t, want, inJava["sticky"])
	require.Len(t, inJava["default"], len(keys))

	var same int
	for key, partition := range inJava["default"] {
		if partition == want[key] {
			same++
		}
	}

	require.Less(t, same, len(keys)/4, "the default partitioner matches Java's only by chance")

	inGo := map[string]map[string]int32{"java": {}, "default": {}, "sticky": {}}
	for _, d := range consume(t, topic, 0).await(t, 3*len(keys)) {
		inGo[string(d.Payload)][string(d.Key)] = d.Partition
	}

	require.Equal(t, inJava, inGo)
}

// nullAndEmpty returns a record for each combination of a null, empty and binary key and value.
func nullAndEmpty() (records []record) {
	for _, key := range [][]byte{nil, {}, []byte(binary)} {
		for _, value := range [][]byte{nil, {}, []byte(binary)} {
			records = append(records, record{Key: key, Value: value})
		}
	}
	return records
}

// Each message fails once, so the handler also sees the copy that the inbox has stored.
func (j *java) testRecordsFromJava(t *testing.T) {
	topic := kafkatest.New(t, 1)
	headers := []header{
		{"null", nil}, {"empty", []byte{}}, {"binary", []byte(binary)}, {"größe", []byte("注文")}, {"", []byte("no name")},
		{"repeated", []byte("first")}, {"Repeated", []byte("upper case")}, {"repeated", []byte("last")},
		{"cleared", []byte("first")}, {"cleared", nil},
	}

	metadata := message.Metadata{
		"null": "", "empty": "", "binary": binary, "größe": "注文", "": "no name", "repeated": "last", "Repeated": "upper case", "cleared": "",
	}

	records := nullAndEmpty()
	for _, r := range records {
		r.Headers = headers
		j.send(t, plain, topic.Name, r)
	}

	// A null or empty ID header is like a missing one. Otherwise the inbox would take these records for duplicates.
	for _, id := range [][]byte{nil, nil, {}, {}, []byte("from-java")} {
		r := record{Key: []byte("k"), Value: []byte("v"), Headers: append([]header{{kafka.UUIDHeaderKey, id}}, headers...)}
		j.send(t, plain, topic.Name, r)
		records = append(records, r)
	}

	s := consume(t, topic, 1)
	s.await(t, 2*len(records))
	s.awaitEnd(t, int64(len(records)))
	deliveries := s.await(t, 0)
	require.Len(t, deliveries, 2*len(records))

	for offset, r := range records {
		id := fmt.Sprintf("%s/0/%d/", topic.Name, offset)
		if offset == len(records)-1 {
			id = "from-java"
		}

		var attempts int
		for _, d := range deliveries {
			if !strings.HasPrefix(d.UUID, id) {
				continue
			}

			attempts++
			assert.Equal(t, encode(r.Key), encode(d.Key), "key of offset %d in attempt %d", offset, attempts)
			assert.Equal(t, encode(r.Value), encode(d.Payload), "payload of offset %d in attempt %d", offset, attempts)
			assert.Subset(t, d.Metadata, metadata, "offset %d in attempt %d", offset, attempts)
		}

		assert.Equal(t, 2, attempts, "offset %d", offset)
	}
}

func (j *java) testRecordsToJava(t *testing.T) {
	topic := kafkatest.New(t, 1)
	records := nullAndEmpty()
	keys := keyMarshaler{}
	var messages []*message.Message
	for i, r := range records {
		msg := message.NewMessage(fmt.Sprint("message-", i), r.Value)
		msg.Metadata = message.Metadata{"empty": "", "binary": binary, "größe": "注文"}
		keys[msg.UUID] = r.Key
		messages = append(messages, msg)
	}

	publish(t, topic, kafka.PublisherConfig{Marshaler: keys}, messages...)

	got := map[string]record{}
	for _, r := range j.read(t, topic.Name, len(records)) {
		got[string(r.Headers[0].Value)] = r
	}

	for i, want := range records {
		id := messages[i].UUID
		assert.Equal(t, encode(want.Key), encode(got[id].Key), "key of %s", id)
		assert.Equal(t, encode(want.Value), encode(got[id].Value), "value of %s", id)
		assert.ElementsMatch(t, []header{
			{kafka.UUIDHeaderKey, []byte(id)}, {"empty", []byte{}}, {"binary", []byte(binary)}, {"größe", []byte("注文")},
		}, got[id].Headers)
	}
}

func (j *java) testTransactions(t *testing.T) {
	topic := kafkatest.New(t, 2)
	a := topic.Name + "_a"
	b := topic.Name + "_b"

	var offsets int64 // each record takes one, and each transaction takes one in every partition that it wrote to
	send := func(producer string, partition int32, value string) {
		j.send(t, producer, topic.Name, record{Partition: partition, Key: fmt.Append(nil, partition), Value: []byte(value)})
		offsets++
	}

	end := func(command, producer string, partitions int64) {
		j.do(t, command, producer)
		offsets += partitions
	}

	fromGo := func(value string) {
		msg := message.NewMessage(value, []byte(value))
		outboxstore.SetOrderingKey(msg, "0")
		// The default marshaler leaves the partition at 0.
		publish(t, topic, kafka.PublisherConfig{Options: []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}}, msg)
		offsets++
	}

	s := consume(t, topic, 0)
	var want [2][]string
	expect := func(partition int32, values ...string) {
		t.Helper()
		want[partition] = append(want[partition], values...)
		var got [2][]string
		for _, d := range s.await(t, len(want[0])+len(want[1])) {
			got[d.Partition] = append(got[d.Partition], string(d.Payload))
		}
		require.Equal(t, want, got)
	}

	// Two transactions interleave in both partitions.
	j.do(t, "begin", a)
	j.do(t, "begin", b)

	for _, partition := range []int32{0, 1} {
		send(a, partition, "committed 1")
		send(b, partition, "aborted")
		send(a, partition, "committed 2")
	}

	end("abort", b, 2)
	end("commit", a, 2)
	want[1] = []string{"committed 1", "committed 2"}
	expect(0, "committed 1", "committed 2")
	s.awaitEnd(t, offsets)

	for _, outcome := range []string{"commit", "abort"} {
		before := s.Committed(t, s.Name)
		j.do(t, "begin", a)
		send(a, 0, "open until "+outcome)
		fromGo("waits for " + outcome)

		// The later record of the other partition is delivered and committed, but neither record of the stopped partition.
		send(plain, 1, "passes "+outcome)
		s.awaitCommitted(t, before+1)
		expect(1, "passes "+outcome)

		end(outcome, a, 1)

		if outcome == "commit" {
			want[0] = append(want[0], "open until commit")
		}

		expect(0, "waits for "+outcome)
		s.awaitEnd(t, offsets)
	}

	// No delivered record follows this transaction, but the offsets must pass it.
	j.do(t, "begin", b)
	send(b, 0, "aborted")
	send(b, 1, "aborted")
	end("abort", b, 2)
	s.awaitEnd(t, offsets)
	expect(0)

	var inJava [2][]string
	for _, r := range j.read(t, topic.Name, len(want[0])+len(want[1])) {
		inJava[r.Partition] = append(inJava[r.Partition], string(r.Value))
	}

	require.Equal(t, want, inJava)
}
