package introspect

import (
	"fmt"
	"reflect"
	"strings"
)

// One type of wrapper can stand for any behavior: Watermill's transform decorator traces or encrypts, depending on the
// function in its field. This file compares what two values hold, so that equal types are not taken for equal behavior.

// maxSettingsDepth limits how many fields and pointers a comparison follows. Deeper values count as different.
const maxSettingsDepth = 12

// SameWrapper reports whether a and b are wrappers of one type with the same settings, whichever T they wrap.
//
// Functions must be the very same value, because two closures of one function literal can capture different keys.
// Atomic values and channels are not settings. Two structs with a mutex differ, because their data may be changing.
func SameWrapper[T any](a, b T) bool {
	c := comparison{
		wrappedType: reflect.TypeFor[T](),
		labelA:      wrappedName(a),
		labelB:      wrappedName(b),
	}
	return c.same(reflect.ValueOf(a), reflect.ValueOf(b), 0)
}

// sameSettings is like [SameWrapper] for two values that wrap nothing.
func sameSettings(a, b any) bool {
	return comparison{}.same(reflect.ValueOf(a), reflect.ValueOf(b), 0)
}

// wrappedName returns the name by which Watermill knows the T inside wrapper, or "".
func wrappedName[T any](wrapper T) string {
	inner, ok := Wrapped[T](wrapper)
	if !ok {
		return ""
	}
	if s, ok := any(inner).(fmt.Stringer); ok {
		return s.String()
	}
	return strings.TrimLeft(fmt.Sprintf("%T", inner), "*")
}

// A comparison compares the settings of two values.
type comparison struct {
	wrappedType reflect.Type // fields of this type are skipped; can be nil

	// Decorators for metrics and tracing store the name of the value that they wrap, which is no setting either.
	labelA, labelB string
}

// same reports whether a and b hold the same settings. An invalid Value stands for nil.
func (c comparison) same(a, b reflect.Value, depth int) bool {
	if !a.IsValid() || !b.IsValid() {
		return !a.IsValid() && !b.IsValid()
	}
	if a.Type() != b.Type() || depth > maxSettingsDepth {
		return false
	}
	if isState(a.Type()) {
		return true
	}

	switch a.Kind() {
	case reflect.Func:
		return closureOf(a) == closureOf(b)
	case reflect.Pointer:
		return a.Equal(b) || c.same(a.Elem(), b.Elem(), depth+1)
	case reflect.Interface:
		return c.same(a.Elem(), b.Elem(), depth+1)
	case reflect.Struct:
		return c.sameFields(a, b, depth+1)
	case reflect.Slice, reflect.Array:
		return c.sameElements(a, b, depth+1)
	case reflect.Map:
		return c.sameEntries(a, b, depth+1)
	case reflect.String:
		areLabels := a.String() == c.labelA && b.String() == c.labelB
		return areLabels || a.Equal(b)
	default:
		return a.Equal(b)
	}
}

// sameFields compares two structs of one type.
func (c comparison) sameFields(a, b reflect.Value, depth int) bool {
	if hasMutex(a.Type()) {
		return false
	}

	fieldsB := readableFields(b)
	for i, field := range readableFields(a) {
		if c.wrappedType != nil && field.Type().AssignableTo(c.wrappedType) {
			continue
		}
		if !c.same(field, fieldsB[i], depth) {
			return false
		}
	}

	return true
}

// sameElements compares two slices or arrays of one type.
func (c comparison) sameElements(a, b reflect.Value, depth int) bool {
	if a.Len() != b.Len() {
		return false
	}

	for i := range a.Len() {
		if !c.same(a.Index(i), b.Index(i), depth) {
			return false
		}
	}

	return true
}

// sameEntries compares two maps of one type.
func (c comparison) sameEntries(a, b reflect.Value, depth int) bool {
	if a.Pointer() == b.Pointer() {
		return true
	}
	if a.Len() != b.Len() {
		return false
	}

	for key, value := range a.Seq2() {
		if !c.same(value, b.MapIndex(key), depth) {
			return false
		}
	}

	return true
}

// isState reports whether the values of type t exist to change while they are shared.
func isState(t reflect.Type) bool {
	return t.Kind() == reflect.Chan || t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic"
}

// hasMutex reports whether the struct type t has a field with a lock.
func hasMutex(t reflect.Type) bool {
	for declared := range t.Fields() {
		field := declared.Type
		if field.Implements(lockerType) || reflect.PointerTo(field).Implements(lockerType) {
			return true
		}
	}
	return false
}

// readableFields is [structFields] for a Value. It does not copy an addressable struct, whose fields may be changing.
func readableFields(s reflect.Value) []reflect.Value {
	if s.CanAddr() {
		s = s.Addr()
	}
	return structFields(s.Interface())
}

// closureOf returns the address that identifies a function value. Value.Pointer returns only the address of its code,
// which all closures of one function literal share. The result must not be dereferenced.
func closureOf(fn reflect.Value) *byte {
	variable := reflect.New(fn.Type())
	variable.Elem().Set(fn)
	return *(**byte)(variable.UnsafePointer())
}
