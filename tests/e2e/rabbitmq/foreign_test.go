package rabbitmq_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A1, D6: two unusual messages are each handled once under their original ID. The first has headers of every AMQP type
// but no Watermill header. The second has been dead-lettered twice.
func TestA1_D6_ForeignAndDeadLetteredMessages(t *testing.T) {
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	waiting := queue + "_waiting"

	// A rejected message stays in the waiting queue until it expires, and then returns.
	deadLetter := func(to string, ttl any) amqp.Table {
		table := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to}
		if ttl != nil {
			table["x-message-ttl"] = ttl
		}
		return table
	}

	for name, arguments := range map[string]amqp.Table{queue: deadLetter(waiting, nil), waiting: deadLetter(queue, int64(1))} {
		_, err := channel.QueueDeclare(name, true, false, false, false, arguments)
		require.NoError(t, err)
		t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })
	}

	foreign := amqp.Publishing{
		MessageId: "foreign", ContentType: "application/json", Type: "order", Timestamp: time.Now(), Body: []byte("{}"),
		Headers: amqp.Table{
			"void": nil, "bool": true, "int8": int8(1), "uint8": byte(1), "int16": int16(1), "int32": int32(1), "int64": int64(1),
			"float32": float32(1.5), "float64": 1.5, "decimal": amqp.Decimal{Scale: 2, Value: 150}, "text": "x", "bytes": []byte{0xff}, "time": time.Now(),
			"array": []any{int32(1), "x", amqp.Table{"y": nil}}, "table": amqp.Table{"a": amqp.Table{"b": []any{true}}},
		},
	}

	for _, p := range []amqp.Publishing{foreign, {MessageId: "thrice", Body: []byte("{}")}} {
		require.NoError(t, channel.Publish("", queue, true, false, p))
	}

	cfg := queueConfigOf(url)
	cfg.Queue.Arguments = deadLetter(waiting, nil)
	cfg.Consume.NoRequeueOnNack = true

	deaths := make(chan string, 10)
	metadata := make(chan message.Metadata, 10)
	stop := startRouter(t, db, func(c *router.Config) { c.Retry.Tries = 1 }, func(r *router.Router) {
		r.AddConsumerHandler("billing", queue, fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg}), func(msg *message.Message) error {
			if msg.UUID == "thrice" {
				death := msg.Metadata["x-death"]
				deaths <- death
				if len(deaths) < 3 {
					return fixture.ErrPlanned
				}
			} else {
				metadata <- msg.Metadata
			}

			return fixture.Effect(msg, "billing")
		})
	})

	testutil.EventuallyEqual(t, "the effects of billing", 2, func() int {
		return fixture.Effects(t, db, "billing")
	}, testutil.Within(4*fixture.Timeout))
	for range 2 { // duplicates
		for _, p := range []amqp.Publishing{foreign, {MessageId: "thrice", Body: []byte("{}"), Headers: amqp.Table{wmamqp.DefaultMessageUUIDHeaderKey: "thrice"}}} {
			require.NoError(t, channel.Publish("", queue, true, false, p))
		}
	}

	settled(t, db, url, queue, "billing", 2)
	stop()
	var ids []string
	require.NoError(t, db.Select(&ids, `SELECT message_id FROM inbox_messages WHERE state = 'p' ORDER BY 1`))
	require.Equal(t, []string{"foreign", "thrice"}, ids)
	require.Len(t, deaths, 3)
	require.Empty(t, <-deaths)
	require.Contains(t, <-deaths, `"reason":"rejected"`)
	require.Contains(t, <-deaths, `"count":2`)

	seen := <-metadata
	require.Equal(t, "1.50", seen["decimal"])
	require.JSONEq(t, `{"a":{"b":[true]}}`, seen["table"])
	require.Equal(t, "order", seen[rabbitmq.MetadataType])
}

// A11, D6: a failed message from a non-Watermill producer reaches the dead-letter topic despite unusual headers and
// properties, and does not expire there.
func TestD6_ForeignMessageBecomesADeadLetter(t *testing.T) {
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)

	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	dead := queue + "_dead"
	for _, name := range []string{queue, dead} {
		_, err := channel.QueueDeclare(name, true, false, false, false, nil)
		require.NoError(t, err)
		t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })
	}

	publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(url)})
	var tries atomic.Int64
	startRouter(t, db, func(c *router.Config) {
		c.Retry.Tries = 1
		c.DeadLetter = router.DeadLetter{Topic: dead, Publisher: publisher}
	}, func(r *router.Router) {
		r.AddConsumerHandler("billing", queue, fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: queueConfigOf(url)}), func(*message.Message) error {
			tries.Add(1)
			return fixture.ErrPlanned
		})
	})

	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{
		MessageId: "m", CorrelationId: "\xff\x00", Expiration: "600000", Timestamp: time.Unix(time.Now().UnixMilli(), 0), Body: []byte("kept"),
		Headers: amqp.Table{"CC": []any{"nobody"}, "amqp.priority": "high"},
	}))

	testutil.EventuallyEqual(t, "the dead letter", 1, func() int {
		return depth(t, channel, dead)
	}, testutil.Within(4*fixture.Timeout))
	letter, found, err := channel.Get(dead, true)
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, "m kept \xff\x00", letter.MessageId+" "+string(letter.Body)+" "+letter.CorrelationId)
	require.Empty(t, letter.Expiration)
	require.EqualValues(t, 1, tries.Load())
}

// B6: if Watermill's subscriber is configured to dead-letter, a failed message goes to the dead-letter exchange instead
// of waiting in the inbox.
func TestB6_DeadLetterExchangeOfWatermillsSubscriber(t *testing.T) {
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	dead := queue + "_dead"
	_, err := channel.QueueDeclare(dead, true, false, false, false, nil)
	require.NoError(t, err)

	cfg := queueConfigOf(url)
	cfg.Queue.Arguments = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
	cfg.Consume.NoRequeueOnNack = true

	for _, name := range []string{queue, dead} {
		t.Cleanup(func() { _, _ = channel.QueueDelete(name, false, false, false) })
	}

	subscriber, err := wmamqp.NewSubscriber(cfg, watermill.NopLogger{})
	require.NoError(t, err)
	startRouter(t, db, func(c *router.Config) { c.Retry.Tries = 1 }, func(r *router.Router) {
		r.AddConsumerHandler("billing", queue, subscriber, func(*message.Message) error { return fixture.ErrPlanned })
	})

	require.NoError(t, channel.Publish("", queue, true, false, amqp.Publishing{MessageId: "m", Headers: amqp.Table{wmamqp.DefaultMessageUUIDHeaderKey: "m"}}))
	testutil.EventuallyEqual(t, "the dead letter", 1, func() int { return depth(t, channel, dead) })
}
