//go:build extended

package faults

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/faults/mistakes"
)

// variants holds the correct programs and the deliberately incorrect ones, for which the checker must report a violation.
var variants = map[string]func(p *program) (runnable, error){
	"none": func(p *program) (runnable, error) { return p.library(nil) },
	"inbox off": func(p *program) (runnable, error) {
		return p.library(func(c *router.Config) { c.EnableInbox = router.Off })
	},
	"shares transactions": func(p *program) (runnable, error) {
		p.around = func(broker message.Subscriber) message.Subscriber {
			return router.Configure(inCompany{broker}, router.SubscriberConfig{Batch: 10})
		}
		return p.library(nil)
	},
	"waits for its next try": func(p *program) (runnable, error) { return p.library(p.tryLater) },
	"waits and is forgotten": func(p *program) (runnable, error) {
		return p.library(func(c *router.Config) {
			p.tryLater(c)
			c.Inbox = mistakes.Forgetful(c.Inbox)
		})
	},
	"recorded before":             func(p *program) (runnable, error) { return p.byHand(mistakes.RecordedBefore) },
	"recorded after":              func(p *program) (runnable, error) { return p.byHand(mistakes.RecordedAfter) },
	"published before the commit": func(p *program) (runnable, error) { return p.byHand(mistakes.PublishedBeforeCommit) },
}

// tryLater makes the message fail twice in each process and wait in the inbox for its retry.
func (p *program) tryLater(c *router.Config) {
	p.away.Store(2)
	p.fault.later.Store(true)
	c.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}, MaxAttempts: 100, Aside: router.On}
	c.Accepted.Poll = 10 * time.Millisecond
}

type runnable interface {
	Run(ctx context.Context) error
	AddMiddleware(m ...message.HandlerMiddleware)
}

// byHand returns Watermill's router with a handler that manages the inbox manually.
func (p *program) byHand(mistake func(*inboxstore.Store, string, mistakes.Handle) message.NoPublishHandlerFunc) (runnable, error) {
	r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	if err == nil {
		r.AddNoPublisherHandler("consumer", "in", p.broker(), mistake(inboxstore.New(p.work), "consumer", p.handle))
	}
	return r, err
}

// handle runs the handler in the transaction of ctx and publishes its reply.
func (p *program) handle(ctx context.Context, msg *message.Message) error {
	msg.SetContext(ctx)
	answers, err := handle(p.fault)(msg)
	if err != nil {
		return err
	}
	return p.publisher().Publish("out", answers...)
}
