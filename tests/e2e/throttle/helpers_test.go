package throttle

import (
	"context"
	"database/sql"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	debit       = "INSERT INTO debits VALUES (1)"
	readBalance = "SELECT count(*) FROM debits GROUP BY amount"
)

// wallet is a service whose handlers call an intake. Its throttled consumer declines every payout.
type wallet struct {
	*site
	*routertest.Harness
	runs map[string]int // of the intakes' handlers, by message ID
}

func newWallet(s *site) *wallet {
	s.exec("CREATE TABLE debits (amount integer)")

	w := &wallet{site: s, runs: map[string]int{}}
	w.Harness = routertest.New(s.t, router.Config{Inbox: s.inbox, Outbox: outboxstore.New(s.inbox.UnitOfWork())})
	w.Router.AddConsumerHandler(consumer, consumer, s.subscriber(s.inbox, oneAtATime), func(*message.Message) error { return errDeclined })
	return w
}

// add adds a handler whose topic is its name. Its returned messages go to the topic "events".
func (w *wallet) add(name string, cfg router.SubscriberConfig, handle message.HandlerFunc) {
	w.Router.AddHandler(name, name, router.Configure(w.Subscriber, cfg), "events", nil, func(msg *message.Message) ([]*message.Message, error) {
		w.runs[msg.UUID]++
		return handle(msg)
	})
}

func (w *wallet) intake(msg *message.Message) error {
	return throttle.Intake(w.inbox, consumer, nil)(msg)
}

// intakeWith calls an intake whose function is fn.
func (w *wallet) intakeWith(msg *message.Message, fn func(context.Context) error) error {
	return throttle.Intake(w.inbox, consumer, func(e *outboxstore.Envelope) error { return fn(e.Message.Context()) })(msg)
}

// run runs a statement in the handler's transaction, or in a separate transaction if the handler is leased.
func (w *wallet) run(ctx context.Context, statement string) error {
	return w.Work.Do(ctx, func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}

		_, err = tx.ExecContext(ctx, statement)
		return err
	})
}

func (w *wallet) publish(ctx context.Context) error {
	return w.Outbox.Publisher().Publish("events", message.NewMessageWithContext(ctx, watermill.NewULID(), nil))
}

// runsAcrossADeath delivers a message, lets its payout become dead, and delivers it again. It returns the number
// of the handler's runs.
func (w *wallet) runsAcrossADeath(t *testing.T, topic string) int {
	msg := message.NewMessage(topic, nil)
	require.ErrorIs(t, w.Deliver(topic, msg), errDeclined)

	if err := w.Deliver(topic, msg); err != nil {
		require.ErrorIs(t, err, errDeclined)
	}
	return w.runs[topic]
}

// holding returns a handler that runs until release is called or the test ends.
func (s *site) holding() (handler message.NoPublishHandlerFunc, release func()) {
	ctx, release := context.WithCancel(s.t.Context())
	return func(msg *message.Message) error {
		defer func() { <-ctx.Done() }()
		return s.record(msg)
	}, release
}
