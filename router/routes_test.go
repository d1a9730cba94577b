package router_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func routeTo(publisher message.Publisher, topics ...string) router.Route {
	return router.Route{Topics: topics, Publisher: publisher}
}

type outboxRow struct{ topic, id, orderingKey string }

// appendRow enqueues a message without a payload.
func (b *bench) appendRow(t *testing.T, row outboxRow) {
	msg := message.NewMessage(row.id, nil)
	envelope := outboxstore.Envelope{Topic: row.topic, OrderingKey: row.orderingKey, Message: msg}
	_, err := b.outbox.AppendOwn(t.Context(), envelope)
	require.NoError(t, err)
}

func TestC13_RoutesSelectPublishers(t *testing.T) {
	for name, c := range map[string]struct {
		limit              outboxstore.TopicFilter
		noDefault          bool
		orders, mail, rest []string
	}{
		"all topics": {
			orders: []string{"orders.eu", "orders.us"},
			mail:   []string{"mail"},
			rest:   []string{"mail.bulk", "other"},
		},
		"no Publisher": {noDefault: true, orders: []string{"orders.eu", "orders.us"}, mail: []string{"mail"}},
		"only": {
			limit:  outboxstore.OnlyTopics("orders.eu", "other"),
			orders: []string{"orders.eu"},
			rest:   []string{"other"},
		},
		"except": {
			limit:  outboxstore.ExceptTopics("orders.eu", "mail*"),
			orders: []string{"orders.us"},
			rest:   []string{"other"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var orders, mail, rest fake.Publisher
				b := newBench(t, func(cfg *router.Config) {
					cfg.Routes = []router.Route{routeTo(&orders, "orders.*"), routeTo(&mail, "mail")}
					cfg.Publisher = &rest
					cfg.Forwarder.Topics = c.limit
					if c.noDefault {
						cfg.Publisher = nil
					}
				})

				testutil.Run(t, b)
				for _, topic := range []string{"orders.eu", "orders.us", "mail", "mail.bulk", "other"} {
					b.appendRow(t, outboxRow{topic: topic, id: topic})
				}

				time.Sleep(time.Minute)
				require.ElementsMatch(t, c.orders, orders.IDs())
				require.ElementsMatch(t, c.mail, mail.IDs())
				require.ElementsMatch(t, c.rest, rest.IDs())
			})
		})
	}
}

func TestC13_OutageOfOneBroker(t *testing.T) {
	errDown := errors.New("connection refused")
	for name, failure := range map[string]error{
		"unavailable":  outboxstore.Unavailable(errDown),
		"busy":         outboxstore.Busy(errDown),
		"unclassified": errDown,
		"hanging":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				recovered := make(chan struct{})
				var down atomic.Bool
				down.Store(true)
				healthy := &fake.Publisher{}

				failing := &fake.Publisher{Before: func(*message.Message) error {
					if failure == nil {
						<-recovered
					} else if down.Load() {
						return failure
					}
					return nil
				}}

				b := newBench(t, func(cfg *router.Config) {
					cfg.Routes = []router.Route{routeTo(failing, "mail")}
					cfg.Publisher = healthy
				})

				testutil.Run(t, b)
				b.appendRow(t, outboxRow{topic: "mail", id: "first", orderingKey: "shared"})
				b.appendRow(t, outboxRow{topic: "orders", id: "second", orderingKey: "shared"})

				var backlog []outboxstore.Envelope
				for i := range 500 { // more than a forwarder holds at a time
					backlog = append(backlog, outboxstore.Envelope{Topic: "mail", Message: message.NewMessage(fmt.Sprint(i), nil)})
				}
				_, err := b.outbox.AppendOwn(t.Context(), backlog...)
				require.NoError(t, err)

				for i := range 5 {
					time.Sleep(20 * time.Second)
					b.appendRow(t, outboxRow{topic: "orders", id: fmt.Sprint(i), orderingKey: fmt.Sprint(i)})
					synctest.Wait()

					require.Len(t, healthy.IDs(), i+1, "the healthy broker receives a message immediately")
				}

				require.NotContains(t, healthy.IDs(), "second", "it waits for the earlier message with its key")
				require.True(t, failure == nil || b.log.Has("error", "route=mail"), b.log.String())
				require.False(t, b.log.Has("error", "route=default"), b.log.String())

				down.Store(false)
				close(recovered)
				time.Sleep(10 * time.Minute)

				require.Len(t, slices.Compact(slices.Sorted(slices.Values(failing.IDs()))), 501)
				require.Contains(t, healthy.IDs(), "second")
			})
		})
	}
}

func TestC13_RoutesDrainConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hanging := &fake.Publisher{Before: func(msg *message.Message) error {
			<-msg.Context().Done()
			return msg.Context().Err()
		}}

		b := newBench(t, func(cfg *router.Config) {
			cfg.Routes = []router.Route{routeTo(hanging, "a"), routeTo(hanging, "b")}
			cfg.Publisher = hanging
			cfg.Forwarder.DrainTimeout = 5 * time.Second
		})

		stop := testutil.Run(t, b)
		for _, topic := range []string{"a", "b", "c"} {
			b.appendRow(t, outboxRow{topic: topic, id: topic})
		}

		synctest.Wait()
		start := time.Now()
		stop()

		require.Less(t, time.Since(start), 10*time.Second)

		stats, err := b.outbox.Stats(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 3, stats.Pending)
	})
}

func TestRoutesAreValidated(t *testing.T) {
	p := &fake.Publisher{}
	for want, routes := range map[string][]router.Route{
		"Routes[0].Topics is empty":                {routeTo(p)},
		"Routes[1].Topics has an empty name":       {routeTo(p, "a"), routeTo(p, "")},
		`Routes[0].Topics has the name "*.eu"`:     {routeTo(p, "*.eu")},
		"Routes[0].Publisher is nil":               {routeTo(nil, "a")},
		"Routes[1].Publisher is nil":               {routeTo(p, "a"), routeTo((*fake.Publisher)(nil), "b")},
		`Routes[0] and Routes[1] both match ["b"]`: {routeTo(p, "a", "b"), routeTo(p, "b")},
		`Routes[0] and Routes[2] both match ["orders.*"]`: {
			routeTo(p, "orders.*"),
			routeTo(p, "a"),
			routeTo(p, "ord*"),
		},
	} {
		t.Run(want, func(t *testing.T) {
			b := prepareBench(t, func(cfg *router.Config) { cfg.Routes = routes })
			_, err := router.New(b.cfg, nil)
			require.ErrorContains(t, err, want)
		})
	}

	t.Run("no outbox and no topics", func(t *testing.T) {
		b := prepareBench(t, func(cfg *router.Config) {
			cfg.Outbox = nil
			cfg.Routes = []router.Route{routeTo(p, "a")}
			cfg.Forwarder.Topics = outboxstore.OnlyTopics()
		})

		_, err := router.New(b.cfg, nil)

		require.ErrorContains(t, err, "Routes is set, but Outbox is nil")
		require.ErrorContains(t, err, "Forwarder.Topics is empty")
	})

	t.Run("every topic is excluded", func(t *testing.T) {
		b := prepareBench(t, func(cfg *router.Config) {
			cfg.Publisher = nil
			cfg.Routes = []router.Route{routeTo(p, "a")}
			cfg.Forwarder.Topics = outboxstore.OnlyTopics("b")
		})

		_, err := router.New(b.cfg, nil)

		require.ErrorContains(t, err, "Forwarder.Topics excludes every topic")
	})
}

func TestRoutePublisherWithoutConfirmsIsReported(t *testing.T) {
	b := newBench(t, func(cfg *router.Config) {
		cfg.Routes = []router.Route{routeTo(&amqp.Publisher{}, "a", "b*")}
		cfg.Publisher = &amqp.Publisher{}
	})

	require.True(t, b.log.Has("error", "WARNING", "ConfirmDelivery", "route=default"), b.log.String())
	require.True(t, b.log.Has("error", "WARNING", "ConfirmDelivery", "route=a,b*"), b.log.String())
}

// incomparablePublisher makes == panic.
type incomparablePublisher struct {
	message.Publisher
	tags []string
}

func TestUnfilteredSharedOutboxIsReported(t *testing.T) {
	warns := func(change func(*router.Config)) bool {
		b := newBench(t, func(c *router.Config) {
			c.Service = "shipping"
			c.NewService = true
		}, change)
		return b.log.Has("error", "shared_outbox_unfiltered")
	}

	require.True(t, warns(func(*router.Config) {}))
	require.False(t, warns(func(c *router.Config) { c.Forwarder.Topics = outboxstore.OnlyTopics("shipping.*") }))
	require.False(t, warns(func(c *router.Config) { c.Publisher = nil }))
	require.False(t, warns(func(c *router.Config) { c.NewService = false }))
}

func TestHandlersOwnPublisherIsReported(t *testing.T) {
	main := &fake.Publisher{}
	routed := &fake.Publisher{}
	tagged := incomparablePublisher{Publisher: &fake.Publisher{}, tags: []string{"a"}}
	work := testdb.New(t).Work
	outboxPublisher := outboxstore.New(work).Publisher(outboxstore.PublisherConfig{
		Describe: func(*outboxstore.Envelope) {},
	})
	for name, c := range map[string]struct {
		topic             string
		publisher         message.Publisher
		noForwarder       bool
		unused, unhandled bool
	}{
		"nil":                    {topic: "other"},
		"Config.Publisher":       {topic: "other", publisher: main},
		"the route's publisher":  {topic: "routed", publisher: routed},
		"the outbox's publisher": {topic: "other", publisher: outboxPublisher},
		"incomparable, same":     {topic: "tagged", publisher: tagged},
		"wrapped by the route":   {topic: "tagged", publisher: tagged.Publisher},
		"incomparable, different": {
			topic:     "tagged",
			publisher: incomparablePublisher{Publisher: routed, tags: tagged.tags},
			unused:    true,
		},
		"another route's":          {topic: "other", publisher: routed, unused: true},
		"Config.Publisher, routed": {topic: "routed", publisher: main, unused: true},
		"excluded topic":           {topic: "excluded", unhandled: true},
		"excluded, with publisher": {topic: "excluded", publisher: main, unused: true, unhandled: true},
		"no forwarder":             {topic: "other", publisher: main, noForwarder: true, unused: true},
	} {
		for _, how := range []string{"at startup", "late", "embedded"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				b := newBenchOn(t, work, func(cfg *router.Config) {
					cfg.Routes = []router.Route{routeTo(routed, "routed"), routeTo(tagged, "tagged")}
					cfg.Publisher = main
					cfg.AcceptWarnings = []string{"handler_publisher_unused", "publisher_decorator_unused"}
					cfg.Forwarder.Topics = outboxstore.ExceptTopics("excluded")
					if c.noForwarder {
						cfg.Publisher = nil
						cfg.Routes = nil
					}
				})

				b.AddConsumerHandler("other", "other", b.subscriber(), doNothing)
				add := b.AddHandler
				if how == "embedded" {
					add = b.Router.Router.AddHandler
				}
				if how == "late" {
					testutil.Run(t, b)
				}

				add("handler", "in", b.subscriber(), c.topic, c.publisher, message.PassthroughHandler)
				if how == "late" {
					require.NoError(t, b.RunHandlers(t.Context()))
				} else {
					testutil.Run(t, b)
				}

				const unused = "event=handler_publisher_unused"
				notForwarded := c.noForwarder || c.unhandled
				require.Equal(t, c.unused, b.log.Has("info", unused), b.log.String())
				require.Equal(t, c.unhandled, b.log.Has("error", "publish_topic_not_forwarded"), b.log.String())
				require.Equal(t, c.unused && notForwarded, b.log.Has("info", unused, "does not forward"))
				require.Equal(t, c.unused && !notForwarded, b.log.Has("info", unused, "route="))
			})
		}
	}
}
