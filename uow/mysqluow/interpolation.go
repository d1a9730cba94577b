package mysqluow

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// To interpolate is to write the arguments into a statement's text in the driver, instead of preparing the statement
// on the server. Open always turns that on in the driver, because the server chooses worse plans for the library's
// prepared statements. This file restores the application's own choice for the application's statements.

// interpolation is the connection string's interpolateParams setting. It applies only to the
// application's statements, because the library's statements are always interpolated.
type interpolation struct {
	explicit bool // the connection string sets interpolateParams
	enabled  bool // its value
}

func interpolationOf(dsn string) interpolation {
	var i interpolation
	i.enabled, i.explicit = boolParameter(dsn, "interpolateParams")
	return i
}

// boolParameter returns the last value of a parameter in a valid connection string.
func boolParameter(dsn, name string) (value, found bool) {
	_, parameters, _ := strings.Cut(afterAddress(dsn), "?")

	for parameter := range strings.SplitSeq(parameters, "&") {
		if text, ok := strings.CutPrefix(parameter, name+"="); ok {
			value, _ = strconv.ParseBool(text) // the connection string is valid, so the value is a boolean
			found = true
		}
	}

	return value, found
}

// afterAddress returns the database name and the parameters of a connection string. Callers look for the question mark
// only in that part, because the password before it can contain one too.
func afterAddress(dsn string) string {
	return dsn[strings.LastIndex(dsn, "/")+1:]
}

// arguments returns the arguments for the driver to interpolate, or [driver.ErrSkip] if the
// statement must be prepared on the server.
//
// The driver interpolates []byte as a binary string, which JSON columns and functions reject. By
// default, a []byte that is valid JSON is therefore passed as text. Other bytes stay binary.
func (i interpolation) arguments(ctx context.Context, args []driver.NamedValue) ([]driver.NamedValue, error) {
	switch {
	// The library's own statements are always interpolated with unchanged arguments, and so are all statements under
	// interpolateParams=true.
	case len(args) == 0 || txmark.IsLibraryStatement(ctx) || i.enabled:
		return args, nil
	case i.explicit: // interpolateParams=false
		return nil, driver.ErrSkip
	}

	// The connection string does not set interpolateParams, so the default applies. The slice belongs to the caller.
	args = slices.Clone(args)
	for n, arg := range args {
		if bytes, ok := arg.Value.([]byte); ok && json.Valid(bytes) && utf8.Valid(bytes) {
			args[n].Value = string(bytes)
		}
	}

	return args, nil
}
