package router_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// A wrap is a publisher decorator that cannot fail.
type wrap func(message.Publisher) message.Publisher

func (w wrap) decorator(p message.Publisher) (message.Publisher, error) { return w(p), nil }

// replacingPayload returns Watermill's transform decorator. Each call makes another closure of one function literal.
//
//go:noinline
func replacingPayload(payload string) wrap {
	decorate := message.MessageTransformPublisherDecorator(func(msg *message.Message) { msg.Payload = []byte(payload) })
	return func(p message.Publisher) message.Publisher {
		decorated, _ := decorate(p)
		return decorated
	}
}

type redactingPublisher struct {
	message.Publisher
	fields    []string
	published *atomic.Int64
}

func redacting(field string) wrap {
	return func(p message.Publisher) message.Publisher {
		return &redactingPublisher{Publisher: p, fields: []string{field}, published: new(atomic.Int64)}
	}
}

// A lockingPublisher hides its publisher from the router.
type lockingPublisher struct {
	message.Publisher
	sync.Mutex
}

func locking(p message.Publisher) message.Publisher { return &lockingPublisher{Publisher: p} }

type publisherFunc func(topic string, messages ...*message.Message) error

func (f publisherFunc) Publish(topic string, messages ...*message.Message) error {
	return f(topic, messages...)
}

func (publisherFunc) Close() error { return nil }

// asFunc returns a closure that publishes to p.
//
//go:noinline
func asFunc(p message.Publisher) message.Publisher {
	return publisherFunc(func(topic string, messages ...*message.Message) error { return p.Publish(topic, messages...) })
}

func TestA27_BypassedDecoratorIsRejected(t *testing.T) {
	encrypt := replacingPayload("ciphertext")
	trace := replacingPayload("traced")
	work := testdb.New(t).Work

	for name, c := range map[string]struct {
		decorators  []wrap
		forwarder   wrap // around Config.Publisher
		noForwarder bool
		starts      bool
	}{
		"only on the router":            {decorators: []wrap{encrypt}},
		"forwarded by another process":  {decorators: []wrap{encrypt}, noForwarder: true},
		"hiding, in another process":    {decorators: []wrap{asFunc}, noForwarder: true},
		"another transform":             {decorators: []wrap{encrypt}, forwarder: trace},
		"one of two transforms":         {decorators: []wrap{trace, encrypt}, forwarder: trace},
		"other settings":                {decorators: []wrap{redacting("card")}, forwarder: redacting("email")},
		"another closure":               {decorators: []wrap{asFunc}, forwarder: asFunc},
		"with a mutex":                  {decorators: []wrap{locking}, forwarder: locking},
		"behind a decorator that hides": {decorators: []wrap{locking, encrypt}, forwarder: locking},

		"the same transform": {decorators: []wrap{encrypt}, forwarder: encrypt, starts: true},
		"the same settings":  {decorators: []wrap{redacting("card")}, forwarder: redacting("card"), starts: true},
		"only in Config":     {forwarder: encrypt, starts: true},
		"wraps nothing":      {decorators: []wrap{func(p message.Publisher) message.Publisher { return p }}, starts: true},
	} {
		for _, how := range []string{"nil publisher", "publisher", "embedded", "batch", "late"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				b := newBenchOn(t, work, func(cfg *router.Config) {
					if c.forwarder != nil {
						cfg.Publisher = c.forwarder(cfg.Publisher)
					}
					if c.noForwarder {
						cfg.Publisher = nil
					}
				})
				for _, w := range c.decorators {
					b.AddPublisherDecorators(w.decorator)
				}

				switch how {
				case "nil publisher":
					b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)
				case "publisher":
					b.AddHandler("h", "in", b.subscriber(), "out", b.outbox.Publisher(), returnsMessage)
				case "embedded":
					b.Router.Router.AddHandler("h", "in", b.subscriber(), "out", b.broker, returnsMessage)
				case "batch":
					b.AddBatchHandler("h", "in", b.subscriber(), router.BatchConfig{PublishTopic: "out"}, ignoreBatch)
				case "late":
					b.AddConsumerHandler("first", "in", b.subscriber(), doNothing)
					testutil.Run(t, b)
					b.AddHandler("h", "in", b.subscriber(), "out", nil, returnsMessage)
				}

				var err error
				switch {
				case how == "late":
					err = b.RunHandlers(t.Context())
				case c.starts:
					b.requireStartup(t)
				default:
					err = b.failedStartup(t)
				}

				if c.starts {
					require.NoError(t, err)
					require.NotContains(t, b.log.String(), "publisher_decorator_unused")
				} else {
					require.ErrorContains(t, err, "publisher_decorator_unused")
				}
			})
		}
	}
}

func TestA27_BypassedPublisherIsRejected(t *testing.T) {
	broker := &fake.Publisher{}
	encrypt := replacingPayload("ciphertext")
	encrypted := encrypt(broker)

	for name, c := range map[string]struct {
		own, forwarder message.Publisher
		starts         bool
	}{
		"another closure":                  {own: asFunc(&fake.Publisher{}), forwarder: asFunc(broker)},
		"another instance":                 {own: &fake.Publisher{}, forwarder: broker},
		"wrapper":                          {own: encrypted, forwarder: broker},
		"another transform":                {own: encrypted, forwarder: replacingPayload("traced")(broker)},
		"wrapper, in another process":      {own: encrypted},
		"hiding wrapper, in other process": {own: locking(broker)},
		"wrapper of the outbox":            {own: encrypt(prepareBench(t).outbox.Publisher())},

		"the same instance":  {own: encrypted, forwarder: encrypted, starts: true},
		"the same transform": {own: encrypted, forwarder: encrypt(broker), starts: true},
		"in another process": {own: broker, starts: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(cfg *router.Config) { cfg.Publisher = c.forwarder })
			b.AddHandler("h", "in", b.subscriber(), "out", c.own, returnsMessage)

			if c.starts {
				b.requireStartup(t)
				return
			}
			require.ErrorContains(t, b.failedStartup(t), "handler_publisher_unused")
		})
	}
}

func TestA27_StrictRejectsAPublisherWithoutARoute(t *testing.T) {
	b := newBench(t, strict("outbox_without_publisher"), func(cfg *router.Config) { cfg.Publisher = nil })
	b.AddHandler("h", "in", b.subscriber(), "out", b.broker, returnsMessage)

	require.ErrorContains(t, b.failedStartup(t), "handler_publisher_unused")
}
