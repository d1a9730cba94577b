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
	"sync"
	"testing"

	_ "github.com/lib/pq" // the driver by which a database is made and dropped
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/services"
)

// PostgresDSN makes an empty database for this test alone and returns its connection string. The database is dropped
// when the test ends, with whatever is still connected to it.
func PostgresDSN(t testing.TB) string {
	t.Helper()
	superuser := address(t, services.PostgresVariable)
	return withDatabase(superuser, newDatabase(t, superuser, emptyTemplate))
}

// MigratedPostgresDSN is like [PostgresDSN], but the database has the library's tables under their default names.
// It is a copy of a template that is migrated once. The package must use [VerifyTestMain], which drops the template.
func MigratedPostgresDSN(t testing.TB) string {
	t.Helper()
	superuser := address(t, services.PostgresVariable)
	return migrated.copy(t, superuser)
}

// IsolatedPostgresDSN is like [MigratedPostgresDSN], but uses a server that only this package's tests share. Use it for
// watermill-sql, which delivers no message until every older transaction on the whole server has ended.
// If the run uses an external server, so does this function.
func IsolatedPostgresDSN(t testing.TB) string {
	t.Helper()
	address(t, services.PostgresVariable)
	// The variable is unset if the servers were not started by package services.
	if external, ours := os.LookupEnv(services.ExternalVariable); !verifying || !ours || strings.Contains(external, "postgres") {
		return MigratedPostgresDSN(t)
	}
	isolated.once.Do(func() {
		isolated.running, isolated.err = services.Start(context.Background(), services.Options{Only: []string{"postgres"}, Private: true})
	})
	require.NoError(t, isolated.err)
	return isolated.migrated.copy(t, isolated.running.Server("postgres").URL)
}

// isolated is the server of [IsolatedPostgresDSN].
var isolated struct {
	once     sync.Once
	running  *services.Running
	err      error
	migrated templateDatabase
}

const emptyTemplate = "template1"

// migrated is the template of [MigratedPostgresDSN].
var migrated templateDatabase

type templateDatabase struct {
	mu              sync.Mutex
	superuser, name string
	err             error // of the migration
}

// copy returns the connection string of a new copy, which is dropped when t ends.
func (d *templateDatabase) copy(t testing.TB, superuser string) string {
	t.Helper()
	require.True(t, verifying, "a package that copies a migrated database needs a TestMain that calls servicetest.VerifyTestMain")
	name, err := d.template(superuser)
	require.NoError(t, err)
	return withDatabase(superuser, newDatabase(t, superuser, name))
}

// template returns the name of the template, which the first call creates.
func (d *templateDatabase) template(superuser string) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.name == "" {
		name, err := createDatabase(superuser, emptyTemplate)
		if err != nil {
			return "", err
		}
		d.superuser, d.name = superuser, name
		d.err = withPool(withDatabase(superuser, name), func(db *sql.DB) error {
			return migrate.Up(context.Background(), db, dialect.Postgres)
		})
	}
	return d.name, d.err
}

func (d *templateDatabase) drop() error {
	if d.name == "" {
		return nil
	}
	return dropDatabase(d.superuser, d.name)
}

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
	return name, withPool(superuser, func(admin *sql.DB) error {
		_, err := admin.ExecContext(context.Background(), "CREATE DATABASE "+name+" TEMPLATE "+template)
		return err
	})
}

func dropDatabase(superuser, name string) error {
	return withPool(superuser, func(admin *sql.DB) error { return testutil.DropPostgres(admin, name) })
}

// withPool closes its pool immediately, so that a test holds no extra connection.
func withPool(dsn string, fn func(*sql.DB) error) error {
	db, err := sql.Open("postgres", dsn)
	if err != nil {
		return err
	}
	return errors.Join(fn(db), db.Close())
}

// withDatabase points a connection string, in either of the two forms of libpq, at another database.
func withDatabase(dsn, name string) string {
	address, err := url.Parse(dsn)
	if err != nil || address.Scheme == "" {
		return fmt.Sprintf("%s dbname=%s", dsn, name)
	}
	address.Path = "/" + name
	return address.String()
}
