package introspect

import (
	"reflect"
	"slices"
	"sync"
)

// Applications wrap subscribers and publishers, for example to add logging. A wrapper hides the type and
// the optional methods of the value inside it. This file finds that value.

// Unwrap calls the Unwrap method of v, which can have any result type. inner is the zero T if the result is nil or is
// not a T, and also if the method panics. hasMethod is true in all these cases.
func Unwrap[T any](v T) (inner T, hasMethod bool) {
	defer func() { _ = recover() }() // the method panics if v inherits it from an embedded nil pointer

	m := reflect.ValueOf(v).MethodByName("Unwrap")
	hasMethod = isGetter(m)
	if hasMethod {
		inner, _ = nonNil[T](m.Call(nil)[0])
	}
	return inner, hasMethod
}

// isGetter reports whether m is a method with no arguments and one result.
func isGetter(m reflect.Value) bool {
	return m.IsValid() && m.Type().NumIn() == 0 && m.Type().NumOut() == 1
}

// Wrapped returns the T that the struct v wraps: the value of its only field of that type, which can
// be unexported. ok is false if there is no such field or more than one. It is also false if v has
// a slice or map of T, or a mutex, because v may then switch between several wrapped values.
func Wrapped[T any](v any) (none T, ok bool) {
	want := reflect.TypeFor[T]()
	var matches []reflect.Value
	for _, field := range structFields(v) {
		t := field.Type()
		pointer := field.Addr()

		switch {
		case t.AssignableTo(want):
			matches = append(matches, field)
		// The field holds the value directly, but its methods have pointer receivers.
		case pointer.Type().AssignableTo(want):
			matches = append(matches, pointer)
		// A mutex suggests that the wrapper replaces its wrapped value at run time.
		case t.Implements(lockerType), pointer.Type().Implements(lockerType):
			return none, false
		case (t.Kind() == reflect.Map || t.Kind() == reflect.Slice) && t.Elem().AssignableTo(want):
			return none, false
		}
	}

	if len(matches) != 1 {
		return none, false
	}

	return nonNil[T](matches[0])
}

// Holds reports whether v is a struct, or points to one, that has a field with a T or with several. Unlike [Wrapped],
// it also recognizes a wrapper whose wrapped value cannot be read.
func Holds[T any](v any) bool {
	return slices.ContainsFunc(structFields(v), func(field reflect.Value) bool {
		t := field.Type()
		if t.Kind() == reflect.Map || t.Kind() == reflect.Slice {
			t = t.Elem()
		}
		return t.AssignableTo(reflect.TypeFor[T]())
	})
}

// structFields returns the fields of the struct that v holds or points to. Unexported fields are readable.
func structFields(v any) []reflect.Value {
	s := reflect.Indirect(reflect.ValueOf(v))
	if s.Kind() != reflect.Struct {
		return nil
	}

	// Unexported fields are read through their addresses, so a struct that was passed by value is copied.
	if !s.CanAddr() {
		copied := reflect.New(s.Type()).Elem()
		copied.Set(s)
		s = copied
	}

	fields := make([]reflect.Value, s.NumField())
	for i := range fields {
		fields[i] = reflect.NewAt(s.Field(i).Type(), s.Field(i).Addr().UnsafePointer()).Elem()
	}

	return fields
}

var lockerType = reflect.TypeFor[sync.Locker]()

// nonNil returns the value of v as a T. ok is false if v is nil, a nil pointer, or not a T.
func nonNil[T any](v reflect.Value) (value T, ok bool) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}

	isNil := !v.IsValid() || (v.Kind() == reflect.Pointer && v.IsNil())
	if isNil {
		return value, false
	}

	value, ok = v.Interface().(T)
	return value, ok
}
