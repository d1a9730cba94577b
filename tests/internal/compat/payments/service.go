package payments

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	timeout = time.Minute
	poll    = 20 * time.Millisecond
)

// program replaces the path of the main package in the registrations, so that the filler and the tests are one program.
const program = "example.com/shop"

// service runs routers on one database, one after another.
type service struct {
	t     require.TestingT
	ctx   context.Context
	work  *uow.UnitOfWork
	store *inboxstore.Store

	// result decides how a handler ends. Change it only while no router is running.
	result func(ctx context.Context, id string) error

	// These belong to the latest router.
	job    *jobs.Job[charge]
	broker subscription

	mu          sync.Mutex
	runs, hooks []call // read them only while no router is running
}

func newService(ctx context.Context, t require.TestingT, db *sql.DB, d dialect.Dialect) *service {
	work := uow.New(uow.SQL(db), d)
	return &service{
		t: t, ctx: testhook.With(ctx, testhook.Program(program)), work: work, store: inboxstore.New(work),
		result: func(context.Context, string) error { return nil },
	}
}

// newRouter returns a router whose handler of the broker's messages has the given name.
func (s *service) newRouter(brokerHandler string) *router.Router {
	r, err := router.New(router.Config{
		Inbox:    s.store,
		Name:     "shop",
		Accepted: inboxstore.SubscriberConfig{Poll: poll},
		// The backoff outlasts the test, so only an operator triggers a retry.
		Retry:  router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour, time.Hour}},
		OnDead: s.recordHook,
	}, nil)
	require.NoError(s.t, err)

	s.job = jobs.Add(r, jobConsumer, s.handler(jobConsumer), jobs.Config{Mode: router.Leased})

	s.broker = make(subscription)
	leased := router.SubscriberConfig{Mode: router.Leased, Retry: router.Retry{Aside: router.On}}
	r.AddConsumerHandler(brokerHandler, "orders", router.Configure(s.broker, leased), jobs.Handler(s.handler(brokerConsumer)))
	return r
}

// run calls fn while a router is running.
func (s *service) run(fn func()) {
	r := s.newRouter(brokerConsumer)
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

func (s *service) handler(consumer string) func(context.Context, charge) error {
	return func(ctx context.Context, payload charge) error {
		msg := jobs.Message(ctx)
		s.record(&s.runs, call{sample: sample{consumer: consumer, id: msg.UUID}, payload: payload, customer: msg.Metadata["customer"]})
		return s.result(ctx, msg.UUID)
	}
}

func (s *service) recordHook(ctx context.Context, d inbox.Dead) error {
	c := call{sample: sample{consumer: d.Consumer, id: d.MessageID}, customer: d.Metadata["customer"]}
	if err := json.Unmarshal(d.Payload, &c.payload); err != nil {
		return err
	}
	return uow.AfterCommit(ctx, func() { s.record(&s.hooks, c) })
}

func (s *service) record(list *[]call, c call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, c)
}

// send sends payload under the sample's ID, and waits until it is stored or acked. Only a job can return an error.
func (s *service) send(to sample, payload charge) error {
	if to.consumer == jobConsumer {
		opts := jobs.Options{ID: to.id, Metadata: metadata()}
		if to.id == scheduled {
			opts.DueAt = time.Now().Add(24 * time.Hour)
		}
		return s.work.Do(s.ctx, func(ctx context.Context) error { return s.job.Send(ctx, payload, opts) })
	}

	body, err := json.Marshal(payload)
	require.NoError(s.t, err)
	msg := message.NewMessage(to.id, body)
	msg.Metadata = metadata()

	s.broker <- msg
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		require.FailNow(s.t, "the message was nacked", to.id)
	case <-time.After(timeout):
		require.FailNow(s.t, "the message was not acked", to.id)
	}
	return nil
}

// sendAll sends the samples with the given IDs.
func (s *service) sendAll(ids ...string) {
	for _, sample := range samples(ids...) {
		require.NoError(s.t, s.send(sample, sample.payload()), "%v", sample)
	}
}

// await waits until the samples with the given IDs have the state, and returns their findings.
func (s *service) await(state inbox.State, ids ...string) (all []inbox.Finding) {
	for _, sample := range samples(ids...) {
		require.EventuallyWithT(s.t, func(t *assert.CollectT) {
			found, err := s.store.Find(s.ctx, inbox.Lookup{Consumer: sample.consumer, MessageID: sample.id})
			require.NoError(t, err)
			require.Len(t, found, 1)
			require.Equal(t, state, found[0].State)
			all = append(all, found[0])
		}, timeout, poll, "%v", sample)
	}
	return all
}

// change waits until the samples have the state, and then applies an operator's action to each.
func (s *service) change(action func(context.Context, ...int64) (inboxstore.Changed, error), state inbox.State, ids ...string) {
	for _, found := range s.await(state, ids...) {
		changed, err := action(s.ctx, found.Seq)
		require.NoError(s.t, err)
		require.Equal(s.t, 1, changed.Changed, "%v", found)
	}
}

// subscription is a broker that never redelivers, so the inbox holds the only copy of a failed message.
type subscription chan *message.Message

func (s subscription) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	context.AfterFunc(ctx, func() { close(s) })
	return s, nil
}

func (subscription) Close() error { return nil }
