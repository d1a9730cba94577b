//go:build extended

package cli_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// deployment is a database, the CLI that manages it, and a service with the consumer "jobs".
type deployment struct {
	t       *testing.T
	dsn     string
	db      *sql.DB
	dialect dialect.Dialect
	tool    cli
}

// onEveryDatabase runs a subtest with an empty database of each kind.
func onEveryDatabase(t *testing.T, test func(t *testing.T, d deployment)) {
	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL, dialect.SQLite} {
		t.Run(d.Name, func(t *testing.T) { test(t, newDeployment(t, d)) })
	}
}

// newDeployment creates a database without tables.
func newDeployment(t *testing.T, d dialect.Dialect) deployment {
	var dsn string
	var db *sql.DB
	var err error
	switch d.Name {
	case dialect.Postgres.Name:
		dsn = servicetest.PostgresDSN(t)
		db, err = sql.Open("postgres", dsn)
	case dialect.MySQL.Name:
		dsn = servicetest.MySQLDSN(t)
		db, err = mysqluow.Open(dsn)
	default:
		dsn = filepath.Join(t.TempDir(), "app.db")
		db, err = sql.Open("sqlite", "file:"+dsn+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	}
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	return deployment{t: t, dsn: dsn, db: db, dialect: d, tool: buildCLI(t).on(dsn)}
}

// succeed runs a command that must succeed, and returns all its output.
func (d deployment) succeed(args ...string) string {
	d.t.Helper()
	return d.exitWith(0, args...)
}

// exitWith runs a command that must have the given exit code, and returns all its output.
func (d deployment) exitWith(want int, args ...string) string {
	d.t.Helper()
	code, stdout, stderr := d.tool.run(d.t, args...)
	require.Equal(d.t, want, code, "%v: %s%s", args, stdout, stderr)
	return stdout + stderr
}

func (d deployment) exec(statement string) {
	d.t.Helper()
	_, err := d.db.Exec(statement)
	require.NoError(d.t, err)
}

func (d deployment) count(table string) (rows int) {
	d.t.Helper()
	require.NoError(d.t, d.db.QueryRow(`SELECT count(*) FROM `+table).Scan(&rows))
	return rows
}

func (d deployment) work() *uow.UnitOfWork { return uow.New(uow.SQL(d.db), d.dialect) }

// accept stores a message for the consumer.
func (d deployment) accept(id string) {
	d.t.Helper()
	envelope := inboxstore.Envelope{Consumer: "jobs", Message: message.NewMessage(id, nil)}
	_, err := inboxstore.New(d.work()).AcceptOwn(d.t.Context(), envelope)
	require.NoError(d.t, err)
}

// newService returns a router whose handler sends the ID of each message to handled.
func (d deployment) newService() (r *router.Router, handled <-chan string) {
	store := inboxstore.New(d.work())
	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "jobs"})
	require.NoError(d.t, err)
	r, err = router.New(router.Config{Inbox: store}, nil)
	require.NoError(d.t, err)

	ids := make(chan string, 10)
	r.AddConsumerHandler("jobs", "jobs", subscriber, func(msg *message.Message) error {
		ids <- msg.UUID
		return nil
	})
	return r, ids
}

// requireStartupError checks that the service does not start, and that its error contains each text.
func (d deployment) requireStartupError(texts ...string) {
	d.t.Helper()
	r, _ := d.newService()
	err := failedStartup(d.t.Context(), r)

	for _, text := range texts {
		require.ErrorContains(d.t, err, text)
	}
}

// failedStartup starts a router that is expected to fail, and returns its error.
func failedStartup(ctx context.Context, r *router.Router) error {
	running, err := testutil.Start(ctx, r)
	if err != nil {
		return err
	}
	return running.Wait()
}

// requireHandled runs the service until it has handled the message.
func (d deployment) requireHandled(id string) {
	d.t.Helper()
	r, handled := d.newService()
	stop := testutil.Run(d.t, r)
	defer stop()

	require.Equal(d.t, id, testutil.Receive(d.t, "a handled message", handled))
}
