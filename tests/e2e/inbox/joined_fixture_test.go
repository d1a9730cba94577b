package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

// joinedSite is a watermill-sql queue in the same database as the effects table.
type joinedSite struct {
	db  *sqlx.DB
	log *testlog.Logger
	// deadline is the subscriber's AckDeadline.
	deadline time.Duration
	runs     atomic.Int32 // handler calls for message 1
}

func newJoinedSite(t *testing.T, deadline time.Duration) *joinedSite {
	return &joinedSite{db: fixture.NewForWatermillSQL(t), log: testlog.New(), deadline: deadline}
}

func (s *joinedSite) subscriber(t *testing.T) message.Subscriber {
	subscriber, err := wmsql.NewSubscriber(s.db, wmsql.SubscriberConfig{
		ConsumerGroup: "group", AckDeadline: &s.deadline, InitializeSchema: true,
		PollInterval: 10 * time.Millisecond, ResendInterval: 10 * time.Millisecond, RetryInterval: 10 * time.Millisecond,
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
	}, nil)
	require.NoError(t, err)
	return subscriber
}

// publish puts messages 0 to n-1 into the queue, so that the subscriber reads them together.
func (s *joinedSite) publish(t *testing.T, n int) {
	publisher, err := wmsql.NewPublisher(s.db, wmsql.PublisherConfig{
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, AutoInitializeSchema: true,
	}, nil)
	require.NoError(t, err)

	var messages []*message.Message
	for i := range n {
		messages = append(messages, fixture.Delivery(t.Context(), i))
	}

	require.NoError(t, publisher.Publish("orders", messages...))
}

// awaitOffset waits until the subscriber has committed offset n.
func (s *joinedSite) awaitOffset(t *testing.T, n int) {
	t.Helper()
	testutil.EventuallyNoError(t, "the subscriber's offset", func() error {
		var acked int
		if err := s.db.Get(&acked, `SELECT coalesce(max(offset_acked), 0) FROM watermill_offsets_orders`); err != nil {
			return err
		}
		if acked != n {
			return fmt.Errorf("got %d, want %d", acked, n)
		}
		return nil
	}, testutil.Within(4*fixture.Timeout), testutil.Showing(s.log.String))
}

// run runs a router until the test ends. It passes add a subscriber whose transaction handlers join.
func (s *joinedSite) run(t *testing.T, cfg router.Config, add func(r *router.Router, joining message.Subscriber)) {
	work := uow.New(uow.SQLX(s.db), dialect.Postgres)
	if cfg.UnitOfWork == nil {
		cfg.UnitOfWork = work
	}

	cfg.Inbox = inboxstore.New(cfg.UnitOfWork)
	cfg.Retry.Interval = time.Millisecond
	r, err := router.New(cfg, s.log)
	require.NoError(t, err)

	add(r, router.Configure(s.subscriber(t), router.SubscriberConfig{Joiner: wmsqluow.Joiner, EnableAccepted: router.Off}))
	testutil.Run(t, r)
}

// handler returns a handler that records its effect. On the first attempt at message 1, it then calls trouble.
func (s *joinedSite) handler(trouble func(ctx context.Context, tx *sql.Tx) error) message.NoPublishHandlerFunc {
	return s.handlerOn(func(msg *message.Message) (*sql.Tx, error) { return uow.Tx[*sql.Tx](msg.Context()) }, trouble)
}

func (s *joinedSite) handlerOn(transaction func(*message.Message) (*sql.Tx, error), trouble func(context.Context, *sql.Tx) error) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		tx, err := transaction(msg)
		if err != nil {
			return err
		}

		if _, err = tx.ExecContext(msg.Context(), fixture.InsertOneEffect, "joined", msg.UUID); err != nil {
			return err
		}

		if msg.UUID == fixture.ID(1) && s.runs.Add(1) == 1 {
			return trouble(msg.Context(), tx)
		}

		return nil
	}
}

// runPlain runs a handler on a plain Watermill router. The handler uses the subscriber's transaction
// without a unit of work.
func (s *joinedSite) runPlain(t *testing.T, trouble func(context.Context, *sql.Tx) error) {
	r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	require.NoError(t, err)
	r.AddConsumerHandler("joined", "orders", s.subscriber(t), s.handlerOn(func(msg *message.Message) (*sql.Tx, error) {
		tx, _ := wmsql.TxFromContext(msg.Context())
		return tx, nil
	}, trouble))
	testutil.Run(t, r)
}
