//go:build release

package brokers

import (
	"context"
	"testing"
	"time"

	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestDocumentedSetupsStartUnderStrict(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		s := newService(t, name, transports[name].start(t), time.Minute, 4)
		s.strict = true
		s.start()
		s.stage("", "order")
		s.finish()
	})
}

// This subscriber acks the messages that it holds at shutdown, so the router must not subscribe.
func TestStrictDoesNotSubscribeWithAnUnsafeSubscriber(t *testing.T) {
	t.Parallel()

	url := startNATS(t).address
	subscriber, err := wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url, JetStream: wmnats.JetStreamConfig{AutoProvision: true}}, quiet)
	require.NoError(t, err)
	publisher, err := wmnats.NewPublisher(wmnats.PublisherConfig{URL: url, JetStream: wmnats.JetStreamConfig{Disabled: true}}, quiet)
	require.NoError(t, err)
	defer publisher.Close()

	work := testdb.New(t).Work
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Publisher: publisher, Strict: true}, nil)
	require.NoError(t, err)
	r.Router.AddNoPublisherHandler(billing, "orders", subscriber, func(*message.Message) error { return nil })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	err = r.Run(ctx)
	require.Regexp(t, `rejects `+noManualAck+`: .*\n  Found: consumer="billing"`, err)
	require.Regexp(t, `rejects `+noJetStream+`: .*\n  Found: publisher="outbox"`, err)

	_, err = jetStream(t, url).StreamInfo("orders")
	require.ErrorIs(t, err, nats.ErrStreamNotFound, "Subscribe creates the stream")
}
