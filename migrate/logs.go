package migrate

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// migrate.Up writes this line to slog's default logger. The fields "new_schema" and "existing_schema" name the two
// schemas. Up fails instead if the new schema has the role's name, and the role can read the existing tables.
var logTablesHidden = logline.Advisory{
	Event:   "migration_hides_tables",
	Message: "WARNING: new tables hide those of another schema",
	Detail:  "The migrations create the tables in the first schema of search_path, although a later schema already has them. Services with this search_path switch to the new tables, so they handle redelivered messages again and leave their stored messages unfinished.",
	Remedy:  "If the new schema needs separate tables, as for a tenant, change nothing. Otherwise set Schema in dialect.Names to the existing schema, for both the migrations and the services, and restart the services.",
}
