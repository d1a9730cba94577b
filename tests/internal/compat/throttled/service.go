package throttled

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
	poll        = 10 * time.Millisecond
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

	handlerErrors, intakeErrors map[string]error // by message ID

	mu             sync.Mutex
	effects, hooks []string // committed; read them only while no router is running
	started        []string // message IDs; unlike effects, they are in order
}

func newService(ctx context.Context, t require.TestingT, db *sql.DB, d dialect.Dialect) *service {
	return &service{t: t, ctx: ctx, db: db, in: inboxstore.New(uow.New(uow.SQL(db), d)), topics: map[string]fake.Subscription{}}
}

// run calls fn while a router runs every intake and the given throttled consumers.
func (s *service) run(throttles []throttle.Config, fn func()) {
	r, err := router.New(router.Config{
		Inbox: s.in, Name: serviceName,
		Accepted: inboxstore.SubscriberConfig{Poll: 5 * poll, MinRetry: poll, MaxRetry: poll},
		Retry:    router.Retry{Tries: 1, MaxAttempts: 2, Pauses: []time.Duration{time.Hour}, Aside: router.On},
		OnDead: func(ctx context.Context, d inbox.Dead) error {
			return s.record(ctx, &s.hooks, describe(d.Consumer, d.MessageID, d.Payload, d.Metadata))
		},
	}, nil)
	require.NoError(s.t, err)
	for _, consumer := range consumers {
		s.addIntake(r, consumer)
	}
	for _, cfg := range throttles {
		s.addHandler(r, cfg)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(s.ctx) }()
	select {
	case <-r.Running():
	case err := <-stopped:
		require.FailNow(s.t, "the router did not start", "%v", err)
	}
	defer func() { require.NoError(s.t, errors.Join(r.Close(), <-stopped)) }()
	fn()
}

func (s *service) addIntake(r *router.Router, consumer string) {
	s.topics[consumer] = make(fake.Subscription)
	subscriber := router.Configure(s.topics[consumer], router.SubscriberConfig{IdempotencyKey: func(msg *message.Message) (tenant, key string) {
		if consumer == refund {
			return "", msg.Metadata["key"]
		}
		return msg.Metadata["tenant"], msg.Metadata["key"]
	}})
	r.AddConsumerHandler(intakeOf(consumer), consumer, subscriber, throttle.Intake(s.in, consumer, func(e *outboxstore.Envelope) error {
		e.Tenant, e.OrderingKey = e.Message.Metadata["tenant"], e.Message.Metadata["account"]
		if e.Message.UUID == scheduled.id {
			e.DueAt = time.Now().Add(time.Hour)
		}
		return s.intakeErrors[e.Message.UUID]
	}))
}

func (s *service) addHandler(r *router.Router, cfg throttle.Config) {
	subscriber, err := throttle.NewSubscriber(s.in, cfg)
	require.NoError(s.t, err)
	r.AddConsumerHandler(cfg.Consumer, cfg.Consumer, subscriber, func(msg *message.Message) error {
		if err := s.handlerErrors[msg.UUID]; err != nil {
			return err
		}
		s.mu.Lock()
		s.started = append(s.started, msg.UUID)
		s.mu.Unlock()
		return s.record(msg.Context(), &s.effects, describe(cfg.Consumer, msg.UUID, msg.Payload, msg.Metadata))
	})
}

func (s *service) record(ctx context.Context, list *[]string, entry string) error {
	return uow.AfterCommit(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		*list = append(*list, entry)
	})
}

func (s *service) send(all ...sample) {
	for _, sample := range all {
		s.deliver(sample.consumer, sample.message())
	}
}

// deliver returns when the topic's intake has acked msg.
func (s *service) deliver(topic string, msg *message.Message) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	acked, err := fake.Deliver(ctx, s.topics[topic], msg)
	require.NoError(s.t, err, msg.UUID)
	require.True(s.t, acked, msg.UUID)
}

// await waits until each sample has a stored row that meets the condition.
func (s *service) await(condition string, all ...sample) {
	for _, sample := range all {
		s.awaitRows(1, fmt.Sprintf("inbox_stored WHERE message_id = '%s' AND %s", sample.id, condition))
	}
}

func (s *service) awaitRows(want int, from string) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var n int
		require.NoError(t, s.db.QueryRowContext(s.ctx, "SELECT count(*) FROM "+from).Scan(&n))
		require.Equal(t, want, n, from)
	}, timeout, 5*poll)
}
