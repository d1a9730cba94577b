package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
)

// DecodeToSameValue reports whether two JSON texts are one value to a receiver that decodes them as a T. Texts that
// differ only in spaces, escapes or the order of names always are.
func DecodeToSameValue[T any](a, b []byte) bool {
	// A json.RawMessage in T would keep those differences.
	normalA, errA := normalize(a)
	normalB, errB := normalize(b)
	if errA != nil || errB != nil {
		return false
	}
	if bytes.Equal(normalA, normalB) {
		return true
	}

	var x, y T
	return decodeExactly(normalA, &x) == nil && decodeExactly(normalB, &y) == nil && reflect.DeepEqual(x, y)
}

// normalize returns a copy of text without spaces, with minimal escapes and with sorted names. Numbers are unchanged.
func normalize(text []byte) (jsontext.Value, error) {
	value := jsontext.Value(text).Clone()
	err := value.Format(jsontext.ReorderRawObjects(true))
	return value, err
}

// decodeExactly is like [json.Unmarshal], but keeps all digits of a number in an interface.
func decodeExactly(text []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(v)
}

// haveSameJSON reports whether a and b encode as the same JSON value. The zero Value stands for null.
func haveSameJSON(a, b reflect.Value) bool {
	textA, errA := encodeExactly(a)
	textB, errB := encodeExactly(b)
	if errA != nil || errB != nil {
		return false
	}
	if bytes.Equal(textA, textB) {
		return true
	}

	var x, y any
	return decodeExactly(textA, &x) == nil && decodeExactly(textB, &y) == nil && areEqualTrees(x, y)
}

// exactFloats writes all digits of a large float64. The shortest form would hide the rounding of an integer that ends
// in zeros, such as a time in nanoseconds.
var exactFloats = jsonv2.WithMarshalers(jsonv2.MarshalFunc(func(f float64) ([]byte, error) {
	const noFraction, shortest = 0, -1
	if f == math.Trunc(f) {
		return strconv.AppendFloat(nil, f, 'f', noFraction, 64), nil
	}
	return strconv.AppendFloat(nil, f, 'f', shortest, 64), nil
}))

func encodeExactly(v reflect.Value) ([]byte, error) {
	if !v.IsValid() {
		return []byte("null"), nil
	}
	if !v.CanInterface() {
		return nil, errUnexported
	}

	// With a copy, the methods of a pointer apply to both sides of a comparison, even if only one is addressable.
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	return jsonv2.Marshal(pointer.Interface(), json.DefaultOptionsV1(), exactFloats)
}

var errUnexported = errors.New("the value is an unexported field")

// areEqualTrees compares two results of decodeExactly. Numbers are compared by value, so 1.5 equals 1.50.
func areEqualTrees(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, areEqualTrees)

	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, areEqualTrees)

	case json.Number:
		b, ok := b.(json.Number)
		return ok && (a == b || areEqualNumbers(a, b))

	default:
		return a == b
	}
}

func areEqualNumbers(a, b json.Number) bool {
	x, okX := new(big.Rat).SetString(a.String())
	y, okY := new(big.Rat).SetString(b.String())
	return okX && okY && x.Cmp(y) == 0
}
