package servicetest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	_ "github.com/lib/pq" // the driver by which a database is made and dropped
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// PostgresDSN creates an empty database for the test and returns its connection string. The database is dropped when
// the test ends, even if it has open connections.
func PostgresDSN(t testing.TB) string {
	t.Helper()
	superuser := address(t, services.PostgresVariable)
	return withDatabase(superuser, newDatabase(t, superuser, emptyTemplate))
}

// DedicatedPostgresDSN is like [PostgresDSN], but starts a server for this one database. Use it if transactions in
// other databases would change the test's result. If the run uses an external server, so does DedicatedPostgresDSN.
func DedicatedPostgresDSN(t testing.TB) string {
	t.Helper()
	if isPostgresExternal() {
		return PostgresDSN(t)
	}
	return private(t, "postgres", services.PostgresVariable).URL
}

// isPostgresExternal reports whether the run uses a Postgres that package services has not started.
func isPostgresExternal() bool {
	// The variable is unset if that package has started no server at all.
	external, ours := os.LookupEnv(services.ExternalVariable)
	return !ours || strings.Contains(external, "postgres")
}

const emptyTemplate = "template1"

// newDatabase copies a template, and drops the copy when t ends.
func newDatabase(t testing.TB, superuser, template string) (name string) {
	t.Helper()
	name, err := createDatabase(superuser, template)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, dropDatabase(superuser, name)) })
	return name
}

func createDatabase(superuser, template string) (name string, err error) {
	name = "test_" + strings.ToLower(rand.Text()[:16])
	return name, admins.use(superuser, func(admin *sql.DB) error { return copyDatabase(admin, template, name) })
}

func copyDatabase(admin *sql.DB, template, name string) error {
	ctx := context.Background()

	var version int
	if err := admin.QueryRowContext(ctx, "SHOW server_version_num").Scan(&version); err != nil {
		return err
	}

	// Since version 15, Postgres by default writes every page of the template to its buffers and its log.
	// Copying the files, as earlier versions do, takes less CPU time.
	statement := "CREATE DATABASE " + name + " TEMPLATE " + template
	if version/10000 >= 15 {
		statement += " STRATEGY FILE_COPY"
	}

	_, err := admin.ExecContext(ctx, statement)
	return err
}

func dropDatabase(superuser, name string) error {
	return admins.use(superuser, func(admin *sql.DB) error { return testutil.DropPostgres(admin, name) })
}

// withPool calls fn with a pool, which it then closes.
func withPool(dsn string, fn func(*sql.DB) error) error {
	db, err := sql.Open("postgres", dsn)
	if err != nil {
		return err
	}
	return errors.Join(fn(db), db.Close())
}

// withDatabase replaces the database name in a libpq connection string, in URL or keyword/value format.
func withDatabase(dsn, name string) string {
	address, err := url.Parse(dsn)
	if err != nil || address.Scheme == "" {
		return fmt.Sprintf("%s dbname=%s", dsn, name)
	}
	address.Path = "/" + name
	return address.String()
}
