package roundtrip

import (
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
)

// Package encoding/json calls the methods of these interfaces instead of reading or writing a value's fields.
var (
	encoders = []reflect.Type{
		reflect.TypeFor[json.Marshaler](),
		reflect.TypeFor[jsonv2.MarshalerTo](),
		reflect.TypeFor[encoding.TextMarshaler](),
		reflect.TypeFor[encoding.TextAppender](),
	}
	decoders = []reflect.Type{
		reflect.TypeFor[json.Unmarshaler](),
		reflect.TypeFor[jsonv2.UnmarshalerFrom](),
		reflect.TypeFor[encoding.TextUnmarshaler](),
	}
)

// HidesAllFields reports whether T is a struct, or a pointer to one, whose data is all in unexported fields. Package
// encoding/json stores nothing of it, without an error. The result is false if that may be intended.
func HidesAllFields[T any]() bool {
	t := reflect.TypeFor[T]()
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	hasMethods := slices.ContainsFunc(encoders, reflect.PointerTo(t).Implements) || hasDecoder(t)
	return !hasMethods && hasOnlyHiddenData(t)
}

// hasOnlyHiddenData reports whether t is a struct with data, of whose fields package encoding/json reads none.
func hasOnlyHiddenData(t reflect.Type) bool {
	// The state of a lock is not data.
	if t.Kind() != reflect.Struct || t.PkgPath() == "sync" {
		return false
	}

	// An empty message has only the fields of the protobuf runtime.
	if reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]()) {
		return false
	}

	for field := range t.Fields() {
		if isVisible(field) {
			return false
		}
	}

	return t.Size() > 0
}

// isVisible reports whether package encoding/json looks at field. An embedded struct can have exported fields even if
// its type is unexported.
func isVisible(field reflect.StructField) bool {
	t := field.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return field.IsExported() || (field.Anonymous && t.Kind() == reflect.Struct)
}

// hasEncoder reports whether package encoding/json calls a method to encode v. It can call that of a pointer only if v
// is addressable.
func hasEncoder(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() {
		t = reflect.PointerTo(t)
	}
	return slices.ContainsFunc(encoders, t.Implements)
}

func hasDecoder(t reflect.Type) bool {
	return slices.ContainsFunc(decoders, reflect.PointerTo(t).Implements)
}

// encodesItself reports whether a method encodes all of v, which is no pointer or interface.
func encodesItself(v reflect.Value) bool {
	if !v.CanInterface() || !hasEncoder(v) {
		return false
	}
	if v.Kind() != reflect.Struct {
		return true
	}

	// A method that is promoted from an embedded field encodes only that field. Reflection does not show where a method
	// comes from, but its result does.
	for field, value := range v.Fields() {
		if !field.Anonymous || !hasEncoder(value) {
			continue
		}
		if !value.CanInterface() || haveSameJSON(v, value) {
			return v.NumField() == 1
		}
	}

	return true
}

// FieldNames returns the JSON names of the fields of T, or of the struct to which it points. They are in lower case,
// because decoding ignores the case.
func FieldNames[T any]() (names []string) {
	t := reflect.TypeFor[T]()
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}

	for _, field := range reflect.VisibleFields(t) {
		tag := field.Tag.Get("json")
		if !field.IsExported() || field.Anonymous || tag == "-" {
			continue
		}

		name, _, _ := strings.Cut(tag, ",")
		names = append(names, strings.ToLower(cmp.Or(name, field.Name)))
	}

	return names
}
