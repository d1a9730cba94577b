package router_test

import (
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// requireStartup starts and stops the router.
func (b *bench) requireStartup(t *testing.T) {
	t.Helper()
	stop := testutil.Run(t, b)
	stop()
}

func TestA27_StrictStartsWithoutEvidence(t *testing.T) {
	const event = "shared_outbox_unfiltered"
	run := func(accepted ...string) *bench {
		b := newBench(t, strict(accepted...), func(cfg *router.Config) {
			cfg.Service = "shop"
			cfg.NewService = true
		})
		b.AddHandler("billing", "in", b.subscriber(), "out", nil, message.PassthroughHandler)

		b.requireStartup(t)

		return b
	}

	b := run()
	require.True(t, b.log.Has("error", "event="+event), b.log)
	require.False(t, b.log.Has("error", "event=startup_warnings"), b.log)

	b = run(event)
	require.True(t, b.log.Has("info", "event="+event, "accepted=true"), b.log)
	require.False(t, b.log.Has("error"), b.log)
}

// unclosedPublisher wraps a publisher that has no connection to close.
type unclosedPublisher struct{ message.Publisher }

func (unclosedPublisher) Close() error { return nil }

func TestA27_OnlyAPublisherThatCanDifferIsRejected(t *testing.T) {
	const url = "amqp://127.0.0.1:1/"
	rabbit := func(change func(*amqp.Config)) message.Publisher { // it never connects
		cfg := amqp.NewDurablePubSubConfig(url, nil)
		if change != nil {
			change(&cfg)
		}
		p, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: cfg}, nil)

		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Close()) })
		return p
	}

	theirs := func(cfg amqp.Config) message.Publisher {
		cfg.Publish.ConfirmDelivery = true
		p, err := amqp.NewPublisherWithConnection(cfg, nil, &amqp.ConnectionWrapper{})
		require.NoError(t, err)
		return unclosedPublisher{p}
	}

	other := func(string) string { return "other" }
	goChannel := func() message.Publisher { return gochannel.NewGoChannel(gochannel.Config{}, nil) }
	for name, c := range map[string]struct {
		routed, own message.Publisher
		differs     bool // so that the handler is rejected
	}{
		"same configuration": {routed: rabbit(nil), own: rabbit(nil)},
		"unrelated setting":  {routed: rabbit(nil), own: rabbit(func(c *amqp.Config) { c.Queue.GenerateName = other })},
		"wrapped route":      {routed: incomparablePublisher{Publisher: rabbit(nil)}, own: rabbit(nil)},
		"same custom type":   {routed: &fake.Publisher{}, own: &fake.Publisher{}, differs: true},
		"address": {
			routed:  rabbit(nil),
			own:     rabbit(func(c *amqp.Config) { c.Connection.AmqpURI += "other" }),
			differs: true,
		},
		"exchange": {
			routed:  rabbit(nil),
			own:     rabbit(func(c *amqp.Config) { c.Exchange.GenerateName = other }),
			differs: true,
		},
		"routing key": {
			routed:  rabbit(nil),
			own:     rabbit(func(c *amqp.Config) { c.Publish.GenerateRoutingKey = other }),
			differs: true,
		},
		"marshaler": {
			routed:  rabbit(nil),
			own:     rabbit(func(c *amqp.Config) { c.Marshaler = struct{ amqp.Marshaler }{c.Marshaler} }),
			differs: true,
		},
		"watermill-amqp": {
			routed: theirs(amqp.NewDurableQueueConfig(url)),
			own:    theirs(amqp.NewDurableQueueConfig(url)),
		},
		"other topology": {
			routed:  theirs(amqp.NewDurableQueueConfig(url)),
			own:     theirs(amqp.NewDurablePubSubConfig(url, nil)),
			differs: true,
		},
		"type":               {routed: rabbit(nil), own: &fake.Publisher{}, differs: true},
		"additional wrapper": {routed: rabbit(nil), own: incomparablePublisher{Publisher: rabbit(nil)}, differs: true},
		"another GoChannel":  {routed: goChannel(), own: goChannel(), differs: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(cfg *router.Config) {
				cfg.Strict = !c.differs
				cfg.Routes = []router.Route{routeTo(c.routed, "out")}
			})
			b.AddHandler("billing", "in", b.subscriber(), "out", c.own, message.PassthroughHandler)
			if c.differs {
				require.ErrorContains(t, b.failedStartup(t), "handler_publisher_unused")
				return
			}

			b.requireStartup(t)

			require.True(t, b.log.Has("error", "event=handler_publisher_unused"), b.log)
		})
	}
}

func TestA27_RabbitMQPublishersAreComparedByTheirSettings(t *testing.T) {
	type config = rabbitmq.PublisherConfig
	marshaler := func(m amqp.Marshaler) func(*config) { return func(c *config) { c.Marshaler = m } }

	standard := marshaler(amqp.DefaultMarshaler{})
	vhost := func(c *config) { c.Connection.AmqpConfig = &amqp091.Config{Vhost: "other"} }
	postprocess := func(p amqp091.Publishing) amqp091.Publishing { return p }
	for name, c := range map[string]struct {
		routed, own func(*config)
		native      bool // watermill-amqp lacks the setting
	}{
		"virtual host": {routed: standard, own: vhost},
		"delivery mode": {
			routed: marshaler(amqp.DefaultMarshaler{NotPersistentDeliveryMode: true}),
			own:    standard,
		},
		"ID header": {routed: standard, own: marshaler(amqp.DefaultMarshaler{MessageUUIDHeaderKey: "id"})},
		"ID property": {
			routed: marshaler(amqp.DefaultMarshaler{PostprocessPublishing: postprocess}),
			own:    marshaler(amqp.CorrelatingMarshaler{}),
		},
		"marshaler's function": {
			routed: marshaler(amqp.DefaultMarshaler{PostprocessPublishing: postprocess}),
			own:    standard,
		},
		"correlated, transient": {
			routed: marshaler(amqp.CorrelatingMarshaler{NotPersistentDeliveryMode: true}),
			own:    marshaler(amqp.CorrelatingMarshaler{}),
		},
		"unroutable": {routed: func(c *config) { c.AllowUnroutable = true }, own: standard, native: true},
	} {
		for _, native := range slices.Compact([]bool{true, c.native}) {
			t.Run(name, func(t *testing.T) {
				open := func(change func(*config)) (p message.Publisher) { // it never connects
					cfg := config{Config: amqp.NewDurableQueueConfig("amqp://127.0.0.1:1/")}
					cfg.Publish.ConfirmDelivery = true
					change(&cfg)

					var err error
					if native {
						p, err = rabbitmq.NewPublisher(cfg, nil)
						t.Cleanup(func() { require.NoError(t, p.Close()) })
					} else {
						p, err = amqp.NewPublisherWithConnection(cfg.Config, nil, &amqp.ConnectionWrapper{})
					}
					require.NoError(t, err)

					return unclosedPublisher{p}
				}

				prepare := func(own func(*config)) *bench {
					b := newBench(t, func(cfg *router.Config) {
						cfg.Routes = []router.Route{routeTo(open(c.routed), "out")}
					})
					b.AddHandler("billing", "in", b.subscriber(), "out", open(own), message.PassthroughHandler)
					return b
				}

				prepare(c.routed).requireStartup(t)
				require.ErrorContains(t, prepare(c.own).failedStartup(t), "handler_publisher_unused")
			})
		}
	}
}
