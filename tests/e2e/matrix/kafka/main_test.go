//go:build matrix

package kafka_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const patience = 2 * time.Minute

// startNode starts a broker of the test's own. With KIP-848, the broker sets the heartbeat interval, which paces rebalances.
func startNode(t *testing.T, listeners []string, properties ...string) *services.Server {
	return servicetest.KafkaCluster(t, services.KafkaOptions{Nodes: 1, Listeners: listeners, Properties: append(properties,
		"group.consumer.heartbeat.interval.ms=200", "group.consumer.min.heartbeat.interval.ms=200",
	)}).Nodes[0]
}

// endpoint is a listener and the client options that it needs.
type endpoint struct {
	address string
	options []kgo.Opt
}

func (e endpoint) with(options ...kgo.Opt) endpoint {
	return endpoint{e.address, append(options, e.options...)}
}

// service consumes a topic in the group with the topic's name. Its replicas share a database.
type service struct {
	*kafkatest.Topic
	t     *testing.T
	db    *sqlx.DB
	inbox *inboxstore.Store
	log   *testlog.Logger
	after func(*message.Message) error // optional; runs after the handler's write
}

func newService(t *testing.T, node *services.Server, partitions int32) *service {
	s := &service{Topic: kafkatest.NewOn(t, []string{node.URL}, partitions), t: t, db: fixture.NewPostgres(t), log: testlog.New()}
	s.inbox = inboxstore.New(uow.New(uow.SQL(s.db.DB), dialect.Postgres))
	s.db.MustExec(`CREATE TABLE handled (position serial, id text)`)

	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.log)
		}
	})

	return s
}

func (s *service) handle(msg *message.Message) error {
	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err == nil {
		_, err = tx.ExecContext(msg.Context(), `INSERT INTO handled (id) VALUES ($1)`, msg.UUID)
	}
	if err == nil && s.after != nil {
		err = s.after(msg)
	}
	return err
}

func (s *service) subscriber(e endpoint) *kafka.Subscriber {
	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: []string{e.address}, ConsumerGroup: s.Name, Options: e.options}, s.log)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { assert.NoError(s.t, subscriber.Close()) })
	return subscriber
}

func (s *service) publisher(e endpoint) *kafka.Publisher {
	publisher, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: []string{e.address}, Options: e.options}, s.log)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { assert.NoError(s.t, publisher.Close()) })
	return publisher
}

type replica struct {
	*router.Router
	stop func()
}

// start starts a replica. A failed message waits for an hour.
func (s *service) start(e endpoint) replica {
	r, err := router.New(router.Config{Inbox: s.inbox, EnableOutbox: router.Off, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}, s.log)
	require.NoError(s.t, err)
	r.AddConsumerHandler("billing", s.Name, s.subscriber(e), s.handle)
	return replica{r, testutil.Run(s.t, r)}
}

// keyed returns a message whose ordering key is the first letter of its ID.
func keyed(id string) *message.Message {
	msg := message.NewMessage(id, []byte(id))
	outboxstore.SetOrderingKey(msg, id[:1])
	return msg
}

// publish retries like the forwarder, so a record can be stored twice.
func (s *service) publish(publisher *kafka.Publisher, ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		s.await("the publishing of "+id, func() error { return publisher.Publish(s.Name, keyed(id)) })
	}
}

// await polls until check returns nil. Most checks send a request to the broker.
func (s *service) await(what string, check func() error) {
	s.t.Helper()
	testutil.EventuallyNoError(s.t, what, check, testutil.Within(patience), testutil.Every(50*time.Millisecond))
}

func (s *service) awaitReady(r replica) {
	s.t.Helper()
	s.await("the router's readiness", func() error { return r.Ready(s.t.Context()) })
}

// awaitHandled waits for n committed handler runs, and returns the IDs of all runs in their order.
func (s *service) awaitHandled(n int) (ids []string) {
	s.t.Helper()

	s.await("the handled messages", func() error {
		ids = nil
		require.NoError(s.t, s.db.Select(&ids, `SELECT id FROM handled ORDER BY position`))
		if len(ids) < n {
			return fmt.Errorf("%d of %d messages were handled", len(ids), n)
		}
		return nil
	})

	return ids
}

func (s *service) awaitCommitted(n int) {
	s.t.Helper()
	s.await("the commits", func() error {
		if committed := s.Committed(s.t, s.Name); committed < int64(n) {
			return fmt.Errorf("%d of %d records were committed", committed, n)
		}
		return nil
	})
}

// requireDelivery checks that messages pass from a publisher to a ready replica, which commits their offsets.
func (s *service) requireDelivery(publisher *kafka.Publisher, r replica) {
	s.t.Helper()
	ids := []string{"a1", "a2", "a3"}
	s.publish(publisher, ids...)
	require.Equal(s.t, ids, s.awaitHandled(len(ids)))
	s.awaitCommitted(len(ids))
	s.awaitReady(r)
	require.NoError(s.t, publisher.Ping(s.t.Context()))
}
