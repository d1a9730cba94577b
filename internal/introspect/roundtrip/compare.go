package roundtrip

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// A comparison finds the first place at which a decoded value, got, differs from the value that was sent. Its methods
// return the path of that place, such as ".Items[2].Price". A path has no map keys, because errors are logged.
type comparison struct {
	onlyEncoding   bool // the receiver does not use the decoders of these types, so any encoder's result is right
	skipInterfaces bool
}

// find compares two values of one type.
func (c comparison) find(sent, got reflect.Value) (path string, changed bool) {
	switch sent.Kind() {
	case reflect.Pointer:
		return c.findInPointer(sent, got)
	case reflect.Interface:
		if c.skipInterfaces {
			return "", false
		}
		return c.findInInterface(sent.Elem(), got.Elem())
	}

	if encodesItself(sent) {
		return "", c.changesInOwnEncoding(sent, got)
	}

	switch sent.Kind() {
	case reflect.Struct:
		return c.findInStruct(sent, got)
	case reflect.Slice, reflect.Array:
		return c.findInList(sent, got)
	case reflect.Map:
		return c.findInMap(sent, got)
	default:
		return "", sent.Comparable() && !sent.Equal(got)
	}
}

// changesInOwnEncoding compares two values of a type that encodes itself.
func (c comparison) changesInOwnEncoding(sent, got reflect.Value) bool {
	if c.onlyEncoding {
		return false
	}

	// A secret that encodes itself as "***" would have the same JSON as what arrives.
	if sent.Kind() == reflect.String {
		return sent.String() != got.String()
	}

	// Other types can have several forms of one value, as a time or a decimal has.
	return !haveSameJSON(sent, got)
}

func (c comparison) findInPointer(sent, got reflect.Value) (path string, changed bool) {
	switch {
	case sent.IsNil():
		return "", !isEmpty(got)
	case got.IsNil():
		return "", !isEmpty(sent)
	default:
		return c.find(sent.Elem(), got.Elem())
	}
}

// isEmpty reports whether a pointer is nil, or points to no data.
func isEmpty(pointer reflect.Value) bool {
	return pointer.IsNil() || pointer.Elem().IsZero() || haveSameJSON(pointer, reflect.Value{})
}

// findInInterface compares the contents of two interfaces. The zero Value stands for nil.
func (c comparison) findInInterface(sent, got reflect.Value) (path string, changed bool) {
	if !sent.IsValid() {
		return "", false
	}
	if got.IsValid() && got.Type() == sent.Type() {
		return c.find(sent, got)
	}

	// The content has arrived as another type, such as a map for a struct, or a float64 for an int.
	if !haveSameJSON(sent, got) {
		return "", true
	}

	// Both sides of that comparison lack what the encoding has dropped.
	body, err := json.Marshal(sent.Interface())
	if err != nil {
		return "", true
	}
	return comparison{onlyEncoding: true}.findAfterDecoding(sent, body)
}

// findAfterDecoding compares sent with what its own type decodes from body. If the type cannot decode it, nothing shows
// a loss.
func (c comparison) findAfterDecoding(sent reflect.Value, body []byte) (path string, changed bool) {
	got := reflect.New(sent.Type())
	if err := json.Unmarshal(body, got.Interface()); err != nil {
		return "", false
	}
	return c.find(sent, got.Elem())
}

func (c comparison) findInStruct(sent, got reflect.Value) (path string, changed bool) {
	if hasOnlyHiddenData(sent.Type()) {
		return "", !sent.IsZero() && got.IsZero()
	}

	for field, value := range sent.Fields() {
		if !isVisible(field) || field.Tag.Get("json") == "-" {
			continue
		}
		if path, changed := c.find(value, got.FieldByIndex(field.Index)); changed {
			return "." + field.Name + path, true
		}
	}

	return "", false
}

func (c comparison) findInList(sent, got reflect.Value) (path string, changed bool) {
	if sent.Len() != got.Len() {
		return "", true
	}

	for i := range sent.Len() {
		if path, changed := c.find(sent.Index(i), got.Index(i)); changed {
			return fmt.Sprintf("[%d]%s", i, path), true
		}
	}

	return "", false
}

func (c comparison) findInMap(sent, got reflect.Value) (path string, changed bool) {
	if sent.Len() != got.Len() {
		return "", true
	}

	gotValues := make(map[any]reflect.Value, got.Len())
	for key, value := range got.Seq2() {
		gotValues[comparedKey(key)] = value
	}

	for key, value := range sent.Seq2() {
		gotValue, found := gotValues[comparedKey(key)]
		if !found {
			return "[key]", !c.onlyEncoding || !hasEncoder(key)
		}
		if path, changed := c.find(value, gotValue); changed {
			return "[key]" + path, true
		}
	}

	return "", false
}

// comparedKey returns a map's key in a form that does not depend on, for example, a time's monotonic reading.
func comparedKey(key reflect.Value) any {
	if key.Kind() == reflect.String || !hasEncoder(key) {
		return key.Interface()
	}

	text, _ := json.Marshal(key.Interface()) // it has already been encoded once
	return string(text)
}
