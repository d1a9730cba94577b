//go:build release

package brokers

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// service publishes messages through its outbox and handles them as the consumer billing. Its
// replicas are routers in the test's process. Change the fields before the first call to start.
type service struct {
	t    *testing.T
	name string // of the transport
	transport
	subscription
	db  *sqlx.DB // for the test's own queries
	dsn string   // for the replicas
	log *testlog.Logger

	strict    bool
	config    router.SubscriberConfig
	forwarder outboxstore.ForwarderConfig
	// before runs in the handler, before the handler writes its effect. It can fail the handler.
	before func(*message.Message) error

	mu     sync.Mutex
	runs   map[string][]int // by message ID, the replica of each handler run
	staged int
	stops  []func()
}

func newService(t *testing.T, name string, b broker, ackTimeout time.Duration, inFlight int) *service {
	s := &service{
		t: t, name: name, transport: transports[name], log: testlog.New(), runs: map[string][]int{},
		address: b.address, topic: "orders_" + strings.ToLower(watermill.NewULID()), group: billing, ackTimeout: ackTimeout, inFlight: inFlight,
		before: func(*message.Message) error { return nil },
	}

	s.topic += s.suffix
	s.forwarder = outboxstore.ForwarderConfig{Poll: 100 * time.Millisecond, Lease: 5 * time.Second, MaxPause: time.Second, Classifier: outboxstore.ClassifierFunc(s.classify)}
	s.dsn, s.db = newDatabase(t)
	s.prepare(t, s.subscription)

	t.Cleanup(func() {
		s.stopAll()
		if t.Failed() {
			t.Log(s.recentLog())
		}
	})

	return s
}

// newDatabase returns a database with the library's tables and the tables of the test's handlers.
func newDatabase(t *testing.T) (dsn string, db *sqlx.DB) {
	dsn = servicetest.PostgresDSN(t)
	db, err := sqlx.Open("postgres", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.Postgres))

	_, err = db.Exec(`CREATE TABLE orders (id text PRIMARY KEY);
		CREATE TABLE effects (consumer text NOT NULL, order_id text NOT NULL, seq bigserial)`)
	require.NoError(t, err)

	return dsn, db
}

// start starts a replica. stop shuts it down gracefully.
func (s *service) start() (stop func()) {
	db, err := sqlx.Open("postgres", s.dsn)
	require.NoError(s.t, err)
	db.SetMaxIdleConns(16)
	publisher, err := s.publisher(s.address, s.log)
	require.NoError(s.t, err)

	subscriber, err := s.subscribe(s.subscription, s.log)
	require.NoError(s.t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	r, err := router.New(router.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: publisher, Strict: s.strict,
		Forwarder: s.forwarder, Accepted: inboxstore.SubscriberConfig{Poll: 100 * time.Millisecond},
	}, s.log)
	require.NoError(s.t, err)

	replica := len(s.stops)
	r.AddConsumerHandler(billing, s.topic, s.configure(subscriber, s.config), func(msg *message.Message) error {
		return s.handle(replica, msg)
	})

	ctx, cancel := context.WithCancel(context.Background())
	running, err := testutil.Start(ctx, r)
	require.NoError(s.t, err)

	stop = sync.OnceFunc(func() {
		select {
		case <-running.Ended():
			assert.Fail(s.t, "the router stopped by itself")
		default:
		}

		cancel()
		assert.NoError(s.t, running.Wait())
		assert.NoError(s.t, publisher.Close())
		assert.NoError(s.t, db.Close())
	})

	s.stops = append(s.stops, stop)
	return stop
}

func (s *service) stopAll() {
	var stopping sync.WaitGroup
	for _, stop := range s.stops {
		stopping.Go(stop)
	}
	stopping.Wait()
}

func (s *service) handle(replica int, msg *message.Message) error {
	s.mu.Lock()
	s.runs[msg.UUID] = append(s.runs[msg.UUID], replica)
	s.mu.Unlock()

	if err := s.before(msg); err != nil {
		return err
	}

	tx, err := uow.Tx[sqlx.ExecerContext](msg.Context()) // a Joiner provides a *sql.Tx
	if err != nil {
		return err
	}

	_, err = tx.ExecContext(msg.Context(), `INSERT INTO effects VALUES ($1, $2)`, billing, msg.UUID)
	return err
}

func (s *service) runsOf(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.runs[id])
}

func (s *service) work() *uow.UnitOfWork { return uow.New(uow.SQLX(s.db), dialect.Postgres) }

// stage adds messages with an ordering key, which may be empty, to the outbox.
func (s *service) stage(key string, ids ...string) {
	var messages []*message.Message
	for _, id := range ids {
		messages = append(messages, message.NewMessage(id, payload(id)))
	}
	s.stageTo(s.topic, key, messages...)
	s.staged += len(ids)
}

// stageTo adds messages to the outbox that the service is not expected to handle.
func (s *service) stageTo(topic, key string, messages ...*message.Message) {
	work := s.work()
	require.NoError(s.t, work.Do(s.t.Context(), func(ctx context.Context) error {
		for _, msg := range messages {
			msg.SetContext(ctx)
			outboxstore.SetOrderingKey(msg, key)
		}
		return outboxstore.New(work).Publisher().Publish(topic, messages...)
	}))
}

// numbered returns the IDs prefix-1 to prefix-n.
func numbered(prefix string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(prefix, "-", i+1))
	}
	return ids
}

// handled returns the IDs of the committed effects that start with prefix, in order.
func (s *service) handled(prefix string) (ids []string) {
	for _, id := range effects(s.t, s.db, billing) {
		if strings.HasPrefix(id, prefix) {
			ids = append(ids, id)
		}
	}
	return ids
}

// stored counts the inbox's stored messages that match an SQL condition.
func (s *service) stored(condition string) (n int) {
	require.NoError(s.t, s.db.Get(&n, `SELECT count(*) FROM inbox_stored WHERE `+condition))
	return n
}

// waitOptions add the lost and duplicated effects to a failed wait. Most checks query a broker or the database.
func (s *service) waitOptions() []testutil.WaitOption {
	return []testutil.WaitOption{testutil.Within(patience), testutil.Every(50 * time.Millisecond), testutil.Showing(s.result)}
}

func (s *service) await(what string, done func() bool) {
	s.t.Helper()
	testutil.Eventually(s.t, what, done, s.waitOptions()...)
}

func (s *service) awaitCount(what string, want int, count func() int) {
	s.t.Helper()
	testutil.EventuallyEqual(s.t, what, want, count, s.waitOptions()...)
}

func (s *service) awaitHandled(n int) {
	s.t.Helper()
	s.await(fmt.Sprint(n, " effects"), func() bool { return len(distinct(s.handled(""))) >= n })
}

func (s *service) result() string {
	all := s.handled("")
	once := len(distinct(all))
	return fmt.Sprintf("double=%d lost=%d", len(all)-once, s.staged-once)
}

// finish waits until the outbox, the broker and the inbox are empty, and stops the replicas. Each
// staged message must then have exactly one effect.
func (s *service) finish() {
	s.t.Helper()
	s.awaitHandled(s.staged)
	s.awaitCount("an empty outbox", 0, func() int { return int(unforwarded(s.t, s.db)) })
	s.awaitCount("an empty broker", 0, func() int { return s.left(s.t, s.subscription) })
	s.awaitCount("an empty inbox", 0, func() int { return s.stored(`state <> 'processed'`) })
	s.stopAll()
	require.Equal(s.t, "double=0 lost=0", s.result())
}

// recentLog returns the last lines that the replicas logged above the debug level.
func (s *service) recentLog() string {
	var lines []string
	for line := range strings.Lines(s.log.String()) {
		if !strings.HasPrefix(line, "debug") && !strings.HasPrefix(line, "trace") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-20):], "")
}
