package introspect

import (
	"context"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// This file saves the position of a Kafka record as text, and restores it. A message that is retried from
// the inbox can then have the context values that its subscriber provided.
//
// The text is a URL query from the numbers of watermill-kafka's context keys to "TYPE VALUE". Key 1 is the
// partition, 2 the offset, 3 the timestamp and 4 the record's key:
//
//	1=int32+0&2=int64+17&3=time+2024-05-01T10%3A00%3A00Z&4=bytes+order-1
//
// A record without a key has "4=nil", which differs from an empty key.

// IsSavedRecord reports whether encoded, a result of [SaveKafkaValues], has the partition, offset and timestamp of
// the record in ctx. The inbox uses it to tell a redelivery of a stored record from another record with the same
// message ID. It returns false if either record is unknown.
func IsSavedRecord(ctx context.Context, encoded string) bool {
	r := RecordIn(ctx)
	saved := RecordIn(WithKafkaValues(context.Background(), encoded))
	if r == nil || saved == nil {
		return false
	}

	return r.Partition == saved.Partition && r.Offset == saved.Offset && r.Timestamp.Equal(saved.Timestamp)
}

// SaveKafkaValues encodes the partition, offset, timestamp and key that a Kafka subscriber has put in
// ctx. It returns "" if there are none. The result is stored, so its format must not change.
func SaveKafkaValues(ctx context.Context) string {
	if r := RecordIn(ctx); r != nil {
		return r.encode()
	}

	// The context has no Record, so any values come from watermill-kafka's own subscriber.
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

// encode writes the same format as the loop in [SaveKafkaValues], but with few allocations, because it runs for every
// record. A + is an escaped space.
func (r *Record) encode() string {
	b := make([]byte, 0, 160) // room for the first three entries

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

// Value builds a Record for the key of RecordIn, and decodes one field for a key of watermill-kafka. It passes any
// other key to the parent context.
func (c savedKafkaContext) Value(key any) any {
	if key == (recordContextKey{}) {
		r := new(Record)
		for number := range kafkaValueTypes { // the numbers of all four context keys
			r.setFieldByType(c.decodeValue(number))
		}
		return r
	}

	k := reflect.ValueOf(key)
	if !k.CanInt() || !isKafkaKey(key) {
		return c.Context.Value(key)
	}

	return c.decodeValue(k.Int())
}

// decodeValue decodes the saved value of the context key with this number. It returns nil if there is none.
// SaveKafkaValues wrote the text, so parse errors are ignored; a malformed number or time becomes zero.
func (c savedKafkaContext) decodeValue(number int64) any {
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
