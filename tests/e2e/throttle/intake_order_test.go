//go:build extended

package throttle

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

func TestB18_IntakeKeepsTheOrderOfItsSubscriber(t *testing.T) {
	ordered := transport.Properties{Ordering: transport.OrderedByTopic}
	byPayment := func(msg *message.Message) string { return msg.UUID[:1] }
	tenantByPayment := func(e *outboxstore.Envelope) error {
		e.Tenant = byPayment(e.Message)
		return nil
	}

	const (
		topicWaits   = "a-authorize, a-capture, b-authorize"
		paymentWaits = "a-authorize, a-capture"
		noneWaits    = "a-authorize"
	)

	for name, test := range map[string]struct {
		settings router.SubscriberConfig
		describe func(*outboxstore.Envelope) error
		want     string // the messages with the ordering key of the first
	}{
		"ordered subscriber": {settings: router.SubscriberConfig{Transport: ordered}, want: topicWaits},
		"Ordered on":         {settings: router.SubscriberConfig{Ordered: router.On}, want: topicWaits},
		"hidden groups": {
			settings: router.SubscriberConfig{Transport: transport.Properties{Ordering: transport.OrderedByGroup}},
			want:     topicWaits,
		},
		"OrderingKey": {settings: router.SubscriberConfig{OrderingKey: byPayment}, want: paymentWaits},
		"key of the envelope": {
			settings: router.SubscriberConfig{Transport: ordered},
			describe: func(e *outboxstore.Envelope) error {
				e.OrderingKey = byPayment(e.Message)
				return nil
			},
			want: paymentWaits,
		},
		"tenants": {
			settings: router.SubscriberConfig{Transport: ordered},
			describe: tenantByPayment,
			want:     paymentWaits,
		},
		"OrderingKey that tenants share": {
			settings: router.SubscriberConfig{OrderingKey: func(*message.Message) string { return "account" }},
			describe: tenantByPayment,
			want:     topicWaits,
		},
		"Ordered off": {settings: router.SubscriberConfig{Transport: ordered, Ordered: router.Off}, want: noneWaits},
		"accepted": {
			settings: router.SubscriberConfig{Transport: ordered, AcceptWarnings: []string{"intake_order_not_kept"}},
			want:     noneWaits,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, dialect.SQLite)
			queue := fake.NewQueue(1, 3)

			r, err := router.New(router.Config{Inbox: s.inbox}, s.log)
			require.NoError(t, err)
			r.AddConsumerHandler("intake", "payments", router.Configure(queue, test.settings), throttle.Intake(s.inbox, consumer, test.describe))
			testutil.Run(t, r)

			queue.Send("a-authorize", "a-capture", "b-authorize")
			s.awaitRows(3, "shop_stored")

			require.Equal(t, test.want, s.firstLane())
		})
	}
}

func TestB18_TenantKeepsItsOrderThroughTheRetryQueueOfTheIntake(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	queue := fake.NewQueue(1, 2)
	settings := router.SubscriberConfig{Transport: transport.Properties{Ordering: transport.OrderedByTopic}}

	var failed atomic.Bool
	describe := func(e *outboxstore.Envelope) error {
		e.Tenant = e.Message.UUID[:1]
		if !failed.Swap(true) {
			return errUnavailable
		}
		return nil
	}

	retry := router.Retry{Tries: 1, Pauses: []time.Duration{10 * time.Millisecond}}
	r, err := router.New(router.Config{Inbox: s.inbox, Retry: retry}, s.log)
	require.NoError(t, err)
	r.AddConsumerHandler("intake", "payments", router.Configure(queue, settings), throttle.Intake(s.inbox, consumer, describe))
	testutil.Run(t, r)

	queue.Send("a-authorize")
	s.awaitRows(1, "shop_stored WHERE consumer = '"+consumer+"'")
	queue.Send("b-authorize", "a-capture")
	s.awaitRows(3, "shop_stored WHERE consumer = '"+consumer+"'")

	require.Equal(t, "a-authorize, a-capture", s.firstLane())
}

// firstLane returns the ID of the first stored message, and those of the later ones with its ordering key.
func (s *site) firstLane() (ids string) {
	const lane = `SELECT group_concat(s.message_id, ', ' ORDER BY s.seq)
		FROM shop_stored AS s, (SELECT seq, ordering_key FROM shop_stored ORDER BY seq LIMIT 1) AS head
		WHERE s.seq = head.seq OR (s.ordering_key = head.ordering_key AND head.ordering_key <> '')`

	require.NoError(s.t, s.db.QueryRow(lane).Scan(&ids))
	return ids
}

// namedQueue has the name of the subscriber of watermill-sql, which is ordered.
type namedQueue struct{ *fake.Queue }

func (namedQueue) String() string { return "sql.Subscriber" }

func TestB18_IntakeKeepsTheOrderOnAPlainRouter(t *testing.T) {
	t.Parallel()
	s := newSite(t, dialect.SQLite)
	queue := namedQueue{fake.NewQueue(1, 2)}

	r, err := message.NewRouter(message.RouterConfig{}, s.log)
	require.NoError(t, err)
	r.AddMiddleware(middleware.UnitOfWork(s.inbox.UnitOfWork(), middleware.UnitOfWorkConfig{}), middleware.Inbox(s.inbox, middleware.InboxConfig{}))
	r.AddConsumerHandler("intake", "payments", queue, throttle.Intake(s.inbox, consumer, nil))
	testutil.Run(t, r)

	queue.Send("authorize", "capture")
	s.awaitRows(2, "shop_stored")

	require.Equal(t, "authorize, capture", s.firstLane())
}
