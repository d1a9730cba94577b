package amqp_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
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
	work := uow.NewMemory()
	settings := router.Config{UnitOfWork: work, Inbox: inboxstore.NewMemory(work)}
	with(&settings)
	r, err := router.New(settings, log)
	require.NoError(t, err)

	wrapped := struct{ message.Subscriber }{newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: 1})} // applications often wrap subscribers
	r.AddConsumerHandler("h", queue, wrapped, func(msg *message.Message) error {
		handled <- fmt.Sprintf("%s %s", msg.UUID, msg.Payload)
		return nil
	})

	ended := make(chan error, 1)
	go func() { ended <- r.Run(t.Context()) }()

	return func(n int) { fill(t, channel, queue, n) }, broken, handled, log, func() {
		require.NoError(t, r.Close())
		require.NoError(t, <-ended)
		drained(t, channel, queue)
		require.Empty(t, handled)
	}
}

// A11, B7: a message that a custom marshaler cannot read is stored as dead and does not block the queue. A replay
// unmarshals it again, and skips it if it was already handled.
func TestA11_B7_UnreadableMessageIsKept(t *testing.T) {
	var store *inboxstore.Memory
	send, broken, handled, log, stop := unreading(t, func(cfg *router.Config) { store = cfg.Inbox.(*inboxstore.Memory) })
	broken.Store(true)
	send(2)
	require.Equal(t, "m1 opened: {}", receive(t, handled))

	dead := func() []inboxstore.DeadRow {
		dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "h"})
		require.NoError(t, err)
		return dead
	}

	require.Eventually(t, func() bool { return len(dead()) == 1 }, wait, time.Millisecond, "%s", log)

	replay := func() {
		_, err := store.ReplayDead(t.Context(), dead()[0].Seq)
		require.NoError(t, err)
	}

	replay() // the marshaler is still broken
	require.Eventually(t, func() bool { return len(dead()) == 1 }, wait, time.Millisecond, "%s", log)

	broken.Store(false)
	replay()
	require.Equal(t, "m0 opened: {}", receive(t, handled))

	broken.Store(true)
	send(1) // again
	require.Eventually(t, func() bool { return len(dead()) == 1 }, wait, time.Millisecond, "%s", log)

	broken.Store(false)
	replay()

	require.Eventually(t, func() bool {
		stored, err := store.Stored(t.Context(), "h")
		require.NoError(t, err)
		return stored == inboxstore.Stored{}
	}, wait, time.Millisecond, "%s", log)

	stop()
}

// A11: without an inbox to store it, an unreadable message is rejected and logged.
func TestA11_UnreadableMessageWithoutInbox(t *testing.T) {
	send, broken, handled, log, stop := unreading(t, func(cfg *router.Config) { cfg.EnableInbox = router.Off })
	broken.Store(true)
	send(2)
	require.Equal(t, "m1 opened: {}", receive(t, handled))
	require.True(t, log.Has("error", "so the message is rejected", "m0"), "%s", log)
	stop()
}
