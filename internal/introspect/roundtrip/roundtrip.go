// Package roundtrip finds data that a Go value loses on its way through package encoding/json.
//
// A type alone does not show such a loss: a string can be invalid UTF-8, and an interface can hold a large integer. The
// checks therefore decode the JSON, and compare the result with the value.
package roundtrip

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// Check returns an error unless a receiver that decodes body as a T gets the data of sent. body is the JSON of sent.
//
// It ignores a field with the tag json:"-", an unexported field beside exported ones, and the difference between nil
// and empty. It compares a value that encodes itself, and the content of an interface, by their JSON.
func Check[T any](sent T, body []byte) error {
	var got T
	decodeErr := decode(body, &got)

	// Most values come back identical, and DeepEqual shows that fastest.
	if decodeErr == nil && reflect.DeepEqual(sent, got) {
		return nil
	}

	// Decoding continues after a field that does not fit, so the comparison also locates a field that is lost.
	path, changed := asJob.findInInterface(reflect.ValueOf(sent), reflect.ValueOf(got))
	if decodeErr != nil {
		return fmt.Errorf("%w (decoding fails: %w)", changeError(sent, path), decodeErr)
	}
	if changed {
		return changeError(sent, path)
	}
	return nil
}

// CheckEncoding is like [Check] for receivers that have types of their own, so it reports only data that body lacks. It
// accepts a value that encodes or decodes itself, and the content of any interface. Of a value that its own type cannot
// decode, it examines only the structs whose fields are all unexported.
func CheckEncoding(sent any, body []byte) error {
	if sent == nil {
		return nil
	}

	if path, changed := asEvent.findAfterDecoding(reflect.ValueOf(sent), body); changed {
		return changeError(sent, path)
	}
	return nil
}

func changeError(sent any, path string) error {
	return fmt.Errorf(`%T%s changes on its way through JSON; use a type and a value that JSON can restore, or tag the field json:"-"`, sent, path)
}

// decode is like [json.Unmarshal], but returns a decoder's panic as an error. A method that is promoted from an embedded
// pointer panics, because it is called on nil.
func decode(body []byte, v any) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()

	return json.Unmarshal(body, v)
}
