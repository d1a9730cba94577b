package conformance

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	patience = 2 * time.Minute
	consumer = "jobs" // also the topic
)

// oneAttempt makes a message dead at its first counted failure.
var oneAttempt = router.Retry{Tries: 1, MaxAttempts: 1}

// service is a replica of a service. Replicas share their database and their log.
type service struct {
	Driver
	t     *testing.T
	dsn   string
	admin *sql.DB // a separate pool for the test's own statements
	log   *testlog.Logger

	db          *sql.DB
	work        *uow.UnitOfWork
	inbox       *inboxstore.Store
	outbox      *outboxstore.Store
	middlewares []message.HandlerMiddleware
}

func (d Driver) newDSN(t testing.TB) string {
	switch {
	case d.onPostgres():
		return servicetest.PostgresDSN(t)
	case d.onMySQL():
		return servicetest.MySQLDSN(t)
	}
	return "file:" + filepath.Join(t.TempDir(), "app.db") + "?_txlock=immediate"
}

// connect returns a pool and its unit of work, which are closed when t ends.
func (d Driver) connect(t testing.TB, dsn string, connections int) (*sql.DB, *uow.UnitOfWork) {
	db, err := d.Open(dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })

	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)

	if d.Native != nil {
		return db, uow.New(d.Native(t, dsn, connections), d.Dialect)
	}

	return db, uow.New(uow.SQL(db), d.Dialect)
}

func newService(t *testing.T, d Driver) *service {
	s := &service{Driver: d, t: t, dsn: d.newDSN(t), log: testlog.New()}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%.20000s", s.log)
		}
	})

	s.admin, _ = d.connect(t, s.dsn, 2)
	s = s.replica(6)
	require.NoError(t, migrate.Up(t.Context(), s.db, d.Dialect))
	s.exec("CREATE TABLE effects (id varchar(40))")
	s.exec("CREATE TABLE accounts (id int PRIMARY KEY, balance int)")
	s.exec("INSERT INTO accounts VALUES (1, 0), (2, 0)")

	return s
}

func (s *service) replica(connections int) *service {
	r := *s
	r.db, r.work = s.connect(s.t, s.dsn, connections)
	r.inbox = inboxstore.New(r.work)
	r.outbox = outboxstore.New(r.work)
	return &r
}

func (s *service) exec(statement string) {
	s.t.Helper()
	_, err := s.admin.ExecContext(s.t.Context(), statement)
	require.NoError(s.t, err)
}

func (s *service) count(from string) (n int) {
	s.t.Helper()
	require.NoError(s.t, s.admin.QueryRowContext(s.t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// outcome counts the committed effects and the dead messages.
type outcome struct{ effects, dead int }

func (s *service) outcome() outcome {
	return outcome{s.count("effects"), s.count("inbox_stored WHERE state = 'dead'")}
}

func (s *service) unfinished() int {
	return s.count("outbox_messages WHERE finished_at IS NULL") + s.count("inbox_stored WHERE finished_at IS NULL")
}

// inTx runs a statement in the transaction of ctx, as an application does.
func (s *service) inTx(ctx context.Context, statement string) error {
	if tx, err := uow.Tx[*sql.Tx](ctx); err == nil {
		_, err = tx.ExecContext(ctx, statement)
		return err
	}

	conn, err := s.work.Conn(ctx)
	if err == nil {
		_, err = conn.Exec(ctx, statement)
	}

	return err
}

// effect is a handler.
func (s *service) effect(msg *message.Message) error {
	return s.inTx(msg.Context(), "INSERT INTO effects VALUES ('"+msg.UUID+"')")
}

func (s *service) await(what string, done func() bool) {
	s.t.Helper()
	testutil.Eventually(s.t, what, done, testutil.Within(patience))
}

// start runs a router until the test ends.
func (s *service) start(cfg router.Config, from message.Subscriber, handle message.NoPublishHandlerFunc) {
	cfg.Inbox = s.inbox
	cfg.EnableInbox = router.On

	if cfg.Publisher != nil {
		cfg.Outbox = s.outbox
	}

	r, err := router.New(cfg, s.log)
	require.NoError(s.t, err)
	r.AddMiddleware(s.middlewares...)
	r.AddConsumerHandler(consumer, consumer, from, handle)
	testutil.Run(s.t, r)
}

// broker delivers messages to a single replica.
type broker struct {
	service *service
	channel *gochannel.GoChannel
}

// serve is like start, with a new broker.
func (s *service) serve(cfg router.Config, subscriber router.SubscriberConfig, handle message.NoPublishHandlerFunc) broker {
	channel := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, watermill.NopLogger{})
	s.start(cfg, router.Configure(channel, subscriber), handle)
	return broker{s, channel}
}

// begin publishes a message with a binary payload.
func (b broker) begin(id string) (awaitAck func()) {
	acked := make(chan error, 1)
	go func() { acked <- b.channel.Publish(consumer, message.NewMessage(id, everyByte())) }()
	return func() {
		b.service.await("the ack of "+id, func() bool { return len(acked) > 0 })
		require.NoError(b.service.t, <-acked)
	}
}

func (b broker) send(id string) { b.begin(id)() }

func (s *service) accept(envelopes ...outboxstore.Envelope) {
	var all []inboxstore.Envelope
	for _, e := range envelopes {
		all = append(all, inboxstore.Envelope{Consumer: consumer, Envelope: e})
	}
	_, err := s.inbox.AcceptOwn(s.t.Context(), all...)
	require.NoError(s.t, err)
}

func (s *service) enqueue(envelopes ...outboxstore.Envelope) {
	_, err := s.outbox.AppendOwn(s.t.Context(), envelopes...)
	require.NoError(s.t, err)
}

func envelope(id string, payload []byte) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: consumer, Message: message.NewMessage(id, payload)}
}

func everyByte() []byte {
	payload := make([]byte, 256)
	for i := range payload {
		payload[i] = byte(i)
	}
	return payload
}

// recorder is a publisher and a handler that records the content of messages.
type recorder struct {
	mu       sync.Mutex
	messages []string
}

func (r *recorder) handle(msg *message.Message) error { return r.Publish("", msg) }
func (r *recorder) Close() error                      { return nil }

func (r *recorder) Publish(_ string, messages ...*message.Message) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, msg := range messages {
		r.messages = append(r.messages, fmt.Sprintf("%s %x %s", msg.UUID, msg.Payload, msg.Metadata.Get("text")))
	}
	return nil
}

func (r *recorder) sorted() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(slices.Values(r.messages))
}
