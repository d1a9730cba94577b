//go:build extended

package inbox_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/components/requestreply"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Transfer is a test command.
type Transfer struct{ ID string }

// A3, A12: a failed command counts as handled if its error is sent as a reply or swallowed by Watermill. The handler's
// writes and outgoing messages are still rolled back. Any other failed command is retried.
func TestA3_A12_CommandThatFails(t *testing.T) {
	t.Parallel()

	for _, d := range fixture.Databases {
		for _, how := range []string{"reply", "reply, leased", "reply, outbox off", "swallowed", "comes again"} {
			t.Run(d.Name+", "+how, func(t *testing.T) {
				db := d.Open(t)
				work := uow.New(uow.SQLX(db), d.Dialect)
				outbox := outboxstore.New(work)
				inbox := inboxstore.New(work)
				broker := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
				defer broker.Close()

				r, err := router.New(router.Config{
					UnitOfWork: work, Inbox: inbox, Outbox: outbox, Publisher: broker, EnableInbox: router.On, EnableOutbox: router.On,
					Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}},
				}, testlog.New())
				require.NoError(t, err)

				commands := cqrs.CommandProcessorConfig{
					GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "transfers", nil },
					SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
						cfg := router.SubscriberConfig{}
						switch how {
						case "reply, leased":
							cfg.Mode = router.Leased
						case "reply, outbox off": // EnableOutbox affects returned messages, not explicitly published ones
							cfg.EnableOutbox = router.Off
						}
						return router.Configure(broker, cfg), nil
					},
					Marshaler: cqrs.JSONMarshaler{}, AckCommandHandlingErrors: how == "swallowed",
				}

				if how == "swallowed" {
					commands.OnHandle = func(p cqrs.CommandProcessorOnHandleParams) error {
						return work.Do(p.Message.Context(), func(ctx context.Context) error { return p.Handler.Handle(ctx, p.Command) })
					}
				}

				processor, err := cqrs.NewCommandProcessorWithConfig(r.Router, commands)
				require.NoError(t, err)

				calls := 0
				transfer := func(ctx context.Context, cmd *Transfer) (struct{}, error) {
					calls++
					if how != "reply, leased" { // a leased handler has no transaction
						if err := record(ctx, "bank", cmd.ID); err != nil {
							return struct{}{}, err
						}
					}

					event := message.NewMessageWithContext(ctx, "event", nil)
					if err := outbox.Publisher().Publish("events", event); err != nil || cmd.ID == "good" || (how == "comes again" && calls > 1) {
						return struct{}{}, err
					}

					return struct{}{}, fixture.ErrPlanned
				}

				handler := cqrs.NewCommandHandler("bank", func(ctx context.Context, cmd *Transfer) error { _, err := transfer(ctx, cmd); return err })
				asks := strings.HasPrefix(how, "reply")
				if asks {
					handler = requestreply.NewCommandHandlerWithResult[Transfer, struct{}]("bank", replies(t, outbox.Publisher(), broker), transfer)
				}

				require.NoError(t, processor.AddHandlers(handler))
				stop := testutil.Run(t, r)

				command, err := commands.Marshaler.Marshal(&Transfer{ID: "bad"})
				require.NoError(t, err)

				command.Metadata.Set(requestreply.OperationIDMetadataKey, "operation")
				require.NoError(t, broker.Publish("transfers", command))

				testutil.EventuallyEqual(t, "the inbox row of the command", 1, func() int {
					var processed int
					require.NoError(t, db.Get(&processed, `SELECT count(*) FROM inbox_messages WHERE consumer = 'bank' AND state = 'p'`))
					return processed
				})

				events := 0
				require.NoError(t, db.Get(&events, `SELECT count(*) FROM outbox_messages WHERE topic = 'events'`))

				if how == "comes again" {
					assert.Equal(t, 2, calls)
					assert.Equal(t, 1, fixture.Effects(t, db, "bank"))
					assert.Equal(t, 1, events)
				} else {
					assert.Equal(t, 1, calls)
					assert.Zero(t, fixture.Effects(t, db, "bank"), "it has failed")
					assert.Zero(t, events)
				}

				if asks {
					out, err := broker.Subscribe(t.Context(), "replies")
					require.NoError(t, err)
					reply := <-out
					reply.Ack()
					assert.Equal(t, "1", reply.Metadata.Get(requestreply.HasErrorMetadataKey))
				}

				stop()
			})
		}
	}
}

func replies(t *testing.T, publisher message.Publisher, subscriber message.Subscriber) requestreply.Backend[struct{}] {
	backend, err := requestreply.NewPubSubBackend(requestreply.PubSubBackendConfig{
		Publisher:              publisher,
		SubscriberConstructor:  func(requestreply.PubSubBackendSubscribeParams) (message.Subscriber, error) { return subscriber, nil },
		GeneratePublishTopic:   func(requestreply.PubSubBackendPublishParams) (string, error) { return "replies", nil },
		GenerateSubscribeTopic: func(requestreply.PubSubBackendSubscribeParams) (string, error) { return "replies", nil },
		AckCommandErrors:       true,
	}, requestreply.BackendPubsubJSONMarshaler[struct{}]{})
	require.NoError(t, err)

	return backend
}
