// Package servicetest gives tests access to real servers. It skips a test whose servers were not started.
package servicetest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// PgBouncerDSN is like [PostgresDSN], but also returns a connection string that goes through PgBouncer in transaction
// mode, where each transaction may use a different connection.
func PgBouncerDSN(t testing.TB) (direct, through string) {
	t.Helper()
	superuser := address(t, services.PostgresVariable)
	pooler := address(t, services.PgBouncerVariable)
	name := newDatabase(t, superuser, emptyTemplate)
	return withDatabase(superuser, name), withDatabase(pooler, name)
}

// PrivatePgBouncerDSN is like [PgBouncerDSN], but starts a separate PgBouncer. Use it to break connections or to cancel
// statements: PgBouncer 1.18 can crash if a connection closes during a cancel request.
func PrivatePgBouncerDSN(t testing.TB) (direct, through string) {
	t.Helper()
	testutil.Extended(t)
	superuser := address(t, services.PostgresVariable)
	pooler := private(t, "pgbouncer", services.PgBouncerVariable)
	name := newDatabase(t, superuser, emptyTemplate)
	return withDatabase(superuser, name), withDatabase(pooler.URL, name)
}

// StatementModeDSN returns a connection string for PgBouncer in statement mode, which the library does not support.
func StatementModeDSN(t testing.TB) string {
	t.Helper()
	return withDatabase(address(t, services.PgBouncerVariable), services.StatementMode)
}

// SessionModeDSN returns a connection string for PgBouncer in session mode. The database lacks the library's tables.
func SessionModeDSN(t testing.TB) string {
	t.Helper()
	return withDatabase(address(t, services.PgBouncerVariable), services.SessionMode)
}

// AMQPURL returns the address of a RabbitMQ that other tests use at the same time: name queues and exchanges uniquely.
func AMQPURL(t testing.TB) string {
	t.Helper()
	return address(t, services.AMQPVariable)
}

// RedisURL returns the address of a Redis that other tests use at the same time: name streams and keys uniquely.
func RedisURL(t testing.TB) string {
	t.Helper()
	return address(t, services.RedisVariable)
}

// MotoURL returns the URL of moto, a fake of AWS that the tests share.
func MotoURL(t testing.TB) string {
	t.Helper()
	return address(t, services.MotoVariable)
}

// MySQLDSN creates an empty MariaDB or MySQL database for the test and returns its connection string. The test must
// import github.com/go-sql-driver/mysql, because the library does not depend on it.
func MySQLDSN(t testing.TB) string {
	t.Helper()

	superuser := address(t, services.MySQLVariable)
	db, err := sql.Open("mysql", superuser)
	require.NoError(t, err)
	name := "test_" + strings.ToLower(rand.Text()[:16])
	_, err = db.ExecContext(context.Background(), "CREATE DATABASE "+name)
	require.NoError(t, err)

	t.Cleanup(func() {
		_, err := db.ExecContext(context.Background(), "DROP DATABASE "+name)
		require.NoError(t, errors.Join(err, db.Close()))
	})

	server, parameters, more := strings.Cut(superuser, "?")
	if more {
		parameters = "?" + parameters
	}

	return server[:strings.LastIndex(server, "/")+1] + name + parameters
}

// PrivatePostgres starts a separate Postgres that the test may stop, kill and restart. Startup takes a few seconds.
func PrivatePostgres(t testing.TB) *services.Server {
	t.Helper()
	testutil.Extended(t)
	return private(t, "postgres", services.PostgresVariable)
}

// PrivateRabbitMQ starts a separate RabbitMQ that the test may stop, kill and restart. Startup takes about ten seconds.
func PrivateRabbitMQ(t testing.TB) *services.Server {
	t.Helper()
	testutil.Extended(t)
	return private(t, "rabbitmq", services.AMQPVariable)
}

// shared is the server of [SharedRabbitMQ], held by one test at a time.
var shared struct {
	sync.Mutex
	running *services.Running
}

// SharedRabbitMQ returns a per-package RabbitMQ for tests that change broker-wide state, such as alarms and users.
// Each test has exclusive access and must undo its changes. The first call starts the broker. The package must use
// [VerifyTestMain], which stops it.
func SharedRabbitMQ(t testing.TB) *services.Server {
	t.Helper()
	testutil.Extended(t)

	shared.Lock()
	t.Cleanup(shared.Unlock)
	if shared.running == nil {
		shared.running = start(t, "rabbitmq", services.AMQPVariable)
	}
	return shared.running.Server("rabbitmq")
}

func private(t testing.TB, name, variable string) *services.Server {
	t.Helper()
	running := start(t, name, variable)
	t.Cleanup(func() {
		if err := running.Stop(); err != nil {
			t.Error(err)
		}
	})
	return running.Server(name)
}

// start starts a server that no other package's tests use.
func start(t testing.TB, name, variable string) *services.Running {
	t.Helper()

	address(t, variable) // skip in a run without servers, which must stay fast

	options := services.Options{Only: []string{name}, Private: true}
	if name == "pgbouncer" {
		options.Shared = "postgres"
	}

	running, err := services.Start(context.Background(), options)
	if err != nil && strings.Contains(os.Getenv(services.ExternalVariable), name) {
		t.Skipf("%s is a server of yours, and none can be started for this test to stop: %v", variable, err)
	}

	require.NoError(t, err)
	return running
}
