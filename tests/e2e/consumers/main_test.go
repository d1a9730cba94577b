//go:build extended

// Package consumers_test tests the registration of consumers: the checks of their names, and their retention.
package consumers_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var databases = &harness.Pool{PostgresDriver: "pgx", Connections: 8}

func TestMain(m *testing.M) { databases.Main(m) }

const day = 24 * time.Hour

// database is an empty database that several routers share.
type database struct{ *harness.Database }

// onSQL runs a test on every engine of this run.
func onSQL(t *testing.T, run func(*testing.T, database)) {
	suite := harness.Suite[database]{
		Pool: databases,
		SQL:  func(_ *testing.T, d *harness.Database) database { return database{d} },
	}
	suite.OnSQL(t, run)
}

// newStore returns a separate store, as another process would have it.
func (d database) newStore() *inboxstore.Store { return inboxstore.New(uow.New(d.Beginner, d.Dialect)) }

func (d database) registrations(t *testing.T) []registry.Registration {
	t.Helper()

	snapshot, err := registry.NewTable(d.newStore().UnitOfWork()).Snapshot(t.Context())
	require.NoError(t, err)
	return snapshot.Registrations
}

// count returns the number of rows that follow FROM in a query.
func (d database) count(t *testing.T, from string) (n int) {
	t.Helper()

	require.NoError(t, d.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// age moves a time of all rows of a table into the past.
func (d database) age(t *testing.T, table, column string, by time.Duration) {
	t.Helper()

	amount := fmt.Sprint(by.Microseconds())
	if d.Engine == "postgres" {
		amount = fmt.Sprintf("interval '%d microseconds'", by.Microseconds())
	}

	_, err := d.Exec(fmt.Sprintf("UPDATE %s SET %s = %[2]s - %s", table, column, amount))
	require.NoError(t, err)
}

// A program describes a router. Each handler is written as "name@topic". A leading "=" makes the name its explicit
// Consumer.
type program struct {
	path     string
	config   router.Config
	handlers []string
}

func shop(handlers ...string) program { return program{path: "example.com/shop", handlers: handlers} }

func (p program) as(path string) program {
	p.path = path
	return p
}

func (p program) with(config router.Config) program {
	p.config = config
	return p
}

// A process is a router that has been created from a program.
type process struct {
	path     string
	router   *router.Router
	work     *uow.UnitOfWork
	log      *testlog.Logger
	queues   []*fake.Queue
	running  *testutil.RunningRouter // nil if the startup has failed
	startErr error
}

func (d database) newProcess(t *testing.T, p program) *process {
	t.Helper()

	// The test databases do not flush their commits.
	p.config.AcceptWarnings = append(p.config.AcceptWarnings, "database_can_lose_messages")
	if p.config.Inbox == nil {
		p.config.Inbox = d.newStore()
	}

	log := testlog.New()
	r, err := router.New(p.config, log)
	require.NoError(t, err)

	created := &process{path: p.path, router: r, work: p.config.Inbox.UnitOfWork(), log: log}
	for _, handler := range p.handlers {
		created.add(handler)
	}
	return created
}

func (p *process) add(handler string) {
	name, topic, _ := strings.Cut(handler, "@")
	name, isExplicit := strings.CutPrefix(name, "=")

	var config router.SubscriberConfig
	if isExplicit {
		config.Consumer = name
	}

	queue := fake.NewQueue(1, 1)
	p.queues = append(p.queues, queue)
	p.router.AddConsumerHandler(name, topic, router.Configure(queue, config), func(*message.Message) error { return nil })
}

// start returns when the startup has ended. If it has failed, stop returns its error.
func (p *process) start(t *testing.T) {
	t.Helper()

	ctx := testhook.With(context.WithoutCancel(t.Context()), testhook.Program(p.path))
	p.running, p.startErr = testutil.Start(ctx, p.router)
	t.Cleanup(func() { _ = p.stop() })
}

func (p *process) stop() error {
	if p.startErr != nil {
		return p.startErr
	}
	return p.running.Close()
}

// handleOneEach gives every handler a new message, and waits until all are acked or the router has ended.
func (p *process) handleOneEach(t *testing.T) {
	t.Helper()

	if p.startErr != nil {
		return
	}

	for _, queue := range p.queues {
		before := queue.Acks()
		queue.Send(rand.Text())

		testutil.Eventually(t, "the message is acked", func() bool {
			select {
			case <-p.running.Ended():
				return true
			default:
				return queue.Acks() > before
			}
		})
	}
}

func (d database) start(t *testing.T, p program) *process {
	t.Helper()

	started := d.newProcess(t, p)
	started.start(t)
	require.NoError(t, started.startErr)
	return started
}

// run starts p, gives each handler a message, and stops it. It returns the error of Run.
func (d database) run(t *testing.T, p program) error {
	t.Helper()

	started := d.newProcess(t, p)
	started.start(t)
	started.handleOneEach(t)
	return started.stop()
}
