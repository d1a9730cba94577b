package testdb

import (
	"context"
	"database/sql/driver"
	"time"

	"modernc.org/sqlite"
)

// goClockDriver is SQLite with Go's clock. It is a separate instance, which leaves the application's connections alone.
var goClockDriver = func() *sqlite.Driver {
	d := new(sqlite.Driver)
	d.MustRegisterScalarFunction("unixepoch", 1, unixEpoch)
	return d
}()

// unixEpoch replaces SQLite's unixepoch with one argument, because the library reads the time with unixepoch('subsec').
func unixEpoch(_ *sqlite.FunctionContext, args []driver.Value) (driver.Value, error) {
	if arg, _ := args[0].(string); arg != "subsec" {
		return builtInUnixEpoch(args[0])
	}

	// The statements truncate to microseconds. The added half keeps a float's rounding from moving the time back.
	return (float64(time.Now().UnixMicro()) + 0.5) / 1e6, nil
}

// builtInUnixEpoch serves the application's own calls. A connection cannot reach a function that it has replaced, so
// this takes another.
func builtInUnixEpoch(arg driver.Value) (driver.Value, error) {
	plain, err := new(sqlite.Driver).Open(":memory:")
	if err != nil {
		return nil, err
	}
	defer func() { _ = plain.Close() }()

	args := []driver.NamedValue{{Ordinal: 1, Value: arg}}
	rows, err := plain.(driver.QueryerContext).QueryContext(context.Background(), "SELECT unixepoch(?)", args)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()

	var result [1]driver.Value
	err = rows.Next(result[:])
	return result[0], err
}
