package inbox_test

import (
	"context"
	"database/sql"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A15: a handler that outlasts its lease duration runs once, although another process keeps receiving the message. Its
// output is sent only after it succeeds.
func TestA15_HandlerThatOutlastsItsLeaseRunsOnce(t *testing.T) {
	testutil.Extended(t)

	t.Parallel() // the test spends most of its time waiting

	for _, database := range fixture.Databases {
		t.Run(database.Name, func(t *testing.T) {
			t.Parallel()

			db := database.Open(t)
			const lease = 12 * time.Second // long enough to survive a stall on a busy machine
			takes := time.Duration(fixture.Size(14, 40)) * time.Second
			var runs, inFlight atomic.Int32

			sent := &fake.Publisher{}
			begun := make(chan struct{})
			deliveries := [2]*gochannel.GoChannel{}
			for i := range deliveries { // two processes, each with a router and a copy of the delivery
				deliveries[i] = gochannel.NewGoChannel(gochannel.Config{}, nil)
				work := uow.New(uow.SQLX(db), database.Dialect)
				outbox := outboxstore.New(work)
				cfg := router.Config{UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, Publisher: sent, EnableInbox: router.On, EnableOutbox: router.On}
				cfg.Forwarder.Poll = 20 * time.Millisecond
				cfg.AcceptWarnings = []string{"middleware_misses_output"}
				log := testlog.New()
				r, err := router.New(cfg, log)
				require.NoError(t, err)

				subscriber := router.Configure(deliveries[i], router.SubscriberConfig{Mode: router.Leased, Lease: lease, EnableAccepted: router.Off})
				r.AddHandler("remote", "orders", subscriber, "done", sent, func(msg *message.Message) ([]*message.Message, error) {
					runs.Add(1)
					close(begun) // a second call panics here, after runs has counted it
					_, err := uow.Tx[*sql.Tx](msg.Context())
					require.ErrorIs(t, err, uow.ErrNoTransaction)

					if err := outbox.Publisher().Publish("events", message.NewMessageWithContext(msg.Context(), "published", nil)); err != nil {
						return nil, err
					}

					select {
					case <-time.After(takes): // simulates a slow remote service
					case <-msg.Context().Done():
						return nil, msg.Context().Err()
					}

					require.Zero(t, sent.Count(), "nothing is sent before the success")
					return message.Messages{message.NewMessage("returned", nil)}, nil
				})

				r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						produced, err := next(msg)
						if err != nil {
							inFlight.Add(1)
						}
						return produced, err
					}
				})

				testutil.Run(t, r)
			}

			require.NoError(t, deliveries[0].Publish("orders", fixture.Delivery(context.Background(), 0)))
			<-begun
			require.NoError(t, deliveries[1].Publish("orders", fixture.Delivery(context.Background(), 0)))
			testutil.EventuallyEqual(t, "the published messages", 2, sent.Count, testutil.Within(4*fixture.Timeout))
			require.ElementsMatch(t, []string{"published", "returned"}, sent.IDs())
			require.EqualValues(t, 1, runs.Load())
			require.Positive(t, inFlight.Load(), "the other process was put off")

			var state string
			require.NoError(t, db.Get(&state, `SELECT state FROM inbox_messages`))
			require.Equal(t, "p", state)
		})
	}
}
