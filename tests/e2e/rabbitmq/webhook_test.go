package rabbitmq_test

import (
	"net/http/httptest"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A4, B4: a message that arrives by both webhook and RabbitMQ with the same ID is handled once, whichever comes first.
// The broker's queue ends up empty.
func TestA4_B4_WebhookAndRabbitMQUnderOneID(t *testing.T) {
	url := servicetest.AMQPURL(t)
	queue := fixture.QueueName()
	db := fixture.NewPostgres(t)
	store := inboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres))
	server := httptest.NewServer(fixture.NewWebhook(t, store))
	defer server.Close()

	subscriber := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: queueConfigOf(url)})
	publisher := amqpPublisher(t, rabbitmq.PublisherConfig{Config: queueConfigOf(url)})
	stop := startRouter(t, db, nil, func(r *router.Router) {
		r.AddConsumerHandler("payments", queue, subscriber, func(msg *message.Message) error { return fixture.Effect(msg, "payments") })
	})
	defer stop()

	post := func(id string) {
		status, answer := fixture.PostEvent(t, server.Client(), server.URL, id, "{}")
		require.Equal(t, 200, status, answer)
	}

	deliver := func(id string) {
		require.NoError(t, publisher.Publish(queue, message.NewMessage(id, []byte("{}"))))
	}
	post("webhook first")
	deliver("webhook first")
	fixture.AwaitEffects(t, db, "payments", 1)
	deliver("broker first")
	fixture.AwaitEffects(t, db, "payments", 2)
	post("broker first")

	for _, id := range []string{"both", "both"} { // nearly simultaneous
		post(id)
		deliver(id)
	}

	deliver("last") // in the queue behind all the others
	fixture.AwaitEffects(t, db, "payments", 4)
	stop()
	fixture.RequireEffects(t, db, "payments", 4)
	require.Zero(t, depth(t, fixture.AMQPChannel(t, url), queue))

	var waiting int
	require.NoError(t, db.Get(&waiting, `SELECT count(*) FROM inbox_stored WHERE state <> 'processed'`))
	require.Zero(t, waiting)

	var handled int
	require.NoError(t, db.Get(&handled, `SELECT count(*) FROM inbox_messages WHERE state = 'p'`))
	require.Equal(t, 4, handled)
}
