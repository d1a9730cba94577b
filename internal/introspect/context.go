package introspect

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"sync"
	"time"
)

// This file reads the values that subscribers put in a message's context. Their keys are unexported,
// and importing a transport's module would add its client to every service, so the functions walk
// the chain of contexts by reflection.

// contextEntries yields the type and the key of each context from ctx up to, but not including,
// ancestor. The key is nil for a context that does not come from context.WithValue. If ancestor is nil, the walk
// continues to the root. It also ends at a context whose parent it cannot find, and after maxDepth contexts.
func contextEntries(ctx, ancestor context.Context) iter.Seq2[reflect.Type, any] {
	return func(yield func(reflect.Type, any) bool) {
		walk := walkContexts(ctx, ancestor)
		for walk.next() {
			if !yield(walk.contextType, walk.key) {
				return
			}
		}
	}
}

// A contextWalk is [contextEntries] for code that runs for every message, where an iterator's closures would allocate.
type contextWalk struct {
	contextType reflect.Type // of the current context
	key         any          // of the current context

	remaining, end reflect.Value
	depth          int
}

func walkContexts(ctx, ancestor context.Context) contextWalk {
	return contextWalk{
		remaining: reflect.Indirect(reflect.ValueOf(ctx)),
		end:       reflect.Indirect(reflect.ValueOf(ancestor)),
	}
}

// next advances to the next context, and reports whether there is one.
func (w *contextWalk) next() bool {
	const maxDepth = 256

	v := w.remaining
	if w.depth >= maxDepth || !v.IsValid() {
		return false
	}

	reachedAncestor := v.CanAddr() && w.end.CanAddr() && v.Addr().Equal(w.end.Addr())
	if reachedAncestor {
		return false
	}

	w.contextType = v.Type()
	layout := layoutOf(w.contextType)

	// Package reflect does not return the value of an unexported field, so the key is read
	// through its address.
	w.key = nil
	field := fieldAt(v, layout.key)
	if field.CanAddr() && field.Type() == reflect.TypeFor[any]() {
		w.key = *(*any)(field.Addr().UnsafePointer())
	}

	w.remaining = indirect(fieldAt(v, layout.parent))
	w.depth++
	return true
}

// contextLayout holds the indexes of two fields of a context type: its parent context, and the key of
// context.WithValue. An index is nil if the type has no such field.
type contextLayout struct{ parent, key []int }

// contextLayouts caches the results of layoutOf, because the contexts of every message are read.
var contextLayouts sync.Map

// layoutOf returns the layout of a context type. Most types embed their parent, as the field Context.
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

// fieldAt returns the field of v for a result of fieldIndex, or the zero Value.
func fieldAt(v reflect.Value, index []int) (field reflect.Value) {
	if index != nil {
		field, _ = v.FieldByIndexErr(index) // a nil embedded pointer yields the zero Value
	}
	return field
}

// CheckContexts returns an error if the contexts of this Go release are unreadable.
//
// contextEntries depends on private fields of package context, and would silently find no keys if they changed.
var CheckContexts = sync.OnceValue(func() error { return checkContexts(context.WithValue) })

// checkContexts stores an arbitrary value under a unique key, wraps that context in each kind of standard context, and
// checks that contextEntries still finds the key. withValue is a parameter so that a test can substitute an unreadable
// context.
func checkContexts(withValue func(context.Context, any, any) context.Context) error {
	want := new(int)
	ctx, cancel := context.WithCancel(context.WithoutCancel(withValue(context.Background(), want, true)))
	defer cancel()

	ctx, cancel = context.WithTimeout(withValue(ctx, new(int), true), time.Hour)
	defer cancel()

	for _, key := range contextEntries(ctx, nil) {
		if key == any(want) {
			return nil
		}
	}

	return unreadableError(Type{Package: "context", Name: "Context"}, "its keys cannot be listed")
}

// HasOnlyKeys reports whether ctx only adds values to context.Background, and the function known returns true for
// all their keys. The router uses it to check that Watermill adds only values that are the same for every message,
// before it reads those values once and reuses them.
func HasOnlyKeys(ctx context.Context, known func(key any) bool) bool {
	for t, key := range contextEntries(ctx, nil) {
		isBackground := t == reflect.TypeOf(context.Background())
		if !known(key) && !isBackground {
			return false
		}
	}
	return true
}

// CheckValues returns an error if watermill-kafka or watermill-sql has put unexpected values in a
// message's context. subscription is the context that Subscribe received.
//
// Such a value means that the module has changed, so the library may miss a message's transaction or Kafka
// position.
func CheckValues(ctx, subscription context.Context) error {
	// SQLTxKey prefers a key that holds a transaction. If the result holds none, watermill-sql has added only other
	// values.
	if key := SQLTxKey(ctx, subscription); key != nil && !isTx(ctx.Value(key)) {
		return unreadableError(TypeOf(key), fmt.Sprintf("its value has type %T", ctx.Value(key)))
	}

	for _, key := range contextEntries(ctx, subscription) {
		// knownKafkaKeyNumber returns 0 for an unknown key, or for a value of an unexpected type.
		if isKafkaKey(key) && knownKafkaKeyNumber(key, ctx.Value(key)) == 0 {
			return unreadableError(TypeOf(key), fmt.Sprintf("the value of key %v has type %T", key, ctx.Value(key)))
		}
	}

	return nil
}
