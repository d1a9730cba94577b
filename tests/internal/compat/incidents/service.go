package incidents

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	timeout = time.Minute
	poll    = 10 * time.Millisecond
)

// service runs routers and forwarders on one database, one after another.
type service struct {
	t    require.TestingT
	ctx  context.Context
	db   *sql.DB
	work *uow.UnitOfWork
	in   *inboxstore.Store
	out  *outboxstore.Store

	failure error // the result of every handler

	mu             sync.Mutex
	effects, hooks []string // committed; read them only while no router is running
}

func newService(ctx context.Context, t require.TestingT, db *sql.DB, d dialect.Dialect) *service {
	work := uow.New(uow.SQL(db), d)
	return &service{t: t, ctx: ctx, db: db, work: work, in: inboxstore.New(work), out: outboxstore.New(work)}
}

// run calls fn while a router handles the samples.
func (s *service) run(all []sample, fn func()) {
	r, err := router.New(router.Config{
		Inbox: s.in, Name: serviceName,
		Accepted: inboxstore.SubscriberConfig{Poll: 5 * poll, MinRetry: poll, MaxRetry: poll},
		Retry:    router.Retry{Tries: 1, MaxAttempts: leaseLimit, Pauses: []time.Duration{time.Hour}},
		OnDead: func(ctx context.Context, d inbox.Dead) error {
			return s.record(ctx, &s.hooks, describe(d.MessageID, d.Payload, d.Metadata))
		},
	}, nil)
	require.NoError(s.t, err)
	for _, sample := range all {
		r.AddConsumerHandler(sample.name, topic, make(emptyTopic), func(msg *message.Message) error {
			if s.failure != nil {
				return s.failure
			}
			return s.record(msg.Context(), &s.effects, describe(msg.UUID, msg.Payload, msg.Metadata))
		})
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

func (s *service) record(ctx context.Context, list *[]string, entry string) error {
	return uow.AfterCommit(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		*list = append(*list, entry)
	})
}

// crash abandons a lease of a due sample. It returns when a subscriber has counted that lease, and the sample is due again.
func (s *service) crash(sample sample) {
	name := sample.name
	if sample.retry {
		name = rowformat.RetryQueue(name)
	}
	queue := queuetest.Inbox(s.work, name)
	claimed, err := queue.Claim(s.ctx, outboxstore.ClaimRequest{Owner: serviceName, Limit: 1, Lease: time.Millisecond})
	require.NoError(s.t, err)
	require.Len(s.t, claimed, 1, sample.name)

	subscriber, err := inboxstore.NewSubscriber(s.in, inboxstore.SubscriberConfig{Poll: poll, MinRetry: time.Hour, MaxRetry: time.Hour})
	require.NoError(s.t, err)
	_, err = subscriber.Subscribe(s.ctx, sample.name)
	require.NoError(s.t, err)
	s.awaitRows(0, `inbox_stored WHERE state = 'leased'`)
	require.NoError(s.t, subscriber.Close())
	s.retryNow(sample)
}

func (s *service) retryNow(sample sample) {
	changed, err := s.in.RetryAllNow(s.ctx, inboxstore.DeadFilter{Consumer: sample.name})
	require.NoError(s.t, err)
	require.Equal(s.t, 1, changed.Changed, sample.name)
}

// drain waits until every stored message is processed or dead.
func (s *service) drain() { s.awaitRows(0, `inbox_stored WHERE finished_at IS NULL`) }

func (s *service) awaitRows(want int, from string) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var n int
		require.NoError(t, s.db.QueryRowContext(s.ctx, `SELECT count(*) FROM `+from).Scan(&n))
		require.Equal(t, want, n, from)
	}, timeout, 5*poll)
}

// deliver processes messages as a broker's deliveries, and requires their outcome.
func (s *service) deliver(want inbox.Outcome, keys ...inbox.Key) {
	for _, key := range keys {
		var outcome inbox.Outcome
		require.NoError(s.t, s.work.Do(s.ctx, func(ctx context.Context) (err error) {
			outcome, err = s.in.TryBegin(ctx, key)
			return err
		}))
		require.Equal(s.t, want, outcome, key.MessageID)
	}
}

// forward runs a standalone forwarder during fn.
func (s *service) forward(publisher message.Publisher, fn func()) {
	f, err := outboxstore.NewForwarder(s.out, publisher, outboxstore.ForwarderConfig{Owner: serviceName, Poll: poll})
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(s.ctx)
	stopped := make(chan error, 1)
	go func() { stopped <- f.Run(ctx) }()
	defer func() {
		cancel()
		require.NoError(s.t, <-stopped)
	}()
	fn()
}

// emptyTopic is a broker without messages.
type emptyTopic chan *message.Message

func (e emptyTopic) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	context.AfterFunc(ctx, func() { close(e) })
	return e, nil
}

func (emptyTopic) Close() error { return nil }
