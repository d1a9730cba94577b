//go:build extended

package health

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This test is in a package without the race detector, because watermill-amqp has a data race when it reconnects.

// Each message must end in the queue, in the inbox's retry queue, or processed.
func TestA20_NoRequeueOnNackDiscardsNothingAtShutdown(t *testing.T) {
	const sent = 3
	for _, cause := range []string{"unavailable database", "stuck handler", "paused without an inbox", "canceled startup"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()

			dsn := servicetest.PostgresDSN(t)
			queue := "discard_" + watermill.NewULID()
			db := open(t, "postgres", dsn)
			admin := open(t, "postgres", dsn)
			require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
			store := inboxstore.New(uow.New(uow.SQL(db), dialect.Postgres))

			cfg := wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t))
			cfg.Consume.NoRequeueOnNack = true
			cfg.Publish.ConfirmDelivery = true
			subscriber := newReconnectingSubscriber(t, cfg)
			require.NoError(t, subscriber.SubscribeInitialize(queue))
			publisher, err := wmamqp.NewPublisher(cfg, watermill.NopLogger{})
			require.NoError(t, err)

			channel, err := publisher.Connection().Channel()
			require.NoError(t, err)

			defer func() {
				_, err := channel.QueueDelete(queue, false, false, false)
				require.NoError(t, errors.Join(err, publisher.Close()))
			}()

			ready := func() int {
				state, _ := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
				return state.Messages
			}

			routerCfg := router.Config{Inbox: store, CloseTimeout: 2 * time.Second}
			if cause == "paused without an inbox" {
				routerCfg.EnableInbox = router.Off
				_, err = store.Pause(t.Context(), inbox.Pause{Name: "billing"})
				require.NoError(t, err)
			}

			r, err := router.New(routerCfg, nil)
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()

			stuck := make(chan struct{})
			source := message.Subscriber(subscriber)
			defer close(stuck)

			if cause == "canceled startup" {
				// Subscribe returns only after a message is delivered, and the startup is canceled.
				source = fake.AfterSubscribe(subscriber, func(context.Context) { <-ctx.Done() })
			}

			r.AddConsumerHandler("billing", queue, source, func(*message.Message) error {
				<-stuck
				return errors.New("too late")
			})

			ended := make(chan error, 1)
			go func() { ended <- r.Run(ctx) }()

			if cause == "unavailable database" {
				testutil.AwaitRunning(t, r, ended)
				require.NoError(t, db.Close())
			}

			for i := range sent {
				require.NoError(t, publisher.Publish(queue, message.NewMessage(strconv.Itoa(i), []byte("payment"))))
			}

			testutil.EventuallyNoError(t, "the first delivery", func() error {
				if waiting := ready(); waiting >= sent {
					return fmt.Errorf("%d messages are still in the queue", waiting)
				}
				return nil
			}, patiently, testutil.Every(10*time.Millisecond))
			cancel()
			_ = testutil.Receive(t, "the router's end", ended, patiently)

			require.EventuallyWithT(t, func(c *assert.CollectT) {
				var kept int
				assert.NoError(c, admin.QueryRow("SELECT count(*) FROM inbox_stored").Scan(&kept))
				assert.GreaterOrEqual(c, ready()+kept, sent)
			}, 20*time.Second, 20*time.Millisecond)
		})
	}
}
