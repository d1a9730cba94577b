package introspect

import (
	"context"
	"iter"
	"reflect"
	"time"
)

// This file reads the values that watermill-kafka puts in a message's context. Its context keys are
// integers of an unexported type.

// These are the numbers of watermill-kafka's context keys. Stored rows contain them, so they must not change.
const (
	kafkaPartition = 1
	kafkaOffset    = 2
	kafkaTimestamp = 3
	kafkaRecordKey = 4
)

// kafkaValueTypes holds the type of the value under each context key of watermill-kafka.
var kafkaValueTypes = map[int64]reflect.Type{
	kafkaPartition: reflect.TypeFor[int32](),
	kafkaOffset:    reflect.TypeFor[int64](),
	kafkaTimestamp: reflect.TypeFor[time.Time](),
	kafkaRecordKey: reflect.TypeFor[[]byte](),
}

// isKafkaKey reports whether key is a context key of watermill-kafka. Its type is unexported, so only the package is
// compared.
func isKafkaKey(key any) bool { return TypeOf(key).In(kafkaPackage) }

// knownKafkaKeyNumber returns the number of key, for which the caller has checked isKafkaKey. It returns 0 if
// kafkaValueTypes lacks that number or lists another type than that of value, which means that watermill-kafka has
// changed.
func knownKafkaKeyNumber(key, value any) int64 {
	k := reflect.ValueOf(key)
	if !k.CanInt() || value == nil {
		return 0
	}
	if kafkaValueTypes[k.Int()] != reflect.TypeOf(value) {
		return 0
	}

	return k.Int()
}

// kafkaValues yields each value that watermill-kafka has put in ctx, together with its context key,
// which is an integer.
func kafkaValues(ctx context.Context) iter.Seq2[int64, any] {
	return func(yield func(int64, any) bool) {
		var upToRoot context.Context // no ancestor ends the walk
		for _, key := range contextEntries(ctx, upToRoot) {
			k := reflect.ValueOf(key)
			if !k.CanInt() || !isKafkaKey(key) {
				continue
			}

			if !yield(k.Int(), ctx.Value(key)) {
				return
			}
		}
	}
}

// Partition returns the partition that watermill-kafka has put in a message's context. The router uses found to tell
// that the message comes from a partitioned log. Partition lists only the keys of context.WithValue, so it does not see
// a record from [WithRecord].
func Partition(ctx context.Context) (partition int32, found bool) {
	for key, value := range kafkaValues(ctx) {
		if key == kafkaPartition {
			partition, found = value.(int32)
			break
		}
	}
	return partition, found
}

// WatermillRecord returns the record that watermill-kafka has put in ctx, or nil.
//
// [RecordIn] is the equivalent for this library's Kafka subscriber and for stored messages.
func WatermillRecord(ctx context.Context) (r *Record) {
	for _, value := range kafkaValues(ctx) {
		if r == nil {
			r = new(Record)
		}
		r.setFieldByType(value)
	}
	return r
}

// KafkaSubscriber returns the consumer group of a watermill-kafka subscriber, and whether it decodes records with
// DefaultMarshaler.
func KafkaSubscriber(subscriber any) (group string, hasDefaultMarshaler bool, err error) {
	r := newFieldReader(subscriber)
	group = r.string("config.ConsumerGroup")
	hasDefaultMarshaler = r.typeAt("config.Unmarshaler").Is(kafkaPackage, "DefaultMarshaler")
	return group, hasDefaultMarshaler, r.err
}
