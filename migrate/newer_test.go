package migrate_test

import (
	"context"
	"database/sql"
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// next returns d with one more migration, to simulate a future release.
func next(t *testing.T, d dialect.Dialect, name, up string) dialect.Dialect {
	files := fstest.MapFS{name: {Data: []byte("-- +goose Up\n" + up + "\n-- +goose Down\nSELECT 1;\n")}}
	old, err := fs.Glob(d.Migrations, "*.sql")
	require.NoError(t, err)

	for _, name := range old {
		text, err := fs.ReadFile(d.Migrations, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: text}
	}

	d.Migrations = files
	return d
}

// During a rolling deployment or after a rollback, the previous release starts on newer tables.
// That works until a migration raises the schema version.
func TestD3_ReleaseBeforeOnNewerTables(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		work := uow.New(uow.SQL(db), d.dialect)
		in := inboxstore.New(work)
		out := outboxstore.New(work)

		newer := next(t, d.dialect, "00098_compatible.sql", `ALTER TABLE inbox_messages ADD COLUMN added integer;`)
		require.NoError(t, migrate.Up(t.Context(), db, newer))
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect), "a service that migrates at its start")
		require.NoError(t, in.Check(t.Context()))
		require.NoError(t, out.Check(t.Context()))
		for _, want := range []inbox.Outcome{inbox.Fresh, inbox.Duplicate} {
			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				got, err := in.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: "m"})
				require.Equal(t, want, got)
				return err
			}))
		}

		require.ErrorContains(t, migrate.Down(t.Context(), db, d.dialect), "a newer release has migrated the tables")
		require.NoError(t, in.Check(t.Context()), "nothing was removed")

		newer = next(t, newer, "00099_incompatible.sql", `ALTER TABLE outbox_messages RENAME COLUMN source TO origin; UPDATE inbox_schema SET version = 99;`)
		require.NoError(t, migrate.Up(t.Context(), db, newer))
		require.ErrorContains(t, out.Check(t.Context()), "version 99")
		require.ErrorContains(t, migrate.Up(t.Context(), db, d.dialect), "a newer release has migrated the tables to schema version 99")
	})
}

// A missing column is detected at startup, before a message needs it.
func TestD3_EveryColumnIsProbed(t *testing.T) {
	lists := map[string]string{
		dialect.SQLite.Name:   `SELECT t.name, c.name FROM sqlite_master AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table' AND t.name NOT LIKE 'sqlite_%'`,
		dialect.Postgres.Name: `SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'public'`,
	}

	each(t, func(t *testing.T, d database) {
		driver, dsn := d.locate(t)
		db := open(t, driver, dsn, 1)
		require.NoError(t, migrate.Up(t.Context(), db, d.dialect))

		work := uow.New(uow.SQL(db), d.dialect)
		stores := map[string]interface{ Check(context.Context) error }{
			"inbox_messages": inboxstore.New(work), "inbox_stored": inboxstore.New(work), "inbox_failures": inboxstore.New(work),
			"outbox_messages": outboxstore.New(work),
		}

		probed := 0
		for _, column := range columns(t, db, lists[d.dialect.Name]) {
			store, ours := stores[column[0]]
			if !ours {
				continue // the version table and goose's history table
			}

			rename := func(from, to string) {
				_, err := db.Exec(`ALTER TABLE ` + column[0] + ` RENAME COLUMN ` + from + ` TO ` + to)
				require.NoError(t, err)
			}

			rename(column[1], "elsewhere")
			require.ErrorContains(t, store.Check(t.Context()), column[1], column[0])

			rename("elsewhere", column[1])
			probed++
		}

		require.Greater(t, probed, 50)
		for _, store := range stores {
			require.NoError(t, store.Check(t.Context()))
		}
	})
}

func columns(t *testing.T, db *sql.DB, list string) (all [][2]string) {
	rows, err := db.QueryContext(t.Context(), list)
	require.NoError(t, err)
	defer rows.Close()

	for rows.Next() {
		var column [2]string
		require.NoError(t, rows.Scan(&column[0], &column[1]))
		all = append(all, column)
	}

	require.NoError(t, rows.Err())
	return all
}
