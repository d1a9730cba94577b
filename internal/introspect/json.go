package introspect

import (
	"encoding"
	"encoding/json"
	"reflect"
)

// HidesAllFieldsFromJSON reports whether v is a struct, or a pointer to one, whose data is all in unexported fields.
// Package encoding/json stores nothing of it, without an error. The result is false if that may be intended.
func HidesAllFieldsFromJSON(v any) bool {
	t := reflect.TypeOf(v)
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == nil || t.Kind() != reflect.Struct {
		return false
	}

	switch reflect.New(t).Interface().(type) {
	case json.Marshaler, json.Unmarshaler, encoding.TextMarshaler, encoding.TextUnmarshaler:
		return false
	case interface{ ProtoMessage() }: // an empty message has only the fields of the protobuf runtime
		return false
	}

	for i := range t.NumField() {
		// An embedded field can have exported fields even if its type is unexported.
		if field := t.Field(i); field.IsExported() || field.Anonymous {
			return false
		}
	}

	return t.Size() > 0
}
