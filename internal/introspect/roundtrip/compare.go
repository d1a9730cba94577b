package roundtrip

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// A comparison finds the first place at which a decoded value, got, differs from the value that was sent. Its methods
// return the path of that place, such as ".Items[2].Price". A path has no map keys, because errors are logged.
type comparison int

const (
	// asJob reports every change, because the receiver has the same type.
	asJob comparison = iota
	// asContent is for the content of an interface. The receiver does not use the decoders of its types, so only the
	// encoding can lose data.
	asContent
	// asEvent is like asContent, but skips interfaces.
	asEvent
	// hiddenData reports only a struct without exported fields that arrives as zero. Nothing else is certain if a
	// method has encoded the value, or if decoding has failed.
	hiddenData
)

// find compares two values of one type.
func (c comparison) find(sent, got reflect.Value) (path string, changed bool) {
	switch sent.Kind() {
	case reflect.Pointer:
		return c.findInPointer(sent, got)
	case reflect.Interface:
		if c == asEvent || c == hiddenData {
			return "", false
		}
		return c.findInInterface(sent.Elem(), got.Elem())
	}

	if encodesItself(sent) {
		return c.findInOwnEncoding(sent, got)
	}

	switch sent.Kind() {
	case reflect.Struct:
		return c.findInStruct(sent, got)
	case reflect.Slice, reflect.Array:
		return c.findInList(sent, got)
	case reflect.Map:
		return c.findInMap(sent, got)
	}

	isChangedByDecoder := c != asJob && hasDecoder(sent.Type())
	return "", c != hiddenData && !isChangedByDecoder && sent.Comparable() && !sent.Equal(got)
}

// findInOwnEncoding compares two values of a type that encodes itself.
func (c comparison) findInOwnEncoding(sent, got reflect.Value) (path string, changed bool) {
	if c != asJob {
		return "", false
	}

	// A secret that encodes itself as "***", or a rounded amount, would have the same JSON as what arrives.
	if sent.Kind() == reflect.String || sent.CanInt() || sent.CanUint() {
		return "", !sent.Equal(got)
	}

	// An encoder can add something that varies, such as the time.
	if reflect.DeepEqual(sent.Interface(), got.Interface()) {
		return "", false
	}

	// Other types can have several forms of one value, as a time or a decimal has.
	if !haveSameJSON(sent, got) {
		return "", true
	}

	// Many encoders only add to the default encoding of their fields.
	if sent.Kind() == reflect.Struct && !hasOnlyHiddenData(sent.Type()) {
		return hiddenData.findInStruct(sent, got)
	}
	return "", false
}

func (c comparison) findInPointer(sent, got reflect.Value) (path string, changed bool) {
	if !sent.IsNil() && !got.IsNil() {
		return c.find(sent.Elem(), got.Elem())
	}
	return "", c != hiddenData && isEmpty(sent) != isEmpty(got)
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
	return asContent.findAfterDecoding(sent, body)
}

// findAfterDecoding compares sent with what its own type decodes from body.
func (c comparison) findAfterDecoding(sent reflect.Value, body []byte) (path string, changed bool) {
	got := reflect.New(sent.Type())
	if err := decode(body, got.Interface()); err != nil {
		return hiddenData.find(sent, got.Elem())
	}
	return c.find(sent, got.Elem())
}

func (c comparison) findInStruct(sent, got reflect.Value) (path string, changed bool) {
	if hasOnlyHiddenData(sent.Type()) {
		return "", !sent.IsZero() && got.IsZero()
	}

	for field, value := range sent.Fields() {
		// An embedded struct of an unexported type, with only unexported fields, is like any other unexported field.
		isPrivate := !field.IsExported() && hasOnlyHiddenData(field.Type) && sent.NumField() > 1
		if !isVisible(field) || isPrivate || field.Tag.Get("json") == "-" {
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
		return "", c != hiddenData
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
		return "", c != hiddenData
	}

	gotValues := make(map[any]reflect.Value, got.Len())
	for key, value := range got.Seq2() {
		gotValues[comparedKey(key)] = value
	}

	for key, value := range sent.Seq2() {
		gotValue, found := gotValues[comparedKey(key)]
		if !found {
			return "[key]", c == asJob || (c != hiddenData && !hasEncoder(key) && !hasDecoder(key.Type()))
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
