//go:build extended

package amqp_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A20: watermill-amqp with NoRequeueOnNack loses no message of a backlog at shutdown.
func TestA20_ShutdownKeepsTheBacklogOfWatermillAMQP(t *testing.T) {
	t.Parallel()

	const count = 200
	cfg := queueConfig(t)
	name := topic()
	store := inboxstore.New(testdb.New(t).Work)
	channel := bare(t, cfg.Connection.AmqpURI)
	declare(t, channel, name)
	require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(name, messages(count)...))
	cfg.Consume.NoRequeueOnNack = true
	subscriber, err := wmamqp.NewSubscriber(cfg, watermill.NopLogger{})
	require.NoError(t, err)

	r, err := router.New(router.Config{Inbox: store}, nil)
	require.NoError(t, err)

	var handled atomic.Int64
	r.AddConsumerHandler("billing", name, router.Parallel(subscriber, 4), func(*message.Message) error {
		if handled.Add(1) == 10 {
			go func() { _ = r.Close() }()
		}
		time.Sleep(5 * time.Millisecond)
		return nil
	})

	require.NoError(t, r.Run(t.Context()))
	stored, err := store.Stored(t.Context(), "billing")
	require.NoError(t, err)
	testutil.EventuallyNoError(t, "every message to be handled, stored or requeued", func() error {
		if got := int(handled.Load()+stored.Waiting) + ready(t, channel, name); got < count {
			return fmt.Errorf("got %d, want at least %d", got, count)
		}
		return nil
	}, promptly)
}

// B6: retries count toward InFlight only if the application has set it.
func TestB6_RetriesShareAnExplicitInFlight(t *testing.T) {
	for name, c := range map[string]struct{ inFlight, want int }{"explicit": {2, 2}, "default": {0, 16 + 8}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			cfg := queueConfig(t)
			queue := topic()
			declare(t, bare(t, cfg.Connection.AmqpURI), queue)
			require.NoError(t, newPublisher(t, rabbitmq.PublisherConfig{Config: cfg}).Publish(queue, messages(40)...))

			var (
				failed                  sync.Map
				failures, running, done atomic.Int64
				exceeded                atomic.Bool
			)

			full := make(chan struct{})
			fill := sync.OnceFunc(func() { time.AfterFunc(100*time.Millisecond, func() { close(full) }) })
			runRouter(t, func(r *router.Router) {
				subscriber := newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg, InFlight: c.inFlight})
				leased := router.SubscriberConfig{Mode: router.Leased} // on SQLite, transactional handlers take turns
				r.AddConsumerHandler("billing", queue, router.Configure(subscriber, leased), func(msg *message.Message) error {
					if _, again := failed.LoadOrStore(msg.UUID, true); !again && failures.Add(1) <= 10 {
						return errors.New("unavailable")
					}

					switch n := int(running.Add(1)); {
					case n > c.want:
						exceeded.Store(true)
					case n == c.want:
						fill()
					}

					defer done.Add(1)
					defer running.Add(-1)

					select {
					case <-full:
					case <-t.Context().Done():
					}

					return nil
				})
			})

			testutil.EventuallyEqual(t, "the handled messages", 40, done.Load, promptly)
			require.False(t, exceeded.Load())
		})
	}
}
