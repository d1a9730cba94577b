//go:build matrix

package mysql

import (
	"context"
	"database/sql"
	"io/fs"
	"strconv"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const (
	lockRows = `SELECT COUNT(*) FROM inbox_schema_lock`
	sleepers = `SELECT COUNT(*) FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE 'DO SLEEP%'`
)

// withMigration returns the MySQL dialect with one more migration.
func withMigration(t *testing.T, statement string) dialect.Dialect {
	tree, err := migrate.FS(dialect.MySQL)
	require.NoError(t, err)
	files := fstest.MapFS{"00099_test.sql": {Data: []byte("-- +goose Up\n" + statement + ";\n")}}
	names, err := fs.Glob(tree, "*.sql")
	require.NoError(t, err)

	for _, name := range names {
		text, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: text}
	}

	d := dialect.MySQL
	d.Migrations = files
	return d
}

// startSlowMigration returns when the migration is running on node. The result cancels the
// migration and returns its error.
func startSlowMigration(t *testing.T, node service, connections int) (cancel func() error) {
	d := withMigration(t, `DO SLEEP(120)`)
	db := open(t, node.dsn).db
	db.SetMaxOpenConns(connections)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- migrate.Up(ctx, db, d) }()
	node.await(t, 1, sleepers)

	return func() error {
		stop()
		err := <-ended
		// The server continues the statement after the client has disconnected.
		_, _ = node.db.Exec(`KILL ` + strconv.Itoa(node.count(t, `SELECT COALESCE(MAX(id), 0) FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE 'DO SLEEP%'`)))
		return err
	}
}

// A canceled migration deletes its lock row, even in a pool of one connection.
func (c topology) testCanceledMigration(t *testing.T) {
	nodes := c.deploy(t)
	cancel := startSlowMigration(t, nodes[0], 1)
	require.Equal(t, 1, nodes[0].count(t, lockRows))
	require.ErrorIs(t, cancel(), context.Canceled)
	require.Zero(t, nodes[0].count(t, lockRows))
	require.NoError(t, migrate.Up(t.Context(), nodes[1].db, withMigration(t, `DO 1`)))
}

// A running migration renews its lock row. The row of a killed process expires.
func (c topology) testKilledMigration(t *testing.T) {
	nodes := c.deploy(t)
	quick := withMigration(t, `DO 1`)
	cancel := startSlowMigration(t, nodes[0], 2)
	expiry := nodes[0].count(t, `SELECT expires_at FROM inbox_schema_lock`)

	ctx, stop := context.WithTimeout(t.Context(), 3*time.Second)
	defer stop()
	require.ErrorIs(t, migrate.Up(ctx, nodes[1].db, quick), context.DeadlineExceeded)
	nodes[0].await(t, 1, lockRows+` WHERE expires_at > `+strconv.Itoa(expiry))

	// With another owner, the row is neither renewed nor deleted, as after a kill.
	nodes[0].exec(t, `UPDATE inbox_schema_lock SET owner = 'killed', expires_at = UNIX_TIMESTAMP() + 2`)
	require.ErrorIs(t, cancel(), context.Canceled)
	require.Equal(t, 1, nodes[0].count(t, lockRows))
	require.NoError(t, migrate.Up(t.Context(), nodes[1].db, quick))
	require.Zero(t, nodes[1].count(t, lockRows))
}

// An index that two nodes of a group build concurrently makes both leave the group, so a build
// needs the lock.
func (c topology) testIndexBuildsTakeTheLock(t *testing.T) {
	nodes := c.deploy(t)
	exec := func(statement string) {
		_, err := nodes[0].db.ExecContext(t.Context(), statement)
		require.NoError(t, err)
	}
	const built = `SELECT COUNT(DISTINCT index_name) FROM information_schema.statistics WHERE table_schema = DATABASE() AND index_name = 'inbox_stored_time'`
	for _, build := range []func(context.Context, *sql.DB, dialect.Dialect) error{migrate.Up, migrate.BuildIndexes} {
		exec(`DROP INDEX inbox_stored_time ON inbox_stored`)
		exec(`INSERT INTO inbox_schema_lock VALUES (1, 'other', UNIX_TIMESTAMP() + 600)`)
		nodes[1].await(t, 1, lockRows)
		nodes[1].db.SetMaxOpenConns(1)

		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		_ = build(ctx, nodes[1].db, dialect.MySQL) // fails when the context times out
		stop()
		require.Zero(t, nodes[1].count(t, built))

		exec(`DELETE FROM inbox_schema_lock WHERE id = 1`)
		require.NoError(t, build(t.Context(), nodes[1].db, dialect.MySQL))
		nodes[0].await(t, 1, built)
		nodes[0].await(t, 0, lockRows)
	}
}
