package introspect

import (
	"context"
	"iter"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// These are the numbers of watermill-kafka's context keys. Stored rows contain them.
const (
	kafkaPartition = 1
	kafkaOffset    = 2
	kafkaTimestamp = 3
	kafkaRecordKey = 4
)

// kafkaTypes holds the type of the value under each context key of watermill-kafka.
var kafkaTypes = map[int64]reflect.Type{
	kafkaPartition: reflect.TypeFor[int32](),
	kafkaOffset:    reflect.TypeFor[int64](),
	kafkaTimestamp: reflect.TypeFor[time.Time](),
	kafkaRecordKey: reflect.TypeFor[[]byte](),
}

func isKafkaKey(key any) bool { return TypeOf(key).In(kafkaPackage) }

// kafkaNumber returns the number of a key of watermill-kafka, or 0 if the key or its value is unexpected.
func kafkaNumber(key, value any) int64 {
	k := reflect.ValueOf(key)
	if !k.CanInt() || value == nil {
		return 0
	}
	if kafkaTypes[k.Int()] != reflect.TypeOf(value) {
		return 0
	}

	return k.Int()
}

// kafkaValues yields each value that watermill-kafka has put in ctx, together with its context key,
// which is an integer.
func kafkaValues(ctx context.Context) iter.Seq2[int64, any] {
	return func(yield func(int64, any) bool) {
		for _, key := range contextEntries(ctx, nil) {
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

// Partition returns the Kafka partition from a message's context.
func Partition(ctx context.Context) (partition int32, found bool) {
	for key, value := range kafkaValues(ctx) {
		if key == kafkaPartition {
			partition, found = value.(int32)
			break
		}
	}
	return partition, found
}

// Record describes the record of a partitioned log from which a message was decoded.
type Record struct {
	Partition int32
	Offset    int64
	Timestamp time.Time
	Key       []byte
}

// value returns the field that watermill-kafka stores under the context key with this number, or nil.
func (r *Record) value(number int64) any {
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

// set stores value in the field of its type. No two fields have the same type.
func (r *Record) set(value any) {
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

type recordKey struct{}

// WithRecord returns a context that carries r. watermill-kafka's functions can read it too, because
// a service that replaces its subscriber may still derive message IDs from them.
func WithRecord(ctx context.Context, r Record) context.Context {
	return &RecordContext{Context: ctx, Record: r}
}

// RecordContext is the result of [WithRecord]. It must not change once it is in use.
type RecordContext struct {
	context.Context
	Record Record
}

// Value implements [context.Context].
func (c *RecordContext) Value(key any) any {
	if key == (recordKey{}) {
		return &c.Record
	}
	if k := reflect.ValueOf(key); k.CanInt() && isKafkaKey(key) {
		return c.Record.value(k.Int())
	}
	return c.Context.Value(key)
}

// RecordIn returns the record from [WithRecord] or [WithKafkaValues], or nil.
func RecordIn(ctx context.Context) *Record {
	r, _ := ctx.Value(recordKey{}).(*Record)
	return r
}

// IsSavedRecord reports whether a result of [SaveKafkaValues] describes the record of [RecordIn].
func IsSavedRecord(ctx context.Context, encoded string) bool {
	r := RecordIn(ctx)
	saved := RecordIn(WithKafkaValues(context.Background(), encoded))
	if r == nil || saved == nil {
		return false
	}

	return r.Partition == saved.Partition && r.Offset == saved.Offset && r.Timestamp.Equal(saved.Timestamp)
}

// WatermillRecord returns the record that watermill-kafka has put in ctx, or nil.
func WatermillRecord(ctx context.Context) (r *Record) {
	for _, value := range kafkaValues(ctx) {
		if r == nil {
			r = new(Record)
		}
		r.set(value)
	}
	return r
}

// SaveKafkaValues encodes the partition, offset, timestamp and key that a Kafka subscriber has put in
// ctx. It returns "" if there are none. The result is stored, so its format must not change.
func SaveKafkaValues(ctx context.Context) string {
	if r := RecordIn(ctx); r != nil {
		return r.encode()
	}

	saved := url.Values{}
	for key, value := range kafkaValues(ctx) {
		name := strconv.FormatInt(key, 10)
		switch v := value.(type) {
		case int32:
			saved.Set(name, "int32 "+strconv.FormatInt(int64(v), 10))
		case int64:
			saved.Set(name, "int64 "+strconv.FormatInt(v, 10))
		case time.Time:
			saved.Set(name, "time "+v.Format(time.RFC3339Nano))
		case []byte:
			if v == nil {
				saved.Set(name, "nil")
			} else {
				saved.Set(name, "bytes "+string(v))
			}
		}
	}

	return saved.Encode()
}

// encode returns the result of [SaveKafkaValues] with few allocations, because it runs for every record.
func (r *Record) encode() string {
	b := make([]byte, 0, 160)

	b = append(b, "1=int32+"...)
	b = strconv.AppendInt(b, int64(r.Partition), 10)

	b = append(b, "&2=int64+"...)
	b = strconv.AppendInt(b, r.Offset, 10)

	b = append(b, "&3=time+"...)
	b = append(b, url.QueryEscape(r.Timestamp.Format(time.RFC3339Nano))...)

	if r.Key == nil {
		return string(b) + "&4=nil"
	}
	return string(b) + "&4=bytes+" + url.QueryEscape(string(r.Key))
}

// WithKafkaValues returns a context that has the values from [SaveKafkaValues].
func WithKafkaValues(ctx context.Context, encoded string) context.Context {
	if encoded == "" {
		return ctx
	}

	saved, _ := url.ParseQuery(encoded) // malformed entries are left out
	return savedKafkaContext{Context: ctx, saved: saved}
}

// savedKafkaContext answers the lookups of watermill-kafka and of [RecordIn] from the saved values.
type savedKafkaContext struct {
	context.Context
	saved url.Values
}

func (c savedKafkaContext) Value(key any) any {
	if key == (recordKey{}) {
		r := new(Record)
		for number := range kafkaTypes {
			r.set(c.value(number))
		}
		return r
	}

	k := reflect.ValueOf(key)
	if !k.CanInt() || !isKafkaKey(key) {
		return c.Context.Value(key)
	}

	return c.value(k.Int())
}

// value decodes the saved value of the context key with this number. It returns nil if there is none.
func (c savedKafkaContext) value(number int64) any {
	kind, text, _ := strings.Cut(c.saved.Get(strconv.FormatInt(number, 10)), " ")
	switch kind {
	case "int32":
		n, _ := strconv.ParseInt(text, 10, 32)
		return int32(n)
	case "int64":
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	case "time":
		t, _ := time.Parse(time.RFC3339Nano, text)
		return t
	case "bytes":
		return []byte(text)
	case "nil":
		return []byte(nil)
	}

	return nil
}
