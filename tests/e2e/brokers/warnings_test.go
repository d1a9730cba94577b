//go:build release

package brokers

import (
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill-redisstream/pkg/redisstream"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

// These tests confirm the warnings of docs/transports.md for the dependency versions in go.mod. If a test fails after an
// upgrade, its warning can be removed.

func TestWarning_NATSDeletesTheConsumerThatASubscriptionHasMade(t *testing.T) {
	t.Parallel()

	address := startNATS(t).address
	subscribe := func() (*wmnats.Subscriber, <-chan *message.Message) {
		subscriber, err := wmnats.NewSubscriber(wmnats.SubscriberConfig{
			URL: address, QueueGroupPrefix: billing, JetStream: wmnats.JetStreamConfig{AutoProvision: true, DurablePrefix: billing},
		}, watermill.NopLogger{})
		require.NoError(t, err)
		messages, err := subscriber.Subscribe(t.Context(), "orders_placed")
		require.NoError(t, err)
		return subscriber, messages
	}

	first, messages := subscribe()
	publisher, err := newNATSPublisher(address, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, publisher.Publish("orders_placed", message.NewMessage("handled", nil)))
	require.NoError(t, publisher.Close())

	(<-messages).Ack()
	testutil.EventuallyEqual(t, "an empty consumer", 0, func() int {
		return leftInNATS(t, subscription{address: address, topic: "orders_placed", group: billing})
	}, testutil.Within(patience))

	second, _ := subscribe() // simulates another process that keeps running
	require.NoError(t, first.Close())

	js := jetStream(t, address)
	testutil.Eventually(t, "the deletion of the consumer", func() bool {
		_, err := js.ConsumerInfo("orders_placed", billing)
		return err != nil
	}, testutil.Within(patience))

	_, err = js.ConsumerInfo("orders_placed", billing)
	require.ErrorIs(t, err, nats.ErrConsumerNotFound, "the second process gets nothing any more")
	require.NoError(t, second.Close())

	third, messages := subscribe()

	again := <-messages
	assert.Equal(t, "handled", again.UUID, "the stream begins anew")

	again.Ack()
	require.NoError(t, third.Close())
}

func TestWarning_NATSStreamsHaveNoDotInTheirName(t *testing.T) {
	t.Parallel()
	subscriber, err := wmnats.NewSubscriberWithNatsConn(natsConnection(t, startNATS(t).address), wmnats.SubscriberSubscriptionConfig{
		QueueGroupPrefix: billing, JetStream: wmnats.JetStreamConfig{AutoProvision: true, DurablePrefix: billing},
	}, watermill.NopLogger{})
	require.NoError(t, err)
	_, err = subscriber.Subscribe(t.Context(), "orders.placed")
	require.ErrorContains(t, err, "invalid stream name")
}

func TestWarning_RedisClientIsClosedWithItsFirstOwner(t *testing.T) {
	t.Parallel()

	client, err := redisClient(servicetest.RedisURL(t))
	require.NoError(t, err)
	publisher, err := redisstream.NewPublisher(redisstream.PublisherConfig{Client: client}, watermill.NopLogger{})
	require.NoError(t, err)

	subscriber, err := redisstream.NewSubscriber(redisstream.SubscriberConfig{Client: client}, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, publisher.Close())
	require.ErrorIs(t, subscriber.Close(), redis.ErrClosed)
}

func TestWarning_RedisSubscriptionEndsWithAForeignMessage(t *testing.T) {
	t.Parallel()

	client, err := redisClient(servicetest.RedisURL(t)) // the subscriber closes it
	require.NoError(t, err)
	topic := "foreign_" + watermill.NewULID()
	require.NoError(t, client.XAdd(t.Context(), &redis.XAddArgs{Stream: topic, Values: map[string]any{"id": "1"}}).Err())
	subscriber, err := redisstream.NewSubscriber(redisstream.SubscriberConfig{Client: client, ConsumerGroup: billing}, watermill.NopLogger{})
	require.NoError(t, err)

	messages, err := subscriber.Subscribe(t.Context(), topic)
	require.NoError(t, err)
	_, open := <-messages
	assert.False(t, open)

	require.NoError(t, client.Del(t.Context(), topic).Err())
	require.NoError(t, subscriber.Close())
}

func TestWarning_SQLQueueLosesWhatItHasReadBehindAMessageThatIsNotAcked(t *testing.T) {
	t.Parallel()

	db, err := sql.Open("postgres", servicetest.PostgresDSN(t))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	schema := wmsql.PostgreSQLQueueSchema{}
	deadline := 100 * time.Millisecond
	publisher, err := wmsql.NewPublisher(wmsql.BeginnerFromStdSQL(db), wmsql.PublisherConfig{SchemaAdapter: schema, AutoInitializeSchema: true}, nil)
	require.NoError(t, err)

	for _, id := range []string{"handled", "in work", "unseen"} {
		require.NoError(t, publisher.Publish("orders_placed", message.NewMessage(id, []byte("{}"))))
	}

	subscriber, err := wmsql.NewSubscriber(wmsql.BeginnerFromStdSQL(db), wmsql.SubscriberConfig{
		SchemaAdapter: schema, OffsetsAdapter: wmsql.PostgreSQLQueueOffsetsAdapter{}, AckDeadline: &deadline,
	}, nil)
	require.NoError(t, err)

	messages, err := subscriber.Subscribe(t.Context(), "orders_placed")
	require.NoError(t, err)
	(<-messages).Ack()
	assert.Equal(t, "in work", (<-messages).UUID)

	testutil.EventuallyEqual(t, "a queue without unacked messages", 0, func() int {
		var unacked int
		require.NoError(t, db.QueryRow(`SELECT count(*) FROM watermill_orders_placed WHERE NOT acked`).Scan(&unacked))
		return unacked
	}, testutil.Within(patience))

	require.NoError(t, subscriber.Close())
}
