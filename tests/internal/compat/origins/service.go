package origins

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	serviceName = "shop"
	timeout     = time.Minute
	poll        = 50 * time.Millisecond
)

var (
	errUnavailable = errors.New("the provider is unavailable")
	errDeclined    = middleware.Permanent(errors.New("the card was declined"))
)

// service runs routers on one database, one after another.
type service struct {
	t      require.TestingT
	ctx    context.Context
	db     *sql.DB
	in     *inboxstore.Store
	topics map[string]fake.Subscription

	// Access the fields below only while no router is running.

	handler       message.NoPublishHandlerFunc // of charge and shipping
	intakeError   error
	handleTimeout time.Duration
	withoutHook   bool

	mu      sync.Mutex // guards the two lists against concurrent handlers
	effects []string   // committed runs of handler, formatted by describe
	hooks   []string   // idempotency keys of the committed dead hooks
}

func newService(ctx context.Context, t require.TestingT, db *sql.DB, d dialect.Dialect) *service {
	s := &service{
		t:      t,
		ctx:    ctx,
		db:     db,
		in:     inboxstore.New(uow.New(uow.SQL(db), d)),
		topics: map[string]fake.Subscription{},
	}
	s.handler = s.succeed
	return s
}

// succeed is a handler that records its message in effects.
func (s *service) succeed(msg *message.Message) error {
	return s.record(msg.Context(), &s.effects, describe(msg.UUID, msg.Payload, msg.Metadata))
}

func failWith(err error) message.NoPublishHandlerFunc {
	return func(*message.Message) error { return err }
}

func (s *service) record(ctx context.Context, list *[]string, entry string) error {
	return uow.AfterCommit(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		*list = append(*list, entry)
	})
}

// run calls fn while a router runs the given consumers.
func (s *service) run(consumers []string, fn func()) {
	cfg := router.Config{
		Inbox:    s.in,
		Name:     serviceName,
		Accepted: inboxstore.SubscriberConfig{Poll: poll, MinRetry: poll, MaxRetry: poll, HandleTimeout: s.handleTimeout},
		Retry:    router.Retry{Tries: 1, MaxAttempts: 2, Pauses: []time.Duration{time.Hour}, Aside: router.On},
	}
	if !s.withoutHook {
		cfg.OnDead = func(ctx context.Context, d inbox.Dead) error {
			return s.record(ctx, &s.hooks, d.IdempotencyKey)
		}
	}

	r, err := router.New(cfg, nil)
	require.NoError(s.t, err)
	for _, consumer := range consumers {
		r.AddConsumerHandler(consumer, consumer, s.subscriberOf(consumer), s.handlerOf(consumer))
	}

	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(s.ctx) }()
	select {
	case <-r.Running():
	case err := <-stopped:
		require.FailNow(s.t, "the router did not start", "%v", err)
	}
	defer func() {
		require.NoError(s.t, r.Close())
		require.NoError(s.t, <-stopped)
	}()

	fn()
}

func (s *service) subscriberOf(consumer string) message.Subscriber {
	if consumer == charge {
		subscriber, err := throttle.NewSubscriber(s.in, throttle.Config{Consumer: charge})
		require.NoError(s.t, err)
		return subscriber
	}

	s.topics[consumer] = make(fake.Subscription)
	return router.Configure(s.topics[consumer], router.SubscriberConfig{
		IdempotencyKey: func(msg *message.Message) (tenant, key string) {
			return brokerTenant, msg.Metadata.Get("key")
		},
	})
}

func (s *service) handlerOf(consumer string) message.NoPublishHandlerFunc {
	switch consumer {
	case payments:
		return s.intake("")
	case baskets:
		return func(msg *message.Message) error {
			for _, item := range basketItems {
				if err := s.intake(item)(msg); err != nil {
					return err
				}
			}
			return nil
		}
	default:
		return s.handler
	}
}

// intake changes a message's ID, tenant and topic, so that only the delivery header has its original identity.
func (s *service) intake(item string) message.NoPublishHandlerFunc {
	return throttle.Intake(s.in, charge, func(e *outboxstore.Envelope) error {
		e.Message.UUID = storedID(e.Message.UUID, item)
		e.Tenant = planTenant
		e.Topic = charge
		return s.intakeError
	})
}

// send delivers the samples one after another, and requires an ack for each.
func (s *service) send(samples ...sample) {
	for _, sample := range samples {
		s.deliver(sample.consumer, sample.message())
	}
}

func (s *service) deliver(topic string, msg *message.Message) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	acked, err := fake.Deliver(ctx, s.topics[topic], msg)
	require.NoError(s.t, err, msg.UUID)
	require.True(s.t, acked, msg.UUID)
}

// replay replays the consumer's only dead message.
func (s *service) replay(consumer string) {
	replayed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{Consumer: consumer, IncludeCompensated: true})
	require.NoError(s.t, err)
	require.Equal(s.t, 1, replayed.Changed, consumer)
}

// await waits until the stored rows of the samples meet an SQL condition.
func (s *service) await(condition string, samples ...sample) {
	for _, sample := range samples {
		for _, id := range sample.handledIDs() {
			s.awaitRows(1, fmt.Sprintf("inbox_stored WHERE message_id = '%s' AND %s", id, condition))
		}
	}
}

func (s *service) awaitRows(want int, from string) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var rows int
		require.NoError(t, s.db.QueryRowContext(s.ctx, "SELECT count(*) FROM "+from).Scan(&rows))
		require.Equal(t, want, rows, from)
	}, timeout, poll)
}
