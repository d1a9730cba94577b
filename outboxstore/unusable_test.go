package outboxstore_test

import (
	"context"
	"reflect"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// D4: the methods of a nil, zero or misconfigured Store or Forwarder return errors instead of panicking.
func TestD4_NothingPanicsThatWasNotMadeRight(t *testing.T) {
	for name, unusable := range map[string]any{
		"nil store":                    (*outboxstore.Store)(nil),
		"zero store":                   &outboxstore.Store{},
		"store without a database":     outboxstore.New(nil),
		"store with an invalid option": outboxstore.New(testdb.New(t).Work, outboxstore.MaxPayload(0)),
		"nil forwarder":                (*outboxstore.Forwarder)(nil),
		"zero forwarder":               &outboxstore.Forwarder{},
	} {
		v := reflect.ValueOf(unusable)
		for i := range v.NumMethod() {
			call := name + ": " + v.Type().Method(i).Name
			require.NotPanics(t, func() {
				results := v.Method(i).Call(zeroArguments(t.Context(), v.Method(i).Type()))
				for _, result := range results {
					if publisher, ok := result.Interface().(message.Publisher); ok {
						require.Error(t, publisher.Publish("orders", message.NewMessage("1", nil)), call)
					}
				}

				if last := len(results) - 1; last >= 0 && results[last].Type() == reflect.TypeFor[error]() {
					require.Error(t, results[last].Interface().(error), call)
				}
			}, call)
		}
	}
}

// zeroArguments returns arguments for method: ctx for a context, and zero values for the other parameters.
func zeroArguments(ctx context.Context, method reflect.Type) (args []reflect.Value) {
	for i := range method.NumIn() {
		switch in := method.In(i); {
		case method.IsVariadic() && i == method.NumIn()-1:
		case in == reflect.TypeFor[context.Context]():
			args = append(args, reflect.ValueOf(ctx))
		default:
			args = append(args, reflect.Zero(in))
		}
	}

	return args
}
