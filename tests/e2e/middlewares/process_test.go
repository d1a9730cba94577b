//go:build extended

package middlewares_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	consumer, topic = "billing", "orders"

	pauseLimit = 5 * time.Second // see guarantee F1
	retryDelay = 10 * time.Second
	poll       = 2 * time.Second
)

var backoff = []time.Duration{retryDelay, retryDelay}

// startProcess runs a new router with new middlewares.
func startProcess(app *application, s *inboxstore.Store, q *queue) (stop func() error, err error) {
	build := newRouter
	source := &subscriber{queue: q}

	if app.Chain {
		build = newChain
	}

	r, err := build(app, s, source)
	if err != nil {
		return nil, err
	}

	running, err := testutil.Start(context.Background(), r)
	if err != nil {
		return nil, err
	}

	time.Sleep(time.Millisecond) // the startup checks finish
	return sync.OnceValue(func() error { return errors.Join(running.Close(), source.Close()) }), nil
}

func newRouter(app *application, s *inboxstore.Store, source message.Subscriber) (testutil.Router, error) {
	cfg := router.Config{
		Inbox: s, Strict: app.Strict, Accepted: inboxstore.SubscriberConfig{Poll: poll},
		Retry: router.Retry{Tries: app.Tries, Pauses: backoff},
	}

	if app.OnDead {
		cfg.OnDead = app.refund
	}

	r, err := router.New(cfg, watermill.NopLogger{})
	if err != nil {
		return nil, err
	}

	settings := router.SubscriberConfig{IdempotencyKey: app.idempotencyKey(), Ordered: router.On}
	switch app.Ordering {
	case "none":
		settings.Ordered = router.Off
	case "key":
		settings.OrderingKey = func(msg *message.Message) string { return msg.Metadata["tenant"] }
	}

	r.AddMiddleware(app.observedStack()...)
	r.AddConsumerHandler(consumer, topic, router.Configure(source, settings), app.handle)
	return r, nil
}

func newChain(app *application, s *inboxstore.Store, source message.Subscriber) (testutil.Router, error) {
	cfg := middleware.ChainConfig{
		IdempotencyKey: app.idempotencyKey(), Logger: watermill.NopLogger{},
		Inbox: s, Application: app.observedStack(),
		Retry:  middleware.RetryConfig{Tries: app.Tries},
		Policy: middleware.RetryPolicy{Pauses: backoff, Aside: app.Ordering != "topic"},
	}

	if app.Ordering == "key" {
		cfg.Policy.OrderingKey = "customer"
	}
	if app.OnDead {
		cfg.OnDead = app.refund
	}

	chain, chainErr := middleware.Chain(cfg)
	stored, storedErr := inboxstore.NewSubscriber(s, inboxstore.SubscriberConfig{Consumer: consumer, Poll: poll})
	r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	if err = errors.Join(chainErr, storedErr, err); err != nil {
		return nil, err
	}

	p := &plainRouter{Router: r}
	r.AddMiddleware(p.count)
	r.AddMiddleware(chain...)

	p.handlers = []*message.Handler{
		r.AddConsumerHandler(consumer, topic, source, app.handle),
		r.AddConsumerHandler(consumer+"_stored", topic, stored, app.handle),
	}

	r.AddConsumerHandler("idle", topic, &subscriber{queue: &queue{}}, app.handle) // the router closes after its last handler
	return p, nil
}

// plainRouter ends its deliveries before it closes. Watermill would wait for them with a locked mutex, which stops
// the virtual time.
type plainRouter struct {
	*message.Router
	handlers []*message.Handler
	running  atomic.Int32
}

func (p *plainRouter) count(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		p.running.Add(1)
		defer p.running.Add(-1)
		return next(msg)
	}
}

func (p *plainRouter) Close() error {
	for _, h := range p.handlers {
		h.Stop()
		<-h.Stopped()
	}
	for synctest.Wait(); p.running.Load() > 0; synctest.Wait() {
		time.Sleep(handlerTime)
	}
	return p.Router.Close()
}
