//go:build extended

// Package outgoing_test checks, on every database, which messages a handler or a Do callback may send: repeated IDs, the
// handler's own ID, and the effect of a conflict on the dead hook.
package outgoing_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var databases = &harness.Pool{PostgresDriver: "postgres", Connections: 8}

func TestMain(m *testing.M) { databases.Main(m) }

var suite = harness.Suite[*service]{
	Pool:    databases,
	Private: func(t *testing.T) *service { return newService(t, testdb.New(t).Work) },
	SQL:     func(t *testing.T, d *harness.Database) *service { return newService(t, uow.New(d.Beginner, d.Dialect)) },
}

// service has the handler "billing", which reads the topic "orders". A message is dead after its first failure.
type service struct {
	t      *testing.T
	work   *uow.UnitOfWork
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	log    *testlog.Logger

	config     router.Config
	settings   router.SubscriberConfig
	deliveries fake.Subscriber
	hookRuns   atomic.Int32
}

func newService(t *testing.T, work *uow.UnitOfWork) *service {
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	s := &service{t: t, work: work, inbox: in, outbox: out, log: testlog.New(), deliveries: make(fake.Subscriber)}
	s.config = router.Config{
		Inbox:     in,
		Outbox:    out,
		Publisher: &fake.Publisher{},
		Retry:     router.Retry{Tries: 1, MaxAttempts: 1},
		OnDead: func(context.Context, inbox.Dead) error {
			s.hookRuns.Add(1)
			return nil
		},
	}
	return s
}

// run starts a router with the handlers that add registers.
func (s *service) run(add func(*router.Router, message.Subscriber)) {
	r, err := router.New(s.config, s.log)
	require.NoError(s.t, err)

	add(r, router.Configure(s.deliveries, s.settings))
	testutil.Run(s.t, r)
}

// A mode starts the handler "billing", whose returned messages go to topic.
type mode func(s *service, topic string, handle message.HandlerFunc)

func transactional(s *service, topic string, handle message.HandlerFunc) {
	s.run(func(r *router.Router, subscriber message.Subscriber) {
		r.AddHandler("billing", "orders", subscriber, topic, nil, handle)
	})
}

func shared(s *service, topic string, handle message.HandlerFunc) {
	s.settings.Batch = 10
	transactional(s, topic, handle)
}

func leased(s *service, topic string, handle message.HandlerFunc) {
	s.settings.Mode = router.Leased
	transactional(s, topic, handle)
}

// batch waits for two messages, and handles them together.
func batch(s *service, topic string, handle message.HandlerFunc) {
	handleAll := func(_ context.Context, messages []*message.Message) (all []*message.Message, _ error) {
		for _, msg := range messages {
			produced, err := handle(msg)
			if err != nil {
				return nil, err
			}
			all = append(all, produced...)
		}
		return all, nil
	}

	s.run(func(r *router.Router, subscriber message.Subscriber) {
		r.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{MaxMessages: 2, Wait: time.Minute, PublishTopic: topic}, handleAll)
	})
}

var modes = map[string]mode{"transactional": transactional, "shared": shared, "leased": leased, "batch": batch}

// deliver sends messages with the IDs together, and waits for their acks.
func (s *service) deliver(ids ...string) {
	var messages []*message.Message
	for _, id := range ids {
		msg := message.NewMessage(id, []byte("placed"))
		messages = append(messages, msg)
		s.deliveries <- msg
	}

	for _, msg := range messages {
		testutil.Receive(s.t, "the ack of "+msg.UUID, msg.Acked(), testutil.Showing(s.log.String))
	}
}

// dead returns the last error of each dead message, by ID.
func (s *service) dead() map[string]string {
	rows, err := s.inbox.ListDead(s.t.Context(), inboxstore.DeadFilter{})
	require.NoError(s.t, err)

	errs := map[string]string{}
	for _, row := range rows {
		errs[row.Envelope.Message.UUID] = row.LastError
	}
	return errs
}

// requireRefused requires that the message "17" alone is dead, for the given cause, and that no dead hook has run.
func (s *service) requireRefused(cause string) {
	dead := s.dead()
	require.Len(s.t, dead, 1, s.log)
	require.Contains(s.t, dead["17"], cause)
	require.Zero(s.t, s.hookRuns.Load(), "runs of the dead hook")
}

// outboxIDs returns the IDs of the outbox's messages, in any state.
func (s *service) outboxIDs() (ids []string) {
	rows, err := s.outbox.List(s.t.Context(), outboxstore.Filter{})
	require.NoError(s.t, err)

	for _, row := range rows {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

func (s *service) inboxPublisher(cfg inboxstore.PublisherConfig) message.Publisher {
	publisher, err := inboxstore.NewPublisher(s.inbox, cfg)
	require.NoError(s.t, err)
	return publisher
}

// event returns a message for a recipient, whom only the metadata names.
func event(ctx context.Context, id, recipient string) *message.Message {
	msg := message.NewMessageWithContext(ctx, id, []byte("billed"))
	msg.Metadata.Set("recipient", recipient)
	return msg
}
