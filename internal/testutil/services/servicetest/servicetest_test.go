//go:build extended

package servicetest_test

import (
	"database/sql"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func open(t *testing.T, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func TestEachCallGetsItsOwnDatabase(t *testing.T) {
	one := servicetest.PostgresDSN(t)
	two := servicetest.PostgresDSN(t)
	require.NotEqual(t, one, two)
	_, err := open(t, one).Exec("CREATE TABLE only_in_one ()")
	require.NoError(t, err)
	_, err = open(t, two).Exec("SELECT FROM only_in_one")
	require.ErrorContains(t, err, "does not exist")
}

func TestDatabaseIsDroppedUnderOpenConnections(t *testing.T) {
	servicetest.PostgresDSN(t) // without servers, skip the whole test and not only the subtest
	var held *sql.DB
	t.Run("inner", func(inner *testing.T) {
		held = open(t, servicetest.PostgresDSN(inner))
		require.NoError(t, held.Ping())
	})
	require.Error(t, held.Ping())
}

// The connections that create and drop databases outlive a test, so they cross the boundaries of synctest bubbles.
func TestDatabasesAreCreatedInsideAndOutsideBubbles(t *testing.T) {
	for range 2 {
		require.NoError(t, open(t, servicetest.PostgresDSN(t)).Ping())

		synctest.Test(t, func(t *testing.T) {
			require.NoError(t, open(t, servicetest.PostgresDSN(t)).Ping())
		})
	}
}

func TestTemplateIsPreparedOnceAndCopiesAreIndependent(t *testing.T) {
	prepared := 0
	template := servicetest.Template{Prepare: func(db *sql.DB) error {
		prepared++
		_, err := db.Exec("CREATE TABLE prepared ()")
		return err
	}}

	for range 2 {
		_, err := open(t, template.Copy(t)).Exec("DROP TABLE prepared")
		require.NoError(t, err)
	}

	assert.Equal(t, 1, prepared)
}

// watermill-sql waits for every open transaction of its server, including those of other packages.
func TestIsolatedCopyUsesAnotherServer(t *testing.T) {
	testutil.Extended(t)
	template := servicetest.Template{Prepare: (*sql.DB).Ping}

	started := func(dsn string) (at time.Time) {
		require.NoError(t, open(t, dsn).QueryRow("SELECT pg_postmaster_start_time()").Scan(&at))
		return at
	}

	shared := started(template.Copy(t))
	isolated := started(template.IsolatedCopy(t))
	external, managed := os.LookupEnv(services.ExternalVariable)
	assert.Equal(t, !managed || strings.Contains(external, "postgres"), isolated.Equal(shared), "only an external server is shared")
	assert.True(t, isolated.Equal(started(template.IsolatedCopy(t))), "the package starts one server")
}

func TestAMQPURLAnswers(t *testing.T) {
	connection, err := amqp.Dial(servicetest.AMQPURL(t))
	require.NoError(t, err)
	require.NoError(t, connection.Close())
}

func TestServerOfSomebodyElseCannotBeStopped(t *testing.T) {
	servicetest.AMQPURL(t)
	running, err := services.Start(t.Context(), services.Options{Only: []string{"rabbitmq"}})
	require.NoError(t, err)
	defer func() { require.NoError(t, running.Stop()) }()

	server := running.Server("rabbitmq")
	require.ErrorIs(t, server.Stop(), services.ErrNotOurs)
	require.ErrorIs(t, server.Kill(), services.ErrNotOurs)
	require.ErrorIs(t, server.Start(t.Context()), services.ErrNotOurs)
	assert.Contains(t, running.Environment(), services.ExternalVariable+"=rabbitmq")
}

// A tier hides the addresses from the go command, so a test sees one only if package services has restored it.
func TestAddressIsAURL(t *testing.T) {
	require.Regexp(t, "^amqps?://", servicetest.AMQPURL(t))
}
