package introspect

import (
	"reflect"
	"strings"
)

// A fieldReader reads the fields of one value by name, including unexported ones. Another module can rename or
// retype such a field in any release. The reader's methods then return a zero value and record the first failure in
// err, so that a caller can read several fields and check only once.
type fieldReader struct {
	rootType Type          // the type that errors name
	root     reflect.Value // where paths start
	err      error
}

// newFieldReader returns a fieldReader for v, or for the value to which v points.
func newFieldReader(v any) *fieldReader {
	return &fieldReader{rootType: TypeOf(v), root: indirect(reflect.ValueOf(v))}
}

// fail records that the value is unreadable, unless a failure is already recorded.
func (r *fieldReader) fail(detail string) {
	if r.err == nil {
		r.err = unreadableError(r.rootType, detail)
	}
}

// lookup follows a path such as "config.Consume" through pointers and interfaces, and returns the last field. It
// records no failure. v is the zero Value in two cases: if a field does not exist, missing is true; if the path leads
// through nil, missing is false, because that is an unset value and not a changed type.
func (r *fieldReader) lookup(path string) (v reflect.Value, missing bool) {
	v = r.root
	for name := range strings.SplitSeq(path, ".") {
		v = indirect(v)
		if !v.IsValid() {
			break
		}

		index := fieldIndex(v.Type(), name)
		if index == nil {
			return reflect.Value{}, true
		}

		v, _ = v.FieldByIndexErr(index) // a nil embedded pointer yields the zero Value
	}

	return v, false
}

// field is like lookup, but a missing field is a failure.
func (r *fieldReader) field(path string) reflect.Value {
	v, missing := r.lookup(path)
	if missing {
		r.fail("it has no field " + path)
	}
	return v
}

// fieldOfKind returns the value that a field holds or points to, and records a failure unless that value has the given
// kind. It returns the zero Value if the field is nil, missing or of another kind.
func (r *fieldReader) fieldOfKind(path string, kind reflect.Kind) reflect.Value {
	v := indirect(r.field(path))
	if v.IsValid() && v.Kind() != kind {
		r.fail("its field " + path + " has type " + v.Type().String())
		return reflect.Value{}
	}
	return v
}

// bool returns the value of the field at path, or false if the field is nil, missing or of another kind.
func (r *fieldReader) bool(path string) bool {
	v := r.fieldOfKind(path, reflect.Bool)
	return v.IsValid() && v.Bool()
}

// string returns the value of the field at path, or "" if the field is nil, missing or of another kind.
func (r *fieldReader) string(path string) string {
	if v := r.fieldOfKind(path, reflect.String); v.IsValid() {
		return v.String()
	}
	return ""
}

// int returns the value of the field at path, or 0 if the field is nil, missing or of another kind.
// Unlike bool and string, int accepts several kinds: signed integers of any size.
func (r *fieldReader) int(path string) int64 {
	if v := indirect(r.field(path)); v.CanInt() {
		return v.Int()
	}
	r.fieldOfKind(path, reflect.Int) // records the failure, unless the field is nil
	return 0
}

// typeAt returns the type of the value that a field holds or points to, or the zero Type.
func (r *fieldReader) typeAt(path string) Type {
	if v := indirect(r.field(path)); v.IsValid() {
		return typeOf(v.Type())
	}
	return Type{}
}

// fieldAs returns the value of a field, which can be unexported. It returns the zero T if the field is nil. If the
// field is missing or holds no T, it also records a failure. r must have been created from a pointer, because only then
// do the fields have addresses.
func fieldAs[T any](r *fieldReader, path string) (value T) {
	v := r.field(path)
	if !indirect(v).IsValid() {
		return value
	}

	// Package reflect does not return the value of an unexported field, so it is read through its address.
	ok := v.CanAddr()
	if ok {
		readable := reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
		value, ok = readable.Interface().(T)
	}
	if !ok {
		r.fail("its field " + path + " has type " + v.Type().String())
	}

	return value
}

// fieldIndex returns the index of a struct's field, or nil if t has no such field.
func fieldIndex(t reflect.Type, name string) []int {
	if t.Kind() != reflect.Struct {
		return nil
	}
	f, _ := t.FieldByName(name)
	return f.Index
}

// indirect follows all pointers and interfaces. It returns the zero Value if one of them is nil.
func indirect(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	return v
}
