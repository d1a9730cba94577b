// Package dialect provides the database-specific parts of the stores: SQL statements, migrations
// and error classification.
//
// Pass [Postgres], [SQLite] or [MySQL] to uow.New and migrate.Up. Use [Dialect.WithNames] to change
// the table names or the schema.
//
// A [Dialect] is plain data: a directory of named SQL statements, a directory of numbered
// migrations, and a function that classifies errors. To support another database, copy the
// directory of a similar one, translate the SQL, and define a custom Dialect for it.
//
// The package imports no database driver. It recognizes driver errors by their methods, fields and
// text.
package dialect

// Where to start reading:
//
//   - dialect.go defines Dialect, and builtin.go the three built-in ones.
//   - queries.go parses a SQL file, table_names.go substitutes the table names, and steps.go splits
//     MySQL's statements.
//   - load.go checks that a custom dialect is complete, and renamed.go that it has no former names.
//   - class.go and class_mysql.go classify errors.
