package sqlrun

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// JSON encodes a statement's argument, such as a list of rows. value must consist of strings, integers
// and booleans, which always encode. JSON panics for a value that does not.
//
// The statements take lists as one JSON argument, so their text does not depend on the length of a list.
func JSON(value any) string {
	// A PostgreSQL database with the encoding SQL_ASCII cannot decode the escapes of U+2028 and U+2029.
	text, err := jsonv2.Marshal(value, json.DefaultOptionsV1(), jsontext.EscapeForJS(false))
	if err != nil {
		panic(err)
	}
	return string(text)
}

// Column returns the value of a row that has one column. It can serve as the convert argument of [All].
func Column[T any](scan Scan) (value T, err error) {
	err = scan(&value)
	return value, err
}

// All runs a statement in the transaction of ctx, and returns the result of convert for each row. After an error,
// the slice is incomplete, and can end with the result of the failed conversion.
func All[T any](
	ctx context.Context, r *Runner, name string, args []any, convert func(Scan) (T, error),
) (all []T, err error) {
	err = r.Each(ctx, name, args, func(scan Scan) error {
		value, err := convert(scan)
		all = append(all, value)
		return err
	})
	return all, err
}

// AllInNewTx is like [All], in a new transaction; see [Runner.InNewTx]. If it fails, it returns no rows. For
// [NoStatement], it begins no transaction, and returns neither rows nor an error.
func AllInNewTx[T any](
	ctx context.Context, r *Runner, name string, args []any, convert func(Scan) (T, error), opts ...uow.Option,
) (all []T, err error) {
	err = r.inNewTxUnlessNoStatement(ctx, name, func(ctx context.Context) (err error) {
		all, err = All(ctx, r, name, args, convert)
		return err
	}, opts...)
	if err != nil {
		return nil, err
	}
	return all, nil
}
