package backlog

import (
	"context"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	timeout = time.Minute
	poll    = 10 * time.Millisecond
)

var occurredAt = time.Unix(1_700_000_000, 0).UTC()

// subscription is a broker that never redelivers, so the inbox holds the only copy of a failed message.
type subscription chan *message.Message

func (s subscription) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	context.AfterFunc(ctx, func() { close(s) })
	return s, nil
}

func (subscription) Close() error { return nil }

// service is a running router with the handlers billing and shipping.
type service struct {
	t      require.TestingT
	store  *inboxstore.Store
	topics map[string]subscription
	stop   func()
}

func start(t require.TestingT, work *uow.UnitOfWork, name string, handle message.NoPublishHandlerFunc) *service {
	s := &service{t: t, store: inboxstore.New(work), topics: map[string]subscription{"orders": make(subscription), "parcels": make(subscription)}}
	r, err := router.New(router.Config{
		Inbox: s.store, Service: name, Accepted: inboxstore.SubscriberConfig{Poll: 100 * time.Millisecond},
		// The backoff outlasts the test, so only RetryNow triggers a retry.
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour, time.Hour}, Aside: router.On},
	}, nil)
	require.NoError(t, err)
	cfg := router.SubscriberConfig{IdempotencyKey: idempotencyKey, OrderingKey: orderingKey}
	r.AddConsumerHandler("billing", "orders", router.Configure(s.topics["orders"], cfg), handle)
	cfg.MessageID = messageID
	r.AddConsumerHandler("shipping", "parcels", router.Configure(s.topics["parcels"], cfg), handle)
	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(context.Background()) }()
	select {
	case <-r.Running():
	case err := <-stopped:
		require.FailNow(t, "the router did not start", "%v", err)
	}
	s.stop = sync.OnceFunc(func() {
		require.NoError(t, r.Close())
		require.NoError(t, <-stopped)
	})
	return s
}

func (s *service) send(all ...sample) {
	for _, sample := range all {
		s.sendAs(sample, sample.message())
	}
}

// sendAs sends msg by the sample's route and waits until it is accepted or acknowledged.
func (s *service) sendAs(sample sample, msg *message.Message) {
	if sample.shape == accepted {
		e := outboxstore.Envelope{
			Topic: sample.topic(), Message: msg, OrderingKey: orderingKey(msg), ContentType: "text/plain", Source: "fill", OccurredAt: occurredAt,
		}
		e.Tenant, e.IdempotencyKey = idempotencyKey(msg)
		_, err := s.store.AcceptOwn(context.Background(), inboxstore.Envelope{Consumer: sample.consumer(), Envelope: e})
		require.NoError(s.t, err)
		return
	}
	s.topics[sample.topic()] <- msg
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		require.FailNow(s.t, "message was nacked", sample.id())
	case <-time.After(timeout):
		require.FailNow(s.t, "message was not acknowledged", sample.id())
	}
}

// listed returns the row numbers of the waiting and the dead messages by message id.
func listed(t require.TestingT, store *inboxstore.Store) (waitingSeqs, deadSeqs map[string]int64) {
	waitingSeqs, deadSeqs = map[string]int64{}, map[string]int64{}
	waitingRows, err := store.ListWaiting(context.Background(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range waitingRows {
		waitingSeqs[row.Envelope.Message.UUID] = row.Seq
	}
	require.Len(t, waitingRows, len(waitingSeqs), "a message is listed twice")
	deadRows, err := store.ListDead(context.Background(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range deadRows {
		deadSeqs[row.Envelope.Message.UUID] = row.Seq
	}
	require.Len(t, deadRows, len(deadSeqs), "a message is listed twice")
	return waitingSeqs, deadSeqs
}
