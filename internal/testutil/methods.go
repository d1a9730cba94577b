package testutil

import (
	"context"
	"fmt"
	"io"
	"reflect"
)

// CallResult is the result of one method call.
type CallResult struct {
	Method   string
	Returns  bool  // whether the method's last result is an error
	Err      error // the returned error
	Panicked any
}

// CallEveryMethod calls each exported method of value twice: first with zero values as arguments,
// then with simple nonzero values. It recovers panics and records them in the results. Tests use it
// to check how nil or uninitialized values behave.
//
// Context arguments are always ctx. Function arguments are always stubs that return zero values.
func CallEveryMethod(ctx context.Context, value any) (results []CallResult) {
	v := reflect.ValueOf(value)
	for i := range v.NumMethod() {
		for _, plain := range []bool{false, true} {
			r := CallResult{Method: fmt.Sprintf("%T.%s", value, v.Type().Method(i).Name)}
			r.call(ctx, v.Method(i), plain)
			results = append(results, r)
		}
	}

	return results
}

func (r *CallResult) call(ctx context.Context, method reflect.Value, plain bool) {
	defer func() { r.Panicked = recover() }()
	of := method.Type()
	var args []reflect.Value
	for i := range of.NumIn() {
		in := of.In(i)
		if of.IsVariadic() && i == of.NumIn()-1 {
			in = in.Elem()
		}
		args = append(args, argument(ctx, in, plain))
	}

	out := method.Call(args)
	for _, result := range out {
		if open, ok := result.Interface().(io.Closer); ok && !result.IsZero() {
			defer func() { _ = open.Close() }()
		}
	}

	if last := of.NumOut() - 1; last >= 0 && of.Out(last) == reflect.TypeFor[error]() {
		r.Returns = true
		r.Err, _ = out[last].Interface().(error)
	}
}

func argument(ctx context.Context, of reflect.Type, plain bool) reflect.Value {
	v := reflect.New(of).Elem()
	switch {
	case of == reflect.TypeFor[context.Context]():
		v.Set(reflect.ValueOf(ctx))
	case of.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(of, func([]reflect.Value) (out []reflect.Value) {
			for out0 := range of.Outs() {
				out = append(out, reflect.Zero(out0))
			}
			return out
		}))
	case !plain:
	case of.Kind() == reflect.String:
		v.SetString("x")
	case v.CanInt():
		v.SetInt(1_000_000_000)
	case of.Kind() == reflect.Struct:
		for i := range of.NumField() {
			if of.Field(i).IsExported() {
				v.Field(i).Set(argument(ctx, of.Field(i).Type, plain))
			}
		}
	}

	return v
}
