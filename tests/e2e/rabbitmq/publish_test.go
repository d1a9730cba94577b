package rabbitmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

var quick = outboxstore.ForwarderConfig{
	Poll: 20 * time.Millisecond, MinRetry: time.Millisecond, MaxRetry: 10 * time.Millisecond, MaxPause: 100 * time.Millisecond, MaxRejections: 3,
}

// appendTo enqueues a message and returns a function that reads its row.
func appendTo(t *testing.T, store *outboxstore.Store, topic, id string, size int) (row func() outboxstore.Row) {
	t.Helper()
	results, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: topic, Message: message.NewMessage(id, []byte(strings.Repeat("x", size)))})
	require.NoError(t, err)
	return func() outboxstore.Row {
		row, err := store.Read(t.Context(), results[0].Seq)
		require.NoError(t, err)
		return row
	}
}

// C5, C6: a message that the broker always rejects becomes dead after MaxRejections, with the reason recorded. Other
// messages are unaffected.
func TestC5_C6_RefusedMessagesDieAlone(t *testing.T) {
	url := servicetest.AMQPURL(t)
	db := fixture.NewPostgres(t)
	channel := fixture.AMQPChannel(t, url)
	queue := fixture.QueueName()
	_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	cfg := queueConfigOf(url)
	cfg.TopologyBuilder = rabbitmq.ExistingTopology{}

	cfg.Exchange.GenerateName = func(topic string) string {
		if topic == "missing" {
			return "no_such_" + queue
		}
		return ""
	}

	store := fixture.NewOutbox(db)
	missing := appendTo(t, store, "missing", "m", 1)
	unbound := appendTo(t, store, "unbound_"+queue, "m", 1)

	for i := range 50 {
		appendTo(t, store, queue, fixture.ID(i), 1)
	}

	// Count rows, not the queue depth: messages that were in flight when the channel closed can be in the queue twice.
	forwarded := func() (rows []int) {
		require.NoError(t, db.Select(&rows, `SELECT rejections FROM outbox_messages WHERE state = 'forwarded'`))
		return rows
	}

	stop := fixture.StartForwarder(t, store, amqpPublisher(t, rabbitmq.PublisherConfig{Config: cfg}), quick)
	testutil.EventuallyNoError(t, "50 forwarded rows and two dead ones", func() error {
		count := len(forwarded())
		missingState := missing().State
		unboundState := unbound().State
		if count != 50 || missingState != "dead" || unboundState != "dead" {
			return fmt.Errorf("%d rows are forwarded, and the other two are %s and %s", count, missingState, unboundState)
		}
		return nil
	}, testutil.Within(4*fixture.Timeout))

	stop()
	require.GreaterOrEqual(t, depth(t, channel, queue), 50)
	require.Contains(t, missing().LastError, `exchange "no_such_`+queue+`"`)
	require.Contains(t, missing().LastError, "NOT_FOUND")
	require.Contains(t, unbound().LastError, "no queue is bound for the message")
	require.Equal(t, 3, missing().Rejections)
	require.Equal(t, 3, unbound().Rejections)
	require.Equal(t, make([]int, 50), forwarded(), "nobody else was refused")
}

// C4, C5, C6: a connection that is lost before the message or its confirmation arrives does not count as a rejection.
// The row is published after reconnecting, possibly as a duplicate.
func TestC5_C6_RowsOutliveACutConnection(t *testing.T) {
	for _, stream := range []string{"upstream", "downstream"} {
		t.Run(stream, func(t *testing.T) {
			url := servicetest.AMQPURL(t)
			db := fixture.NewPostgres(t)
			proxy, through := proxytest.NewURL(t, url)
			channel := fixture.AMQPChannel(t, url)
			queue := fixture.QueueName()
			_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

			store := fixture.NewOutbox(db)
			stop := fixture.StartForwarder(t, store, amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(through)}), quick)
			first := appendTo(t, store, queue, "first", 1)
			testutil.EventuallyEqual(t, "the first row to be forwarded", outboxstore.Forwarded, func() outboxstore.State {
				return first().State
			})

			proxy.Hurt(t, "timeout", stream, map[string]any{"timeout": 0})
			second := appendTo(t, store, queue, "second", 1)
			testutil.EventuallyEqual(t, "the claim of the second row", outboxstore.Leased, func() outboxstore.State {
				return second().State
			}, testutil.Every(time.Millisecond))

			if stream == "downstream" {
				testutil.EventuallyEqual(t, "both messages in the queue", 2, func() int {
					return depth(t, channel, queue)
				}, testutil.Every(time.Millisecond))
			}

			proxy.Cut()
			testutil.EventuallyEqual(t, "the release of the second row", outboxstore.Pending, func() outboxstore.State {
				return second().State
			}, testutil.Every(time.Millisecond))

			proxy.Heal()
			proxy.Restore(t)
			testutil.EventuallyEqual(t, "the second row to be forwarded", outboxstore.Forwarded, func() outboxstore.State {
				return second().State
			})

			stop()
			require.Zero(t, second().Rejections)

			sent := 2
			if stream == "downstream" {
				sent = 3
			}

			require.Equal(t, sent, depth(t, channel, queue))
		})
	}
}
