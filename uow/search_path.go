package uow

import (
	"context"
	"maps"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// tableResolver resolves the PostgreSQL schemas of the library's tables.
//
// A handler may change search_path in the transaction that it shares with the stores, for example
// to select a tenant's schema. Unqualified names could then refer to other tables, such as an
// outbox that no forwarder reads. The stores therefore qualify table names with the schemas found
// before the handler ran. See [UnitOfWork.KeepTables].
type tableResolver struct {
	schemasQuery string      // lists the tables and their schemas; "" if Names.Schema is set or the dialect lacks it
	outboxTable  string      // quoted name of the outbox table
	hasForwarder atomic.Bool // this process runs a forwarder; see [internalAPI.Forwards]

	mu           sync.Mutex
	byPath       map[string]*tableLocation // keyed by search path
	tooManyPaths bool                      // more than maxSearchPaths paths were seen, which disables byPath permanently
	// byTransportTx holds the table schemas of each transaction that a transport owns. They are recorded
	// at its first message, because a handler's change to search_path would affect later messages.
	byTransportTx map[weak.Pointer[byte]]*tableLocation
}

// tableLocation holds the schemas of the tables for one search path.
type tableLocation struct {
	schemas  map[string]string // keyed by quoted table name
	replacer *strings.Replacer // prefixes each table name in a statement with its schema
	expires  time.Time         // resolve then queries again, in case a schema that comes first on the path has gained a table

	mu         sync.Mutex
	statements map[string]string // qualified statements by their original text
}

// newLocation returns a location that retains schemas.
func newLocation(schemas map[string]string) *tableLocation {
	var pairs []string
	for table, schema := range schemas {
		pairs = append(pairs, table, schema+"."+table)
	}

	return &tableLocation{
		schemas:    schemas,
		replacer:   strings.NewReplacer(pairs...),
		expires:    time.Now().Add(locationTTL),
		statements: map[string]string{},
	}
}

const (
	// maxSearchPaths limits the number of cached search paths. A pool with a different path per tenant
	// can exceed it, and each path would need its own prepared statements. Beyond the limit, table
	// names stay unqualified and search_path alone resolves them.
	maxSearchPaths = 8
	locationTTL    = 10 * time.Second
)

// Forwards declares that this process runs a forwarder for the outbox. The forwarder calls it. It
// decides which outbox table a handler with an inbox writes to after changing PostgreSQL's
// search_path:
//
//   - If Forwards was called, the handler still writes to the outbox on the original path.
//   - Otherwise it writes to the outbox on the new path, which another process may forward.
func (a internalAPI) Forwards() {
	if a.work.Validate() == nil {
		a.work.tables.hasForwarder.Store(true)
	}
}

// KeepTables pins the stores' tables to the PostgreSQL schemas in which search_path currently finds
// them. Later changes to search_path in the transaction that ctx carries do not affect pinned
// tables.
//
// Applications pass "" for path, which costs one query, and call KeepTables in two cases:
//
//   - In a transaction without an inbox, call it before changing search_path, so that outgoing
//     messages still go to the original outbox.
//   - In a handler with an inbox, call it after changing search_path if outgoing messages should go
//     to the outbox on the new path. The inbox tables stay pinned.
//
// The inbox calls KeepTables before the handler runs, and passes the result of
// current_schemas(false) as path. That call pins the outbox only if this process has a
// forwarder for it.
func (w *UnitOfWork) KeepTables(ctx context.Context, path string) error {
	t := w.findTx(ctx)
	if t == nil || w.tables.schemasQuery == "" {
		return nil
	}

	calledByInbox := path != ""
	if calledByInbox && t.storeConn != nil { // the tables are already pinned
		return nil
	}

	// With an ambient database, goroutines share the connection, so serialize makes the query wait for their
	// statements.
	location, err := w.tables.resolve(ctx, t.serialize(t.conn, ambient.Read), path)
	if err != nil {
		return err
	}

	// The pool has too many search paths, so the table names stay unqualified.
	if location == nil {
		return nil
	}

	// If the tables are already pinned to schemas, update only the outbox's schema. The inbox must
	// keep using the tables in which it recorded the message.
	if pinned, ok := t.storeConn.(*qualifyingConn); ok {
		schemas := maps.Clone(pinned.location.schemas)
		delete(schemas, w.tables.outboxTable)

		if schema, found := location.schemas[w.tables.outboxTable]; found {
			schemas[w.tables.outboxTable] = schema
		}

		t.storeConn = &qualifyingConn{Conn: t.conn, location: newLocation(schemas), tables: w.tables}
		return nil
	}

	// A transport can deliver further messages in this transaction, after the handler has changed search_path.
	if t.ownedByTransport {
		w.tables.storeForTransportTx(t.conn.Native(), location)
	}

	// firstStoreConn is only storage inside t, which saves an allocation.
	t.firstStoreConn = qualifyingConn{Conn: t.conn, location: location, tables: w.tables}
	t.storeConn = &t.firstStoreConn
	return nil
}

// resolve returns the schemas in which the current search_path of conn finds the library's tables. A nil result means
// that table names stay unqualified.
//
// The inbox passes the value of that search_path as path, and resolve caches the result under it for locationTTL. If
// there are more than maxSearchPaths paths, resolve disables the cache permanently. The application passes "", which
// skips the cache and always includes the outbox.
func (t *tableResolver) resolve(ctx context.Context, conn Conn, path string) (*tableLocation, error) {
	t.mu.Lock()
	location := t.byPath[path]
	cacheDisabled := t.tooManyPaths
	t.mu.Unlock()

	calledByInbox := path != ""

	// The cache has overflowed and stays empty, so location is nil, and the table names remain unqualified.
	if cacheDisabled && calledByInbox {
		return location, nil
	}
	if location != nil && time.Now().Before(location.expires) {
		return location, nil
	}

	schemas, err := t.querySchemas(ctx, conn)
	if err != nil {
		return nil, err
	}
	if !calledByInbox {
		return newLocation(schemas), nil
	}

	// Without a local forwarder, the outbox follows search_path, because another process may forward the outbox there.
	if !t.hasForwarder.Load() {
		delete(schemas, t.outboxTable)
	}

	location = newLocation(schemas)
	t.mu.Lock()
	defer t.mu.Unlock()

	t.byPath[path] = location
	if len(t.byPath) > maxSearchPaths {
		clear(t.byPath)
		t.tooManyPaths = true
		return nil, nil
	}

	return location, nil
}

// querySchemas returns the quoted schema of each of the library's tables, by quoted table name. The dialect's
// statement "list_tables" returns a row with the name and the schema for each.
func (t *tableResolver) querySchemas(ctx context.Context, conn Conn) (schemas map[string]string, err error) {
	schemas = map[string]string{}
	err = forEachRow(ctx, conn, t.schemasQuery, func(rows Rows) error {
		var table, schema string
		if err := rows.Scan(&table, &schema); err != nil {
			return err
		}

		// The schema is inserted into quoted identifiers and string literals without escaping. If it has a quote or a
		// backslash, the table therefore stays unqualified.
		if !strings.ContainsAny(schema, `"'\`) {
			schemas[quoted(table)] = quoted(schema)
		}
		return nil
	})
	return schemas, err
}

// clearIfUndefinedTable clears the cache if err reports an undefined table, which may have moved to another
// schema.
func (t *tableResolver) clearIfUndefinedTable(err error) {
	const undefinedTable = "42P01"
	if sqlState(err) != undefinedTable {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.byPath)
}

// storeForTransportTx records the table schemas for the first message in a transport's transaction, so that later
// messages in it use the same tables.
func (t *tableResolver) storeForTransportTx(native any, location *tableLocation) {
	tx := txAddress(native)
	if tx == nil {
		return
	}

	key := weak.Make(tx)
	t.mu.Lock()
	defer t.mu.Unlock()

	t.byTransportTx[key] = location

	// The transport does not report the end of its transaction, so the entry lasts until tx is garbage collected.
	runtime.AddCleanup(tx, func(key weak.Pointer[byte]) {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.byTransportTx, key)
	}, key)
}

// loadForTransportTx returns the table schemas recorded when a transport delivered the first message in the
// driver transaction that is passed in. It returns nil if none were recorded.
func (t *tableResolver) loadForTransportTx(native any) *tableLocation {
	tx := txAddress(native)
	if tx == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byTransportTx[weak.Make(tx)]
}

// txAddress returns a pointer that identifies a driver's transaction of any type. It returns nil if
// the transaction is not a pointer.
func txAddress(native any) *byte {
	if extended, ok := native.(*sqlx.Tx); ok { // several wrappers may share one transaction
		native = extended.Tx
	}
	if wrapped, ok := native.(interface{ Unwrap() any }); ok { // a Joiner may create a wrapper per message
		native = wrapped.Unwrap()
	}
	return introspect.Address(native)
}

// qualify returns query with schema-qualified table names.
//
// It caches up to maxStatements results, because the stores run the same statements for every message.
func (l *tableLocation) qualify(query string) string {
	l.mu.Lock()
	defer l.mu.Unlock()

	qualified, known := l.statements[query]
	if !known {
		qualified = l.replacer.Replace(query)
		if len(l.statements) < maxStatements {
			l.statements[query] = qualified
		}
	}

	return qualified
}

// qualifyingConn is a Conn that qualifies table names with the schemas recorded by KeepTables.
type qualifyingConn struct {
	Conn
	location *tableLocation
	tables   *tableResolver
}

// OutboxSchema returns the quoted schema to which the outbox is pinned, or "" if it follows search_path. The outbox
// store calls it through output.SchemaPinner, because it caches its check of the table for each schema.
func (c *qualifyingConn) OutboxSchema() string { return c.location.schemas[c.tables.outboxTable] }

func (c *qualifyingConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	n, err := c.Conn.Exec(ctx, c.location.qualify(query), args...)
	c.tables.clearIfUndefinedTable(err)
	return n, err
}

func (c *qualifyingConn) Query(ctx context.Context, query string, args ...any) (Rows, error) {
	rows, err := c.Conn.Query(ctx, c.location.qualify(query), args...)
	c.tables.clearIfUndefinedTable(err)
	return rows, err
}

// quoted returns name as a quoted SQL identifier. It escapes nothing, so name must not contain a double quote.
func quoted(name string) string { return `"` + name + `"` }
