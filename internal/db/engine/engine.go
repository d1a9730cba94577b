// Package engine recognizes database engines that use the protocol of PostgreSQL or MySQL, but
// cannot run the library's SQL or keep its guarantees.
package engine

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Check is the name of the check in warnings.
const Check = "engine"

// Remedy is the remedy for every unsupported engine.
const Remedy = "use PostgreSQL, MySQL or MariaDB; see docs/databases.md#tested-versions"

// timeout limits the version query, which must not hold up startup or another error.
const timeout = 5 * time.Second

const citus = "Citus"

// markers lists the text by which each engine's version differs from those of PostgreSQL, MySQL and
// MariaDB. docs/databases.md gives the reason why each engine fails.
var markers = []struct{ text, engine string }{
	{"CockroachDB ", "CockroachDB"}, // CockroachDB CCL v25.4.0 (…)
	{"-YB-", "YugabyteDB"},          // PostgreSQL 15.12-YB-2.25.2.0-b0 on …
	{" with Citus", citus},          // appended by the statement server_version
	{"-TiDB-", "TiDB"},              // 8.0.11-TiDB-v8.5.6
	{"-Vitess", "Vitess"},           // 8.0.40-Vitess
	{"-PlanetScale", "Vitess"},      // 8.0.23-PlanetScale
}

// Unsupported returns the name of the unsupported engine that reports version, or "" for any other server.
func Unsupported(version string) string {
	for _, m := range markers {
		if strings.Contains(version, m.text) {
			return m.engine
		}
	}
	return ""
}

// Reader runs a query that returns one text. It must not use a transaction of its caller, which a
// failure would abort.
type Reader func(ctx context.Context, query string, text *string) error

// Pool returns the [Reader] for db.
func Pool(db *sql.DB) Reader {
	return func(ctx context.Context, query string, text *string) error {
		return db.QueryRowContext(ctx, query).Scan(text)
	}
}

// Cause returns a text that names the server's engine if that is unsupported. It returns "" for
// other servers, and if the dialect's server_version statement is missing or fails.
func Cause(ctx context.Context, d dialect.Dialect, read Reader) string {
	if name := detect(ctx, d, read); name != "" {
		return "the server is " + name + ", which is not supported"
	}
	return ""
}

// detect returns the name of the server's engine if that is unsupported, and otherwise "".
func detect(ctx context.Context, d dialect.Dialect, read Reader) string {
	queries, _ := d.Queries("database.sql") // the stores report a dialect that does not load
	query := queries["read_server_version"]
	if query == "" {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var version string
	if err := read(ctx, query, &version); err != nil {
		return ""
	}

	return Unsupported(version)
}

// Wrap adds a result of [Cause] and the remedy to the non-nil err. It returns err itself if cause is "".
func Wrap(cause string, err error) error {
	if cause == "" {
		return err
	}
	return fmt.Errorf("%s (%s): %w", cause, Remedy, err)
}

// Explain wraps err with the name of the server's engine if that is unsupported, and otherwise returns err itself. An
// unsupported engine otherwise shows only as an obscure SQL error. Explain queries the server's version, unless err is
// nil or a connection failure, after which that query would fail too.
func Explain(ctx context.Context, d dialect.Dialect, read Reader, err error) error {
	if err == nil || dialect.Connection(err) {
		return err
	}
	return Wrap(Cause(ctx, d, read), err)
}
