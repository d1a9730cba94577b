//go:build extended

// Package allocations_test pins the allocations and the stack of a successful delivery through the whole
// router, and the allocations of an outgoing message. The tests measure the process, so none of them is parallel.
//
// To see where the allocations are:
//
//	go test -tags extended ./tests/e2e/allocations -run 'Allocations/pgx/plain' -memprofile mem.out -memprofilerate 1
package allocations_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// service runs a router whose handler inserts one row per message.
type service struct {
	ctx    context.Context // cancelable, like the context of a broker's message
	source fake.Subscription
	sent   int
}

// settings describe a service. The functions are optional.
type settings struct {
	driver      fixture.Driver
	subscriber  router.SubscriberConfig
	middlewares []message.HandlerMiddleware
	inHandler   func(*message.Message) error
}

func newService(t *testing.T, with settings) *service {
	s := &service{ctx: t.Context(), source: make(fake.Subscription, max(with.subscriber.Batch, 1))}
	_, dsn := fixture.OpenPostgresDSN(t)
	pool := with.driver.Open(t, dsn, 24)
	r, err := router.New(router.Config{Inbox: inboxstore.New(pool.Work), EnableOutbox: router.Off}, nil)
	require.NoError(t, err)

	with.subscriber.Ordered = router.Off
	r.AddMiddleware(with.middlewares...)

	r.AddConsumerHandler("billing", "orders", router.Configure(s.source, with.subscriber), func(msg *message.Message) error {
		if err := pool.Effect(msg.Context(), "billing", msg.UUID); err != nil || with.inHandler == nil {
			return err
		}
		return with.inHandler(msg)
	})

	running, err := testutil.Start(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, running.Wait()) })

	return s
}

// messages returns n new messages.
func (s *service) messages(n int) []*message.Message {
	all := make([]*message.Message, n)
	for i := range all {
		s.sent++
		all[i] = message.NewMessageWithContext(s.ctx, "order-"+strconv.Itoa(s.sent), []byte(`{"amount": 100, "currency": "EUR"}`))
		all[i].Metadata.Set("correlation_id", "checkout")
	}
	return all
}

// deliver sends the messages in groups of the batch size, and waits for the acks of each group.
func (s *service) deliver(t *testing.T, messages []*message.Message) {
	timeout := time.After(time.Minute)
	for size := cap(s.source); len(messages) > 0; messages = messages[size:] {
		for _, msg := range messages[:size] {
			s.source <- msg
		}

		for _, msg := range messages[:size] {
			select {
			case <-msg.Acked():
			case <-msg.Nacked():
				t.Fatalf("message %s was nacked", msg.UUID)
			case <-timeout:
				t.Fatalf("message %s was not acked", msg.UUID)
			}
		}
	}
}
