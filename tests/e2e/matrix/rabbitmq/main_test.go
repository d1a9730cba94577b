//go:build matrix

package rabbitmq_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/lib/pq"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const recoveryDeadline = 3 * time.Minute

// loadedService passes 20 messages per second through its outbox, a quorum queue and its inbox. It
// uses the default settings.
type loadedService struct {
	db       *sql.DB
	log      *testlog.Logger
	queue    string
	stopLoad func()
}

type credentialsFunc = func(context.Context) (username, password string, err error)

// startLoadedService declares the queue through leaderURL, which makes that node its leader.
func startLoadedService(t *testing.T, leaderURL string, connection wmamqp.ConnectionConfig, credentials credentialsFunc) *loadedService {
	db, err := sql.Open("postgres", servicetest.PostgresDSN(t))
	require.NoError(t, err)
	db.SetMaxOpenConns(20)
	db.SetMaxIdleConns(20)

	s := &loadedService{db: db, log: testlog.New(), queue: "orders_" + strings.ToLower(watermill.NewULID())}
	t.Cleanup(func() {
		assert.NoError(t, db.Close())
		if t.Failed() {
			t.Log(s.log)
		}
	})

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	_, err = db.Exec(`CREATE TABLE sent (id text, at timestamptz DEFAULT clock_timestamp());
		CREATE TABLE effects (id text, at timestamptz DEFAULT clock_timestamp())`)
	require.NoError(t, err)

	cfg := wmamqp.NewDurableQueueConfig(leaderURL)
	cfg.Queue.Arguments = amqp.Table{"x-queue-type": "quorum"}
	declarer, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg}, nil)
	require.NoError(t, err)
	require.NoError(t, declarer.SubscribeInitialize(s.queue))
	require.NoError(t, declarer.Close())

	cfg.Connection = connection
	subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, Credentials: credentials}, s.log)
	require.NoError(t, err)

	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg, Credentials: credentials}, s.log)
	require.NoError(t, err)
	work := uow.New(uow.SQL(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outbox, Publisher: publisher}, s.log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", s.queue, subscriber, func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err == nil {
			_, err = tx.ExecContext(msg.Context(), "INSERT INTO effects (id) VALUES ($1)", msg.UUID)
		}
		return err
	})

	running, err := testutil.Start(t.Context(), r)
	require.NoError(t, err)

	var loading sync.WaitGroup
	load, stop := context.WithCancel(t.Context())
	loading.Go(func() {
		for i := 0; load.Err() == nil; i++ {
			ctx := context.Background()
			id := fmt.Sprint(i)
			_, err := db.ExecContext(ctx, "INSERT INTO sent (id) VALUES ($1)", id)
			assert.NoError(t, err)

			_, err = outbox.AppendOwn(ctx, outboxstore.Envelope{Topic: s.queue, Message: message.NewMessage(id, nil)})
			assert.NoError(t, err)
			time.Sleep(50 * time.Millisecond)
		}
	})

	s.stopLoad = func() { stop(); loading.Wait() }
	t.Cleanup(func() {
		s.stopLoad()
		assert.NoError(t, running.Wait())
		assert.NoError(t, publisher.Close())
	})

	s.awaitProgress(t)
	return s
}

func (s *loadedService) count(t *testing.T, from string) (n int) {
	assert.NoError(t, s.db.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// awaitProgress waits until the service has handled 20 messages that were sent after the call.
func (s *loadedService) awaitProgress(t *testing.T) {
	t.Helper()
	recent := fmt.Sprint("effects WHERE id::int > ", s.count(t, "sent"))
	testutil.EventuallyNoError(t, "the effects of 20 new messages", func() error {
		if n := s.count(t, recent); n < 20 {
			return fmt.Errorf("got %d", n)
		}
		return nil
	}, testutil.Within(recoveryDeadline), testutil.Every(100*time.Millisecond))
}

// finish checks that the service works and has handled every message once. It returns the longest
// time between the sending and the handling of a message.
func (s *loadedService) finish(t *testing.T, name string) time.Duration {
	t.Helper()

	s.awaitProgress(t)
	s.stopLoad()
	testutil.EventuallyNoError(t, "the effects of all messages", func() error {
		unhandled := s.count(t, "sent WHERE id NOT IN (SELECT id FROM effects)")
		unforwarded := s.count(t, "outbox_messages WHERE state <> 'forwarded'")
		if unhandled+unforwarded != 0 {
			return fmt.Errorf("messages are lost: %d have no effect, and %d are not forwarded", unhandled, unforwarded)
		}
		return nil
	}, testutil.Within(recoveryDeadline), testutil.Every(100*time.Millisecond))

	sent := s.count(t, "sent")
	require.Equal(t, sent, s.count(t, "effects"), "messages are duplicated")
	require.Zero(t, s.count(t, "outbox_messages WHERE rejections > 0"), "an outage was counted as a rejection")

	var pause, seconds float64
	require.NoError(t, s.db.QueryRow(`SELECT extract(epoch FROM max(gap)) FROM (SELECT at - lag(at) OVER (ORDER BY at) AS gap FROM effects
		WHERE at < (SELECT max(at) FROM sent)) g`).Scan(&pause))
	require.NoError(t, s.db.QueryRow(`SELECT extract(epoch FROM max(effects.at - sent.at)) FROM sent JOIN effects USING (id)`).Scan(&seconds))
	t.Logf("%s: %d messages, double=0 lost=0, longest pause %.1f s, longest delay %.1f s", name, sent, pause, seconds)

	return time.Duration(seconds * float64(time.Second))
}

// rabbitmqctl runs a command on a node. It also works during the test's cleanup.
func rabbitmqctl(t *testing.T, node *services.Server, arguments ...string) string {
	t.Helper()
	out, err := node.Ctl(context.WithoutCancel(t.Context()), arguments...)
	require.NoError(t, err)
	return out
}
