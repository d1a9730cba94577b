package main

import (
	"crypto/rand"
	"database/sql"
	"net/url"
	"strings"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// The handlers write one row to the effects table for each message.
const (
	effectsTable = `CREATE TABLE effects (message_id text NOT NULL, written_at timestamptz NOT NULL DEFAULT now())`
	insertEffect = `INSERT INTO effects (message_id) VALUES ($1)`
	// insertEffects takes the IDs as a comma-separated string, which every driver can send.
	insertEffects = `INSERT INTO effects (message_id) SELECT unnest(string_to_array($1::text, ','))`
)

// database is a database for a single case, with the library's tables and the effects table.
type database struct {
	dsn    string
	db     *sql.DB  // for setup and checks, which are not measured
	tables []string // tables that the measurements write to
}

func newDatabase(t *T) database {
	name := createDatabase(t, dialect.Postgres, t.postgres)
	address, err := url.Parse(t.postgres)
	require.NoError(t, err)
	address.Path = "/" + name
	db := openDatabase(t, dialect.Postgres, address.String(), effectsTable)
	// Postgres 12 has gen_random_uuid only in an extension.
	db.exec(t, `DO $$ BEGIN IF to_regproc('gen_random_uuid') IS NULL THEN CREATE EXTENSION pgcrypto; END IF; END $$`)
	return db
}

// createDatabase creates a database that is dropped when the case ends. It uses the dialect's name as the driver name.
func createDatabase(t *T, d dialect.Dialect, server string) (name string) {
	name = "bench_" + strings.ToLower(rand.Text()[:16])
	db, err := sql.Open(d.Name, server)
	require.NoError(t, err)
	_, err = db.Exec("CREATE DATABASE " + name)
	require.NoError(t, err)

	t.Cleanup(func() {
		if d.Name == dialect.Postgres.Name {
			err = testutil.DropPostgres(db, name)
		} else {
			_, err = db.Exec("DROP DATABASE " + name)
		}
		require.NoError(t, err)
		require.NoError(t, db.Close())
	})

	return name
}

// openDatabase connects to a new database and creates its tables.
func openDatabase(t *T, d dialect.Dialect, dsn, effects string, more ...string) database {
	db, err := sql.Open(d.Name, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db, d))
	opened := database{dsn, db, append(more, "effects", "inbox_messages", "outbox_messages")}
	opened.exec(t, effects)
	return opened
}

func (d database) exec(t *T, statement string, args ...any) {
	_, err := d.db.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err, statement)
}

func (d database) count(t *T, query string) (n int) {
	require.NoError(t, d.db.QueryRowContext(t.Context(), query).Scan(&n), query)
	return n
}

// empty truncates the tables, so that each measurement starts from the same state.
func (d database) empty(t *T) {
	for _, table := range d.tables {
		d.exec(t, `TRUNCATE TABLE `+table)
	}
}

// requireEffects checks that each of n messages has exactly one effect.
func (d database) requireEffects(t *T, n int) {
	require.Equal(t, n, d.count(t, `SELECT count(*) FROM effects`), "effects")
	require.Equal(t, n, d.count(t, `SELECT count(DISTINCT message_id) FROM effects`), "messages with an effect")
}

// requireHandled checks that each of n messages has exactly one effect and, if inbox is set, one inbox row.
func (d database) requireHandled(t *T, n int, inbox bool) {
	d.requireEffects(t, n)
	rows := 0
	if inbox {
		rows = n
	}
	require.Equal(t, rows, d.count(t, `SELECT count(*) FROM inbox_messages WHERE state = 'p'`), "inbox rows")
}

// requireStaged checks that n messages are in the outbox.
func (d database) requireStaged(t *T, n int) {
	require.Equal(t, n, d.count(t, `SELECT count(*) FROM outbox_messages`), "outbox rows")
}
