package amqp_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// sealed is a custom marshaler that cannot read message m0 while broken is set.
type sealed struct {
	rabbitmq.Marshaler
	broken *atomic.Bool
}

func (s sealed) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	if d.MessageId == "m0" && s.broken.Load() {
		return nil, errors.New("planned")
	}
	msg, err := s.Marshaler.Unmarshal(d)
	msg.Payload = append([]byte("opened: "), bytes.TrimSpace(msg.Payload)...)
	return msg, err
}

// unreading runs a router whose subscriber uses a sealed marshaler. The handler reports each message on handled.
func unreading(t *testing.T, with func(*router.Config)) (send func(n int), broken *atomic.Bool, handled chan string, log *testlog.Logger, stop func()) {
	cfg := queueConfig(t)
	channel := bare(t, cfg.Connection.AmqpURI)
	queue := topic()
	declare(t, channel, queue)
	log = testlog.New()
	broken = new(atomic.Bool)
	handled = make(chan string, 10)
	cfg.Marshaler = sealed{broken: broken}
	work := testdb.New(t).Work
	settings := router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}
	with(&settings)
	r, err := router.New(settings, log)
	require.NoError(t, err)

	wrapped := struct{ message.Subscriber }{newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 1})} // applications often wrap subscribers
	r.AddConsumerHandler("h", queue, wrapped, func(msg *message.Message) error {
		handled <- fmt.Sprintf("%s %s", msg.UUID, msg.Payload)
		return nil
	})

	stopRouter := testutil.Run(t, r)

	return func(n int) { fill(t, channel, queue, n) }, broken, handled, log, func() {
		stopRouter()
		drained(t, channel, queue)
		require.Empty(t, handled)
	}
}

// A11, B7: a message that a custom marshaler cannot read is stored as dead and does not block the queue. A replay
// unmarshals it again, and skips it if it was already handled.
func TestA11_B7_UnreadableMessageIsKept(t *testing.T) {
	var store *inboxstore.Store
	send, broken, handled, log, stop := unreading(t, func(cfg *router.Config) { store = cfg.Inbox.(*inboxstore.Store) })
	broken.Store(true)
	send(2)
	require.Equal(t, "m1 opened: {}", testutil.Receive(t, "the readable message", handled, promptly))

	dead := func() []inboxstore.DeadRow {
		dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "h"})
		require.NoError(t, err)
		return dead
	}

	testutil.EventuallyEqual(t, "the dead message", 1, func() int {
		return len(dead())
	}, promptly, testutil.Showing(log.String))

	replay := func() {
		_, err := store.ReplayDead(t.Context(), dead()[0].Seq)
		require.NoError(t, err)
	}

	replay() // the marshaler is still broken
	testutil.EventuallyEqual(t, "the dead message", 1, func() int {
		return len(dead())
	}, promptly, testutil.Showing(log.String))

	broken.Store(false)
	replay()
	require.Equal(t, "m0 opened: {}", testutil.Receive(t, "the replayed message", handled, promptly))

	broken.Store(true)
	send(1) // again
	testutil.EventuallyEqual(t, "the dead message", 1, func() int {
		return len(dead())
	}, promptly, testutil.Showing(log.String))

	broken.Store(false)
	replay()

	testutil.EventuallyEqual(t, "an inbox without stored messages", inboxstore.Stored{}, func() inboxstore.Stored {
		stored, err := store.Stored(t.Context(), "h")
		require.NoError(t, err)
		return stored
	}, promptly, testutil.Showing(log.String))

	stop()
}

// A11: without an inbox to store it, an unreadable message is rejected and logged.
func TestA11_UnreadableMessageWithoutInbox(t *testing.T) {
	send, broken, handled, log, stop := unreading(t, func(cfg *router.Config) { cfg.EnableInbox = router.Off })
	broken.Store(true)
	send(2)
	require.Equal(t, "m1 opened: {}", testutil.Receive(t, "the readable message", handled, promptly))
	require.True(t, log.Has("error", "so the message is rejected", "m0"), "%s", log)
	stop()
}
