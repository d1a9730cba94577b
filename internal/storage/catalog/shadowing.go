package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Shadowing describes new tables that would hide existing ones. PostgreSQL creates a table in the first schema of
// search_path, but finds it in any schema of that path. A service that uses the existing tables would switch to the new,
// empty ones.
type Shadowing struct {
	NewSchema      string // the first schema of search_path, in which the migrations would create the tables
	ExistingSchema string // the later schema, in which the tables are found now
	// InRoleSchema is true if NewSchema has the role's name. The default search_path starts with that name, so creating
	// the schema is enough to put it first.
	InRoleSchema bool
	Readable     bool // the role can read an existing table, so its services may be using that table
}

// IsAccidental reports whether the new tables would replace those of the role's services, although the user has not
// changed search_path. Any other schema is first in that path because the user has put it there, as for a tenant.
func (s Shadowing) IsAccidental() bool { return s.InRoleSchema && s.Readable }

// FindShadowing reports whether the first migration would hide existing tables. It never does so if the dialect names
// a schema, or on another database than PostgreSQL.
func FindShadowing(ctx context.Context, db Querier, d dialect.Dialect) (s Shadowing, found bool, err error) {
	names := d.Names()
	if d.Name != dialect.Postgres.Name || names.Schema != "" {
		return s, false, nil
	}

	// If the current schema has the version table, the first migration has already run there.
	_, migrated, err := LocateTable(ctx, db, d, names.Version)
	if err != nil {
		return s, false, err
	}
	if migrated {
		return s, false, nil
	}

	err = db.QueryRowContext(ctx, fmt.Sprintf(`
		SELECT current_schema()::text, n.nspname::text, current_schema() = current_user, has_table_privilege(c.oid, 'SELECT') AS readable
		FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
		WHERE c.relname IN ('%s', '%s', '%s', '%s', '%s') AND pg_table_is_visible(c.oid) AND n.nspname <> current_schema()
		ORDER BY readable DESC, c.relname LIMIT 1`, names.Inbox, names.Stored, names.Failures, names.Outbox, names.Version),
	).Scan(&s.NewSchema, &s.ExistingSchema, &s.InRoleSchema, &s.Readable)
	if errors.Is(err, sql.ErrNoRows) {
		return s, false, nil
	}
	if err != nil {
		return s, false, err
	}

	return s, true, nil
}
