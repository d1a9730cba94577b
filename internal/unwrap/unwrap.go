// Package unwrap looks through the wrappers that applications put around stores and subscribers.
package unwrap

import (
	"reflect"
	"sync"
)

const maxDepth = 16 // ends cycles

// Layers returns v and the values that it wraps, outermost first. The Unwrap method of a wrapper decides.
// Without that method, the wrapped value is the result of [Field].
func Layers[T any](v T, named bool) (layers []T) {
	for v, ok := nonNil[T](reflect.ValueOf(v)); ok && len(layers) < maxDepth; {
		layers = append(layers, v)
		if m := reflect.ValueOf(v).MethodByName("Unwrap"); m.IsValid() && m.Type().NumIn() == 0 && m.Type().NumOut() == 1 {
			v, ok = nonNil[T](m.Call(nil)[0])
		} else {
			v, ok = Field[T](v, named)
		}
	}
	return layers
}

// As returns the outermost layer of a store that implements I. It follows Unwrap methods and embedded fields.
func As[I, T any](store T) (found I, ok bool) {
	for _, layer := range Layers(store, false) {
		if found, ok = any(layer).(I); ok {
			break
		}
	}
	return found, ok
}

// Field returns the only embedded field of the struct v that holds a T. If named is set, it considers all fields,
// including unexported ones. It does not read a named field next to a mutex, because that field may be changing.
func Field[T any](v any, named bool) (none T, ok bool) {
	s := reflect.Indirect(reflect.ValueOf(v))
	if s.Kind() != reflect.Struct {
		return none, false
	}
	if !s.CanAddr() {
		copied := reflect.New(s.Type()).Elem()
		copied.Set(s)
		s = copied
	}
	var matches []reflect.Value
	embedded, locked := false, false
	for i := range s.NumField() {
		f := s.Type().Field(i)
		pointer := reflect.NewAt(f.Type, s.Field(i).Addr().UnsafePointer())
		locked = locked || pointer.Type().Implements(locker) || f.Type.Implements(locker)
		for _, value := range []reflect.Value{pointer.Elem(), pointer} {
			if (named || f.Anonymous) && value.Type().AssignableTo(reflect.TypeFor[T]()) {
				matches, embedded = append(matches, value), f.Anonymous
				break
			}
		}
	}
	if len(matches) != 1 || locked && !embedded {
		return none, false
	}
	return nonNil[T](matches[0])
}

var locker = reflect.TypeFor[sync.Locker]()

func nonNil[T any](v reflect.Value) (value T, ok bool) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.IsValid() && (v.Kind() != reflect.Pointer || !v.IsNil()) {
		value, ok = v.Interface().(T)
	}
	return value, ok
}
