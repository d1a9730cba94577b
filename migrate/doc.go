// Package migrate creates and upgrades the library's tables, using the migrations of a dialect. The
// rest of the library never runs DDL. Call [Up] in a deployment step, before the services start:
//
//	err := migrate.Up(ctx, db, dialect.Postgres)
//
// A new database gets the current schema directly. Each dialect has it in one file, such as
// dialect/postgres/migrations/current/schema.sql. To use another migration tool, get the SQL from [FS]
// or [Print].
//
// # Migrations
//
//  1. Creates the inbox and outbox tables.
//  2. Adds an index for purging deduplication records. It changes only PostgreSQL.
//  3. Adds the tables for operator controls: inbox_schema_pauses for pausing, outbox_messages_schedules
//     for recurring messages, inbox_schema_activity for the console's charts, inbox_schema_attempts for
//     the errors of earlier attempts, and two side tables for canceling and erasing.
//  4. Adds outbox_messages_recurring, with which recurring messages detect changes.
//  5. Adds indexes on inbox_stored and outbox_messages for claims, lists, metrics and the purge. It
//     reads each table once per index.
//  6. Adds inbox_schema_routers for heartbeats.
//  7. Adds a side table that counts unclassified publish errors.
//  8. Adds three side tables for incidents and expired leases.
//  9. Adds inbox_stored_overruns, from which the console reads the messages that exceed HandleTimeout.
//  10. Adds a side table for the ends of pauses.
//  11. Raises the schema version to 2. It moves the seven side tables into columns, adds the state
//     canceled, and renames receipt to lease_token in inbox_stored and outbox_messages. On PostgreSQL, it
//     adds the functions inbox_stored_valid and outbox_messages_valid, which the tables' constraints call.
//  12. Adds inbox_schema_consumers, in which routers register their consumers, and the columns digest and
//     must_run. It also adds the columns metadata_hash, new_service and program to outbox_messages_recurring.
//     It briefly locks that table and the inbox's tables, and rewrites none.
//  13. Adds the column had_success to inbox_failures. It briefly locks that table.
//  14. Adds the columns had_success and hook_skipped to inbox_messages. It briefly locks that table.
//  15. Adds the column details to inbox_schema_consumers. It briefly locks that table.
//
// Services require all of these migrations. With custom table names, each name above starts with the
// configured name instead.
//
// A release runs on one schema version. A migration that raises the version is incompatible: stop the
// processes of earlier releases before you apply it. Other migrations allow a rolling deployment.
// docs/upgrading.md has the steps.
//
// # Throttling
//
// Package router/throttle also needs the tables inbox_stored_throttles and inbox_stored_rates, and two
// more indexes on inbox_stored. Every write maintains these indexes, so the numbered migrations omit
// them. Call [Throttle] after Up to opt in.
package migrate

// Where to start reading:
//
//   - migrate.go has Up, Down and the lock for PostgreSQL. The library goose runs the migrations.
//   - create.go gives a new database the current schema without them.
//   - convert.go runs migration 11. heartbeats.go waits for processes to stop, and blockers.go names the sessions
//     that hold its locks. compatible.go runs the later migrations.
//   - history.go reads goose's history, and checks the preconditions of a migration.
//   - repair.go restores the version rows after a schema-only dump. contents.go finds what each migration creates.
//   - indexes.go builds indexes outside goose, so that services can keep running. indexes_catalog.go
//     finds the missing ones.
//   - postgres.go and the mysql files have what is specific to those databases.
