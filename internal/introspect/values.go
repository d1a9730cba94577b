package introspect

import (
	"reflect"
	"unsafe"
)

// These helpers inspect values of any type. They are here because the linter allows package reflect only in this
// package.

// IsNil reports whether v is nil or a nil pointer.
//
// Unlike v == nil, it also detects a nil pointer inside an interface.
func IsNil(v any) bool {
	value := reflect.ValueOf(v)
	return !value.IsValid() || (value.Kind() == reflect.Pointer && value.IsNil())
}

// Comparable reports whether == can compare v without panicking.
func Comparable(v any) bool { return reflect.ValueOf(v).Comparable() }

// SameType reports whether a and b have the same dynamic type, which can be unnamed.
func SameType(a, b any) bool { return reflect.TypeOf(a) == reflect.TypeOf(b) }

// SameMemory reports whether two strings share their bytes, so that one is a copy of the other and not merely equal.
func SameMemory(a, b string) bool {
	return len(a) == len(b) && unsafe.StringData(a) == unsafe.StringData(b)
}

// Address returns the pointer in v, or nil if v is not a pointer. Package uow uses it to identify a driver's
// connection or transaction, whose type it does not know. The result is not really a *byte, so it must not be
// dereferenced.
func Address(v any) *byte {
	if value := reflect.ValueOf(v); value.Kind() == reflect.Pointer {
		return (*byte)(value.UnsafePointer())
	}
	return nil
}

// Identical is like ==, but compares functions, maps and slices by address instead of panicking. The router uses it to
// recognize the same publisher, whose type can contain such fields. Unlike reflect.DeepEqual, it follows no pointers,
// so it cannot race with a publisher in use.
func Identical(a, b any) bool { return identical(reflect.ValueOf(a), reflect.ValueOf(b)) }

// identical implements [Identical]. An invalid Value stands for nil.
func identical(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() { // at least one is nil
		return !a.IsValid() && !b.IsValid()
	}
	if a.Type() != b.Type() {
		return false
	}

	switch a.Kind() {
	case reflect.Func:
		return closureOf(a) == closureOf(b)

	case reflect.Map:
		return a.Pointer() == b.Pointer()

	case reflect.Slice:
		return a.Pointer() == b.Pointer() && a.Len() == b.Len()

	case reflect.Interface:
		return identical(a.Elem(), b.Elem())

	case reflect.Struct:
		fieldsB := readableFields(b)
		for i, field := range readableFields(a) {
			if !identical(field, fieldsB[i]) {
				return false
			}
		}
		return true

	case reflect.Array:
		for i := range a.Len() {
			if !identical(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true

	default:
		return a.Equal(b)
	}
}
