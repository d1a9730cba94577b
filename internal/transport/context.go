package transport

import (
	"context"
	"iter"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// This file reads the values that subscribers put in a message's context. Their keys are unexported,
// and importing a transport's module would add its client to every service, so the functions walk
// the chain of contexts by reflection.

// contextEntries yields the type and the key of each context from ctx up to, but not including,
// ancestor. The key is the zero Value for a context that does not come from context.WithValue.
func contextEntries(ctx, ancestor context.Context) iter.Seq2[reflect.Type, reflect.Value] {
	return func(yield func(reflect.Type, reflect.Value) bool) {
		const maxDepth = 256
		end := reflect.Indirect(reflect.ValueOf(ancestor))
		v := reflect.Indirect(reflect.ValueOf(ctx))
		for depth := 0; depth < maxDepth && v.IsValid(); depth++ {
			if v.CanAddr() && end.CanAddr() && v.Addr().Equal(end.Addr()) {
				return
			}
			layout := layoutOf(v.Type())
			if !yield(v.Type(), fieldAt(v, layout.key)) {
				return
			}
			v = fieldAt(v, layout.parent)
		}
	}
}

// contextLayout holds the indexes of a context type's fields. An index is nil if the type has no such
// field.
type contextLayout struct{ parent, key []int }

// contextLayouts caches the results of layoutOf, because the contexts of every message are read.
var contextLayouts sync.Map

func layoutOf(t reflect.Type) *contextLayout {
	if cached, ok := contextLayouts.Load(t); ok {
		return cached.(*contextLayout)
	}
	layout := &contextLayout{parent: fieldIndex(t, "Context")}
	switch t.PkgPath() + "." + t.Name() {
	case "context.valueCtx":
		layout.key = fieldIndex(t, "key")
	case "context.withoutCancelCtx":
		layout.parent = fieldIndex(t, "c")
	}
	contextLayouts.Store(t, layout)
	return layout
}

const kafkaModule = "/watermill-kafka"

// dispensable lists the packages whose context values [HasOwnValues] ignores. When the inbox
// retries a message, these values are either present again or not needed.
var dispensable = []string{
	"github.com/ThreeDotsLabs/watermill/",
	"github.com/watermill-inbox/watermill-inbox/internal/",
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq",
	"go.opentelemetry.io/",
	kafkaModule,
}

// HasOwnValues reports whether a subscriber or its wrapper has added a value to a message's context
// that a retry from the inbox would lack. subscription is the context that Subscribe received.
func HasOwnValues(ctx, subscription context.Context) bool {
	for t, key := range contextEntries(ctx, subscription) {
		if key.IsValid() {
			t = key.Type()
		} else if t.PkgPath() == "context" {
			continue
		}
		if !slices.ContainsFunc(dispensable, func(path string) bool { return strings.Contains(t.PkgPath(), path) }) {
			return true
		}
	}
	return false
}

// kafkaValues yields each value that watermill-kafka has put in ctx, together with its context key,
// which is an integer.
func kafkaValues(ctx context.Context) iter.Seq2[int64, any] {
	return func(yield func(int64, any) bool) {
		for _, key := range contextEntries(ctx, nil) {
			if !isKafkaKey(key) {
				continue
			}
			readable := reflect.New(key.Type()).Elem() // key comes from an unexported field
			readable.SetInt(key.Int())
			if !yield(key.Int(), ctx.Value(readable.Interface())) {
				return
			}
		}
	}
}

func isKafkaKey(key reflect.Value) bool {
	return key.CanInt() && strings.Contains(key.Type().PkgPath(), kafkaModule)
}

// Partition returns the Kafka partition from a message's context. The partition is recognized by
// its type: it is the only int32 that watermill-kafka puts in the context.
func Partition(ctx context.Context) (partition int32, found bool) {
	for _, value := range kafkaValues(ctx) {
		if partition, found = value.(int32); found {
			break
		}
	}
	return partition, found
}

// SaveKafkaValues encodes the partition, offset, timestamp and key that watermill-kafka has put in
// ctx. It returns "" if there are none. The result is stored, so its format must not change.
func SaveKafkaValues(ctx context.Context) string {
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
			if saved.Set(name, "bytes "+string(v)); v == nil {
				saved.Set(name, "nil")
			}
		}
	}
	return saved.Encode()
}

// WithKafkaValues returns a context that has the values from [SaveKafkaValues].
func WithKafkaValues(ctx context.Context, encoded string) context.Context {
	if encoded == "" {
		return ctx
	}
	saved, _ := url.ParseQuery(encoded) // malformed entries are left out
	return kafkaContext{ctx, saved}
}

type kafkaContext struct {
	context.Context
	saved url.Values
}

func (c kafkaContext) Value(key any) any {
	k := reflect.ValueOf(key)
	if !isKafkaKey(k) {
		return c.Context.Value(key)
	}
	kind, text, _ := strings.Cut(c.saved.Get(strconv.FormatInt(k.Int(), 10)), " ")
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
