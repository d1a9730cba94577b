package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	probePoll       = 100 * time.Millisecond
	deliveryTimeout = 30 * time.Second
)

var errNotStarted = errors.New("the service did not start")

// probeConsumers have topics with their names. In a chain, billing nacks a failed message, and shipping stores it.
var probeConsumers = []string{"billing", "shipping"}

// service is the probe's router, chain or forwarder. Its handlers and its broker add a row to the table effects.
type service struct {
	topics map[string]fake.Subscription
	stop   func() error

	// broken makes the messages fail whose IDs start with "failing" or "declined", and those of the outbox topic "offline".
	broken atomic.Bool
}

func (p *probe) start(ctx context.Context, kind string) error {
	p.topics = map[string]fake.Subscription{}
	for _, consumer := range probeConsumers {
		p.topics[consumer] = make(fake.Subscription)
	}

	switch kind {
	case "router":
		return p.startRouter(ctx)
	case "chain":
		return p.startChain(ctx)
	case "forwarder":
		return p.startForwarder(ctx)
	default:
		return fmt.Errorf("unknown service %q", kind)
	}
}

func (p *probe) startRouter(ctx context.Context) error {
	r, err := router.New(router.Config{
		Name:      "shop",
		Inbox:     p.in,
		Outbox:    p.out,
		Publisher: probeBroker{p},
		Accepted:  inboxstore.SubscriberConfig{Poll: probePoll},
		Forwarder: outboxstore.ForwarderConfig{Poll: probePoll},
		// The backoff outlasts the test, so only an operator triggers a retry.
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour, time.Hour}},
	}, watermill.NewStdLoggerWithOut(os.Stderr, false, false))
	if err != nil {
		return err
	}

	// The router stores the messages of an unordered subscriber during a pause.
	unordered := router.SubscriberConfig{Transport: transport.Properties{Ordering: transport.Unordered, InFlight: 4}}
	for _, consumer := range probeConsumers {
		r.AddConsumerHandler(consumer, consumer, router.Configure(p.topics[consumer], unordered), p.handler(consumer))
	}

	return p.runUntilStopped(ctx, r.Run, r.Running())
}

func (p *probe) startChain(ctx context.Context) error {
	logger := watermill.NewStdLoggerWithOut(os.Stderr, false, false)
	r, err := message.NewRouter(message.RouterConfig{}, logger)
	if err != nil {
		return err
	}

	policies := map[string]middleware.RetryPolicy{
		"billing":  {Hold: time.Second},
		"shipping": {Hold: time.Second, Aside: true, Pauses: []time.Duration{time.Hour}},
	}
	for consumer, policy := range policies {
		chain, err := middleware.Chain(middleware.ChainConfig{
			InboxConfig: middleware.InboxConfig{Logger: logger},
			Inbox:       p.in,
			Outbox:      p.out,
			Retry:       middleware.RetryConfig{Tries: 1},
			Policy:      policy,
		})
		if err != nil {
			return err
		}
		r.AddConsumerHandler(consumer, consumer, p.topics[consumer], p.handler(consumer)).AddMiddleware(chain...)
	}

	return p.runUntilStopped(ctx, r.Run, r.Running())
}

func (p *probe) startForwarder(ctx context.Context) error {
	logger := watermill.NewStdLoggerWithOut(os.Stderr, false, false)
	f, err := outboxstore.NewForwarder(p.out, probeBroker{p}, outboxstore.ForwarderConfig{Poll: probePoll, Logger: logger})
	if err != nil {
		return err
	}

	// A forwarder does not report its startup, so a first claim stands in for that.
	if _, err := f.RunOnce(ctx); err != nil {
		return errors.Join(errNotStarted, err)
	}

	running := make(chan struct{})
	close(running)
	return p.runUntilStopped(ctx, f.Run, running)
}

// runUntilStopped returns when the service is running, or has failed to start.
func (p *probe) runUntilStopped(ctx context.Context, run func(context.Context) error, running <-chan struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		err := run(ctx)
		log.Print("the service has stopped: ", err)
		result <- err
	}()

	p.stop = func() error {
		cancel()
		return <-result
	}

	select {
	case <-running:
		return nil
	case err := <-result:
		return errors.Join(errNotStarted, err)
	}
}

func (p *probe) handler(consumer string) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(msg.Context(), insertEffect(consumer, msg)); err != nil {
			return err
		}

		switch {
		case p.broken.Load() && strings.HasPrefix(msg.UUID, "failing"):
			return errors.New("the provider is unavailable")
		case p.broken.Load() && strings.HasPrefix(msg.UUID, "declined"):
			return middleware.Permanent(errors.New("the card was declined"))
		default:
			return nil
		}
	}
}

// insertEffect takes the ID from the payload, so that a changed payload is a wrong effect.
func insertEffect(target string, msg *message.Message) string {
	return fmt.Sprintf("INSERT INTO effects VALUES ('%s: %s')", target, msg.Payload)
}

type probeBroker struct{ *probe }

func (b probeBroker) Publish(topic string, messages ...*message.Message) error {
	if b.broken.Load() && topic == "offline" {
		return outboxstore.ErrUnavailable
	}

	for _, msg := range messages {
		if _, err := b.db.Exec(insertEffect(topic, msg)); err != nil {
			return err
		}
	}
	return nil
}

func (probeBroker) Close() error { return nil }

// call makes one call for a message. target is a consumer or an outbox topic. The error is nil only if the caller may
// rely on the call: a delivery was acked, a webhook answered 200, or a cancellation was in time.
func (p *probe) call(ctx context.Context, name, target, id string) (any, error) {
	envelope := outboxstore.Envelope{Topic: target, Message: message.NewMessage(id, []byte(id))}

	switch name {
	case "deliver":
		return nil, p.deliver(ctx, target, envelope.Message)
	case "webhook":
		return nil, p.postWebhook(ctx, target, id)
	case "Accept":
		return nil, p.work.Do(ctx, func(ctx context.Context) error {
			_, err := p.in.Accept(ctx, inboxstore.Envelope{Consumer: target, Envelope: envelope})
			return err
		})
	case "AcceptOwn":
		return p.in.AcceptOwn(ctx, inboxstore.Envelope{Consumer: target, Envelope: envelope})
	case "schedule":
		envelope.DueAt = time.Now().Add(time.Hour)
		return p.in.AcceptOwn(ctx, inboxstore.Envelope{Consumer: target, Envelope: envelope})
	case "Append":
		return nil, p.work.Do(ctx, func(ctx context.Context) error {
			_, err := p.out.Append(ctx, envelope)
			return err
		})
	case "AppendOwn":
		return p.out.AppendOwn(ctx, envelope)
	case "Publish":
		return nil, p.work.Do(ctx, func(ctx context.Context) error {
			envelope.Message.SetContext(ctx)
			return p.out.Publisher().Publish(target, envelope.Message)
		})
	case "inbox.Cancel":
		return nil, requireInTime(p.in.Cancel(ctx, target, id))
	case "outbox.Cancel":
		return nil, requireInTime(p.out.Cancel(ctx, target, id))
	case "inbox.Reschedule":
		return nil, requireInTime(p.in.Reschedule(ctx, target, id, time.Now()))
	case "inbox.Erase":
		return p.in.Erase(ctx, inbox.Erasure{MessageID: id})
	case "outbox.Erase":
		return p.out.Erase(ctx, inbox.Erasure{MessageID: id})
	default:
		return nil, fmt.Errorf("unknown command %q", name)
	}
}

func (p *probe) deliver(ctx context.Context, consumer string, msg *message.Message) error {
	ctx, cancel := context.WithTimeout(ctx, deliveryTimeout)
	defer cancel()

	acked, err := fake.Deliver(ctx, p.topics[consumer], msg)
	if err != nil {
		return err
	}
	if !acked {
		return errors.New("the delivery was nacked")
	}
	return nil
}

func (p *probe) postWebhook(ctx context.Context, consumer, id string) error {
	webhook, err := inboxstore.Webhook(p.in, inboxstore.WebhookConfig{
		Consumers: []string{consumer},
		IDHeader:  "Webhook-Id",
		Verify:    func(*http.Request, []byte) error { return nil },
	})
	if err != nil {
		return err
	}

	request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader(id))
	request.Header.Set("Webhook-Id", id)
	response := httptest.NewRecorder()
	webhook.ServeHTTP(response, request)

	if response.Code != http.StatusOK {
		return fmt.Errorf("status %d: %s", response.Code, response.Body)
	}
	return nil
}

func requireInTime(result inbox.ChangeResult, err error) error {
	if err != nil {
		return err
	}
	if !result.InTime {
		return fmt.Errorf("too late: the message is %q", result.State)
	}
	return nil
}
