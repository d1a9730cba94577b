package introspect

import (
	"context"
	"reflect"
	"time"
)

// This file carries the position of a Kafka record in a message's context. watermill-kafka stores each field under
// a separate context key, which is an integer of an unexported type. This library's subscriber stores one [Record]
// instead, and answers the lookups of those keys from it.

// Record describes the record of a partitioned log from which a message was decoded.
type Record struct {
	Partition int32
	Offset    int64
	Timestamp time.Time
	Key       []byte
}

// fieldForKey returns the field that watermill-kafka stores under the context key with this number, or nil.
func (r *Record) fieldForKey(number int64) any {
	switch number {
	case kafkaPartition:
		return r.Partition
	case kafkaOffset:
		return r.Offset
	case kafkaTimestamp:
		return r.Timestamp
	case kafkaRecordKey:
		return r.Key
	}

	return nil
}

// setFieldByType stores one of watermill-kafka's context values in r. No two fields have the same type, so the type of
// value selects the field. A value of any other type is ignored.
func (r *Record) setFieldByType(value any) {
	switch v := value.(type) {
	case int32:
		r.Partition = v
	case int64:
		r.Offset = v
	case time.Time:
		r.Timestamp = v
	case []byte:
		r.Key = v
	}
}

// recordContextKey is the context key of the whole *Record. It is unrelated to the Kafka key in Record.Key.
type recordContextKey struct{}

// WithRecord returns a context that carries r. watermill-kafka's accessors, such as MessagePartitionFromCtx, also work
// on it. A service that switches to this library's subscriber may still use them to derive message IDs.
func WithRecord(ctx context.Context, r Record) context.Context {
	return &RecordContext{Context: ctx, Record: r}
}

// RecordContext is the result of [WithRecord]. It is exported so that a subscriber can make it a field of its own
// state, which saves an allocation. It must not change once it is in use.
type RecordContext struct {
	context.Context
	Record Record
}

// Value returns the whole record for the key of [RecordIn], and one of its fields for a key of watermill-kafka. It
// passes any other key to the parent context.
func (c *RecordContext) Value(key any) any {
	if key == (recordContextKey{}) {
		return &c.Record
	}
	if k := reflect.ValueOf(key); k.CanInt() && isKafkaKey(key) {
		return c.Record.fieldForKey(k.Int())
	}
	return c.Context.Value(key)
}

// RecordIn returns the record from [WithRecord] or [WithKafkaValues], or nil.
func RecordIn(ctx context.Context) *Record {
	r, _ := ctx.Value(recordContextKey{}).(*Record)
	return r
}
