//go:build extended

package indexes_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// openReadOnly returns a pool of one connection that rejects all writes.
func openReadOnly(t *testing.T, driver, dsn string) *sql.DB {
	switch driver {
	case "sqlite":
		return open(t, driver, dsn+"&mode=ro", 1)
	case "mysql":
		db := open(t, driver, dsn, 1)
		execute(t, db, `SET SESSION TRANSACTION READ ONLY`)
		return db
	}
	return open(t, driver, dsn+"&default_transaction_read_only=on", 1)
}

func TestD3_ReadOnlyDatabaseFailsOnlyIfThereIsWorkToDo(t *testing.T) {
	type operation = func(context.Context, *sql.DB, dialect.Dialect) error
	backToSeven := func(ctx context.Context, db *sql.DB, d dialect.Dialect) error { return migrate.BackTo(ctx, db, d, 7) }
	loseRows := func(table string) operation {
		return func(ctx context.Context, db *sql.DB, _ dialect.Dialect) error {
			_, err := db.ExecContext(ctx, `DELETE FROM `+table)
			return err
		}
	}

	for name, c := range map[string]struct {
		before  []operation
		run     operation
		hasWork bool
	}{
		"Up on an empty database":     {run: migrate.Up, hasWork: true},
		"Up with pending migrations":  {before: []operation{migrate.Up, backToSeven}, run: migrate.Up, hasWork: true},
		"Up without the version":      {before: []operation{migrate.Up, loseRows("inbox_schema")}, run: migrate.Up, hasWork: true},
		"Up without the history":      {before: []operation{migrate.Up, loseRows("inbox_schema_history")}, run: migrate.Up, hasWork: true},
		"Up again":                    {before: []operation{migrate.Up}, run: migrate.Up},
		"Down":                        {before: []operation{migrate.Up}, run: migrate.Down, hasWork: true},
		"Down without the history":    {before: []operation{migrate.Up, loseRows("inbox_schema_history")}, run: migrate.Down, hasWork: true},
		"Down on an empty database":   {run: migrate.Down},
		"Down again":                  {before: []operation{migrate.Up, migrate.Down}, run: migrate.Down},
		"BackTo":                      {before: []operation{migrate.Up}, run: backToSeven, hasWork: true},
		"BackTo without the history":  {before: []operation{migrate.Up, loseRows("inbox_schema_history")}, run: backToSeven, hasWork: true},
		"BackTo again":                {before: []operation{migrate.Up, backToSeven}, run: backToSeven},
		"Throttle":                    {before: []operation{migrate.Up}, run: migrate.Throttle, hasWork: true},
		"Throttle again":              {before: []operation{migrate.Up, migrate.Throttle}, run: migrate.Throttle},
		"BuildIndexes":                {before: []operation{migrate.Up, dropFailedIndex}, run: migrate.BuildIndexes, hasWork: true},
		"BuildIndexes with all built": {before: []operation{migrate.Up}, run: migrate.BuildIndexes},
	} {
		t.Run(name, func(t *testing.T) {
			eachOf(t, everyDialect, func(t *testing.T, d database) {
				driver, dsn := d.locate(t)
				writable := open(t, driver, dsn, 2)
				execute(t, writable, `CREATE TABLE orders (id integer)`) // creates SQLite's file
				for _, step := range c.before {
					require.NoError(t, step(t.Context(), writable, d.dialect))
				}

				// The wait for the migration lock would last five minutes.
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := c.run(ctx, openReadOnly(t, driver, dsn), d.dialect)

				require.NoError(t, ctx.Err())
				if c.hasWork {
					require.ErrorContains(t, err, "connect to the primary")
				} else {
					require.NoError(t, err)
				}
			})
		})
	}
}

func dropFailedIndex(ctx context.Context, db *sql.DB, d dialect.Dialect) error {
	statement := `DROP INDEX inbox_stored_failed`
	if d.Name == dialect.MySQL.Name {
		statement += ` ON inbox_stored`
	}

	_, err := db.ExecContext(ctx, statement)
	return err
}
