package schema

import (
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A catalog holds the rows of the statement inspect_tables. dialect/postgres/schema.sql lists the kinds of facts.
type catalog map[factKey][]string

type factKey struct{ table, kind string }

// of returns the values of one kind of fact about t.
func (c catalog) of(t table, kind string) []string { return c[factKey{table: t.name, kind: kind}] }

func (c catalog) add(table, kind, value string) {
	key := factKey{table: table, kind: kind}
	c[key] = append(c[key], value)
}

// role returns the quoted role of the connection.
func (c catalog) role() string { return first(c[factKey{kind: "role"}]) }

// schemaOf returns the quoted schema of t, or "" if the catalog does not show t.
func (c catalog) schemaOf(t table) string { return first(c.of(t, "schema")) }

// isMissing reports whether t is known not to exist. MySQL does not tell that to a user without privileges on t.
func (c catalog) isMissing(t table) bool { return c.schemaOf(t) == "" && len(c.of(t, "denied")) == 0 }

// lacks returns the privileges on t that the process needs and the role does not have.
func (c catalog) lacks(t table) []string { return without(t.privileges, c.of(t, "privilege")) }

// readCatalog reads the facts about tables, in a separate transaction.
func readCatalog(ctx context.Context, db *sqlrun.Runner, tables []table) (c catalog, err error) {
	// MySQL rejects the tests of write privileges in a read-only transaction. SQLite would otherwise take its write lock.
	var opts []uow.Option
	needsWrites := slices.ContainsFunc(tables, func(t table) bool { return t.needs("UPDATE") })
	if !needsWrites || !isMySQL(db.Work().Dialect()) {
		opts = append(opts, uow.ReadOnly())
	}

	err = db.InNewTxAllowingScans(ctx, func(ctx context.Context) (err error) {
		c, err = inspect(ctx, db, tables)
		return err
	}, opts...)
	return c, err
}

// inspect reads the facts about tables, in the transaction of ctx.
func inspect(ctx context.Context, db *sqlrun.Runner, tables []table) (catalog, error) {
	c := catalog{}
	err := db.Each(ctx, "inspect_tables", nil, func(scan sqlrun.Scan) error {
		var table, kind, value string
		err := scan(&table, &kind, &value)
		c.add(table, kind, value)
		return err
	})
	if err != nil {
		return nil, err
	}

	if !isMySQL(db.Work().Dialect()) {
		return c, nil
	}
	return c, c.testMySQLPrivileges(ctx, db.Work(), tables)
}

// withoutSafeUpdates is a prefix that only MariaDB executes. A server with sql_safe_updates rejects an UPDATE or
// DELETE that uses no key. On MariaDB, this prefix exempts the statement. MySQL exempts a statement with a LIMIT.
const withoutSafeUpdates = "/*M! SET STATEMENT sql_safe_updates = 0 FOR */ "

// mysqlPrivilegeTests are statements that need one privilege, and neither change nor lock a row. Each format takes a
// table and a column.
var mysqlPrivilegeTests = map[string]string{
	"SELECT": "SELECT %[2]s FROM %[1]s WHERE false",
	"INSERT": "INSERT IGNORE INTO %[1]s (%[2]s) SELECT 1 FROM DUAL WHERE false",
	"UPDATE": withoutSafeUpdates + "UPDATE %[1]s SET %[2]s = 1 WHERE false LIMIT 1",
	"DELETE": withoutSafeUpdates + "DELETE FROM %[1]s WHERE false LIMIT 1",
}

// testMySQLPrivileges tries each needed privilege that c does not show, in the transaction of ctx. It adds a fact of
// the kind "privilege" or "denied" for each, unless the table or column is missing or the server is read-only. It does
// not query the grants, because MySQL and MariaDB report the privileges of roles differently.
func (c catalog) testMySQLPrivileges(ctx context.Context, work *uow.UnitOfWork, tables []table) error {
	conn, err := backend.Of(work).StoreConn(ctx)
	if err != nil {
		return err
	}

	for _, t := range tables {
		for _, privilege := range c.lacks(t) {
			_, err := conn.Exec(ctx, fmt.Sprintf(mysqlPrivilegeTests[privilege], mysqlName(work.Dialect(), t), t.columns[0]))

			switch {
			case err == nil:
				c.add(t.name, "privilege", privilege)
			case dberror.IsPermissionDenied(err):
				c.add(t.name, "denied", privilege)
			case dberror.ReadOnlyServer(err):
				// The privilege cannot be tested now. A process must still start, as it may during a failover.
			case work.Class(err) != dialect.Missing:
				return err
			}
		}
	}

	return nil
}

// mysqlName returns the name of t in backticks, with the configured schema if there is one. Validated names contain no
// backticks.
func mysqlName(d dialect.Dialect, t table) string {
	if schema := d.Names().Schema; schema != "" {
		return "`" + schema + "`.`" + t.name + "`"
	}
	return "`" + t.name + "`"
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// without returns the values that are not in others.
func without(values, others []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(v string) bool { return slices.Contains(others, v) })
}
