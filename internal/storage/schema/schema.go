// Package schema checks that a database has the tables that this release requires, and that the role can use them.
// Routers, forwarders, the stores' Check methods and the command "check" all call [Check].
package schema

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/db/rowsecurity"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The names of the checks, as the command "check" prints them.
const (
	VersionCheck    = "schema version"
	TablesCheck     = "tables"
	IndexCheck      = "index"
	PrivilegesCheck = "privileges"
)

// A Problem is the result of one failed check.
type Problem struct{ Check, Cause, Remedy string }

// Problems is the error for a database that an administrator must change. Repeating the check does not help.
type Problems []Problem

func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.Cause + "; " + p.Remedy
	}
	return strings.Join(lines, "\n")
}

// Check returns [Problems] that list everything that the database lacks for needs. Any other error means that the check
// itself has failed. Check changes nothing, and stays out of any transaction in ctx.
func Check(ctx context.Context, work *uow.UnitOfWork, needs Needs) error {
	db := sqlrun.New(work, "schema.sql")
	if err := db.Err(); err != nil {
		return err
	}

	problems, err := findProblems(uow.Detach(ctx), db, needs.tables(work.Dialect()))

	const statementLogging = 1665 // ER_BINLOG_STMT_MODE_AND_ROW_ENGINE
	switch {
	case dberror.MySQLNumber(err) == statementLogging:
		return Problems{Problem(mysqlserver.StatementLogging)}
	case err != nil:
		return backend.Of(work).ExplainEngine(ctx, explainFailure(ctx, work, err))
	case len(problems) > 0:
		return backend.Of(work).ExplainEngine(ctx, problems)
	}

	return nil
}

// explainFailure wraps the error of a check that could not run.
func explainFailure(ctx context.Context, work *uow.UnitOfWork, err error) error {
	class := work.Class(err)
	causeIsKnown := ctx.Err() != nil || (class != dialect.Other && class != dialect.Missing)
	if causeIsKnown {
		return fmt.Errorf("the tables could not be checked: %w", err)
	}
	return fmt.Errorf("the tables could not be checked (does dialect %s match this database?): %w", work.Dialect().Name, err)
}

// findProblems implements Check. The first of tables holds the schema version.
func findProblems(ctx context.Context, db *sqlrun.Runner, tables []table) (problems Problems, err error) {
	work := db.Work()
	c, err := readCatalog(ctx, db, tables)
	if err != nil {
		return nil, err
	}

	versionTable := tables[0]
	if c.isMissing(versionTable) {
		return Problems{{Check: VersionCheck, Cause: "the tables do not exist", Remedy: migrateRemedy + "; " + otherNamesRemedy}}, nil
	}

	policies, err := findRowSecurity(ctx, work, c, tables)
	if err != nil {
		return nil, err
	}

	// A policy can hide the version or make its query fail, and migrations would not help with that.
	canReadVersion := len(c.lacks(versionTable)) == 0 && len(c.of(versionTable, "SELECT")) == 0 && !policies.OnVersion
	if canReadVersion {
		version, err := ReadVersion(ctx, work)
		if err != nil {
			return nil, err
		}

		switch {
		case version == nil:
			problems = append(problems, noVersionProblem(work.Dialect()))
		case *version != dialect.SchemaVersion:
			// The other checks describe the tables of this release, so their results would mislead.
			mismatch := VersionError{Found: *version}
			return Problems{{Check: VersionCheck, Cause: mismatch.cause(), Remedy: mismatch.remedy()}}, nil
		}
	}

	problems = slices.Concat(problems,
		c.missingTables(tables),
		c.foreignTables(tables),
		c.missingIndexes(tables),
		c.missingPrivileges(work.Dialect(), tables),
	)
	if policies.Found() {
		problems = append(problems, Problem{Check: rowsecurity.Check, Cause: policies.Cause, Remedy: policies.Remedy})
	}

	return problems, nil
}

// findRowSecurity returns the policies on tables that restrict the role. Without access to the schema, the query would
// fail, and the missing privilege is reported instead.
func findRowSecurity(ctx context.Context, work *uow.UnitOfWork, c catalog, tables []table) (rowsecurity.Finding, error) {
	if len(c.of(tables[0], "SELECT")) > 0 {
		return rowsecurity.Finding{}, nil
	}
	return backend.Of(work).RowSecurity(ctx, tableNames(tables)...)
}

// otherNamesRemedy completes the remedy for missing tables.
const otherNamesRemedy = "if they have already run, check the schema and table names (dialect.Names, or --schema and --table-…)"

func noVersionProblem(d dialect.Dialect) Problem {
	return Problem{
		Check:  VersionCheck,
		Cause:  fmt.Sprintf("the tables have no version, because %s is empty, as after a schema-only dump", d.Names().Version),
		Remedy: "run the migrations with migrate.Up or watermill-inbox migrate up, which restores the version and deletes nothing",
	}
}

// missingTables reports the tables and columns that do not exist.
func (c catalog) missingTables(tables []table) (problems Problems) {
	var missing, ofThrottle []string
	for _, t := range tables {
		switch {
		case c.isMissing(t) && t.isThrottle:
			ofThrottle = append(ofThrottle, t.name)
		case c.isMissing(t):
			missing = append(missing, t.name)
		case len(c.of(t, "column")) > 0: // MySQL hides the columns from a user who cannot use them
			for _, column := range without(t.columns, c.of(t, "column")) {
				missing = append(missing, t.name+"."+column)
			}
		}
	}

	if len(missing) > 0 {
		problems = append(problems, Problem{
			Check:  TablesCheck,
			Cause:  "a required table or column is missing: " + strings.Join(missing, ", "),
			Remedy: migrateRemedy + "; " + otherNamesRemedy,
		})
	}
	if len(ofThrottle) > 0 {
		problems = append(problems, Problem{
			Check:  TablesCheck,
			Cause:  "the throttle's tables are missing: " + strings.Join(ofThrottle, ", "),
			Remedy: "run `watermill-inbox migrate throttle`, or call migrate.Throttle",
		})
	}

	return problems
}

// foreignTables reports the tables that are not in the schema of the version table. PostgreSQL's search_path can find a
// table of the same name that belongs to another service, and every statement would succeed on it.
func (c catalog) foreignTables(tables []table) Problems {
	home := c.schemaOf(tables[0])

	var foreign []string
	for _, t := range tables {
		if schema := c.schemaOf(t); home != "" && schema != "" && schema != home {
			foreign = append(foreign, schema+"."+t.name)
		}
	}
	if len(foreign) == 0 {
		return nil
	}

	return Problems{{
		Check:  TablesCheck,
		Cause:  fmt.Sprintf("the tables are not in one schema: search_path finds %s.%s, but %s", home, tables[0].name, strings.Join(foreign, ", ")),
		Remedy: "set Schema in dialect.Names, and run `watermill-inbox migrate up` with --schema",
	}}
}

func (c catalog) missingIndexes(tables []table) Problems {
	var missing []string
	for _, t := range tables {
		if c.schemaOf(t) != "" {
			missing = append(missing, c.of(t, "missing index")...)
		}
	}
	if len(missing) == 0 {
		return nil
	}

	slices.Sort(missing)
	return Problems{{
		Check:  IndexCheck,
		Cause:  "required indexes are missing or incomplete: " + strings.Join(missing, ", "),
		Remedy: "as the table owner, run `watermill-inbox migrate up`, or call migrate.BuildIndexes",
	}}
}

// missingPrivileges reports the privileges that the role lacks, with the statements that grant exactly those.
func (c catalog) missingPrivileges(d dialect.Dialect, tables []table) Problems {
	var missing []string // each has the form "SELECT, INSERT ON table"
	for _, t := range tables {
		if c.isMissing(t) {
			continue
		}

		lacking := c.lacks(t)
		name := c.schemaOf(t) + `."` + t.name + `"`
		if isMySQL(d) {
			lacking = c.of(t, "denied")
			name = c.qualifiedMySQLName(d, t)
		}
		if len(lacking) > 0 {
			missing = append(missing, strings.Join(lacking, ", ")+" ON "+name)
		}

		// A command can also need a privilege on a schema, sequence or function.
		for _, command := range t.privileges {
			missing = append(missing, without(c.of(t, command), missing)...)
		}
	}
	if len(missing) == 0 {
		return nil
	}

	remedy := "run as the table owner:"
	if isMySQL(d) {
		// MySQL denies access to a table without saying whether it exists.
		remedy = "if the tables do not exist, run `watermill-inbox migrate up` as their owner; then run as a user with GRANT OPTION:"
	}

	var script strings.Builder
	for _, privileges := range missing {
		fmt.Fprintf(&script, " GRANT %s TO %s;", privileges, c.role())
	}

	return Problems{{Check: PrivilegesCheck, Cause: "the role " + c.role() + " lacks privileges", Remedy: remedy + script.String()}}
}

// qualifiedMySQLName returns the name of t with its database, so that a grant works on any connection.
func (c catalog) qualifiedMySQLName(d dialect.Dialect, t table) string {
	if d.Names().Schema != "" {
		return mysqlName(d, t)
	}
	return first(c[factKey{kind: "database"}]) + "." + mysqlName(d, t)
}
