package retries_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	deadline = 30 * time.Second
	pause    = 2 * time.Minute // longer than a test on the real clock
)

// beforeDeadline is shorter than the default timeout, during which an expired lease could cause the event anyway.
var beforeDeadline = testutil.Within(deadline)

var errDown = errors.New("the payment service is unavailable")

// app is a service with the handler "billing" on the topic "orders". By default a message is dead after two failures.
type app struct {
	t     *testing.T
	store *inboxstore.Store
	db    *harness.Database // nil on the fake clock
	log   *testlog.Logger

	hasFakeClock bool

	// openHooks counts the hooks whose transactions have not run their callbacks. The rows are visible before that.
	openHooks atomic.Int32

	// Tests change these fields before start.
	cfg        router.Config
	sub        router.SubscriberConfig
	handler    message.NoPublishHandlerFunc
	decorators []message.SubscriberDecorator
	consumer   string // for accept and stored

	down     atomic.Bool
	declined atomic.Bool // the handler fails permanently
	effects  recorder
	stops    []func()
}

func newApp(t *testing.T, s *inboxstore.Store, poll time.Duration) *app {
	a := &app{t: t, store: s, log: testlog.New(), consumer: "billing"}
	a.handler = func(m *message.Message) error { return a.commit(m, string(m.Payload)) }

	a.cfg = router.Config{
		Inbox: unchecked{s}, Accepted: inboxstore.SubscriberConfig{Poll: poll},
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{pause}, Aside: router.On},
	}

	a.sub.IdempotencyKey = func(m *message.Message) (string, string) { return "", m.Metadata["key"] }
	a.sub.OrderingKey = func(m *message.Message) string { return m.Metadata["order"] }

	t.Cleanup(func() {
		a.stop()
		if t.Failed() {
			t.Logf("effects: %q\n%s", a.effects.all(), a.log)
		}
	})

	return a
}

func (a *app) disableRetries() {
	a.cfg.Retry = router.Retry{Tries: 1, MaxAttempts: 1}
	a.sub.OrderingKey = nil
}

func (a *app) failIfDown(*message.Message) error {
	if a.declined.Load() {
		return middleware.Permanent(errDown)
	}
	if a.down.Load() {
		return errDown
	}
	return nil
}

// commit records an effect when the transaction of m commits.
func (a *app) commit(m *message.Message, effect string) error {
	return errors.Join(a.failIfDown(m), uow.AfterCommit(m.Context(), a.effects.reserve(effect)))
}

func (a *app) newRouter() *router.Router {
	r, err := router.New(a.cfg, a.log)
	require.NoError(a.t, err)
	r.AddSubscriberDecorators(a.decorators...)
	return r
}

func (a *app) start(middlewares ...message.HandlerMiddleware) *broker {
	return a.startHandler("billing", "orders", middlewares...)
}

func (a *app) startHandler(name, topic string, middlewares ...message.HandlerMiddleware) *broker {
	r := a.newRouter()
	b := newBroker(a.t)
	r.AddMiddleware(middlewares...)
	r.AddConsumerHandler(name, topic, router.Configure(b, a.sub), a.handler)
	a.run(r)
	return b
}

var aside = middleware.RetryPolicy{Pauses: []time.Duration{pause}, Aside: true}

func (a *app) chain() []message.HandlerMiddleware {
	chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store, Retry: middleware.RetryConfig{Tries: 1}, Policy: aside})
	require.NoError(a.t, err)
	return chain
}

// startPlain starts a plain Watermill router with a second handler for stored messages.
func (a *app) startPlain(topic, storedTopic string, middlewares ...message.HandlerMiddleware) *broker {
	r := message.NewDefaultRouter(a.log)
	b := newBroker(a.t)
	r.AddMiddleware(middlewares...)
	r.AddSubscriberDecorators(a.decorators...)
	r.AddConsumerHandler("billing", topic, b, a.handler)
	r.AddConsumerHandler("billing_stored", storedTopic, a.subscriber(), a.handler)
	a.run(r)
	return b
}

func (a *app) subscriber() *inboxstore.Subscriber {
	s, err := inboxstore.NewSubscriber(a.store, inboxstore.SubscriberConfig{Consumer: "billing", Poll: a.cfg.Accepted.Poll, Logger: a.log})
	require.NoError(a.t, err)
	return s
}

// addService sets Config.Service, and records the switch of the handler "billing" as an earlier release has.
func (a *app) addService(name string) {
	a.cfg.Service = name
	a.recordSwitch(name + "/billing")
}

func (a *app) recordSwitch(consumer string) {
	a.tick()
	require.NoError(a.t, inboxtest.RecordSwitch(a.t.Context(), a.store.UnitOfWork(), consumer))
}

// run starts a router. [app.stop] stops it by canceling its context.
func (a *app) run(r testutil.Router) {
	a.t.Helper()

	ctx, cancel := context.WithCancel(a.t.Context())
	running, err := testutil.Start(ctx, r)
	require.NoError(a.t, err)

	a.stops = append(a.stops, func() {
		cancel()
		assert.NoError(a.t, running.Wait())
	})
}

func (a *app) stop() {
	for _, stop := range a.stops {
		stop()
	}
	a.stops = nil
}

func (a *app) await(what string, done func() bool) {
	a.t.Helper()
	testutil.Eventually(a.t, what, done, beforeDeadline, testutil.Showing(a.log.String))
}

// advance moves the fake clock. It panics outside of onFakeClock.
func advance(d time.Duration) {
	synctest.Wait()
	time.Sleep(d)
	synctest.Wait()
}

// tick waits until stored timestamps are in the past. SQLite's clock has a resolution of one millisecond.
func (a *app) tick() {
	began := time.Now()
	a.await("the clock", func() bool { return time.Since(began) > 2*time.Millisecond })
}

func (a *app) accept(m *message.Message) inboxstore.Outcome {
	results, err := a.store.AcceptOwn(a.t.Context(), inboxstore.Envelope{Consumer: a.consumer,
		Topic: "orders", Message: m, IdempotencyKey: m.Metadata["key"], OrderingKey: m.Metadata["order"]})
	require.NoError(a.t, err)
	return results[0].Outcome
}

// requireConflict requires that Accept rejects m as a different message with a known ID.
func (a *app) requireConflict(m *message.Message) {
	_, err := a.store.AcceptOwn(a.t.Context(), inboxstore.Envelope{Consumer: a.consumer, Message: m})
	require.ErrorIs(a.t, err, outboxstore.ErrConflict)
}

// fail delivers messages during an outage.
func (a *app) fail(b *broker, messages ...*message.Message) {
	a.t.Helper()
	a.down.Store(true)
	defer a.down.Store(false)
	b.send(messages...)
}

// kill makes each message retry, and then ends it with a copy that fails permanently.
func (a *app) kill(b *broker, messages ...*message.Message) {
	a.t.Helper()
	for _, m := range messages {
		a.fail(b, m)
		a.declined.Store(true)
		b.send(m)
		a.declined.Store(false)
	}
}

// failAccepted accepts a message during an outage, and waits until it is retrying or dead.
func (a *app) failAccepted(m *message.Message) {
	a.t.Helper()
	a.down.Store(true)
	defer a.down.Store(false)
	a.accept(m)
	a.await("the failure", func() bool { return a.attempts(m.UUID) > 0 || len(a.dead()) > 0 })
	if a.hasFakeClock {
		synctest.Wait() // the last failure is counted before the message is dead
	}
}

// postpone stores a failed message of a broker without running a router.
func (a *app) postpone(topic string, m *message.Message, wait time.Duration) {
	key := inbox.Key{Consumer: a.consumer, MessageID: m.UUID, Digest: knownid.Digest(m.UUID, m.Payload, m.Metadata)}
	_, _, err := inboxtest.Protocol(a.store).Postpone(a.t.Context(), delivery.Postponed{
		Key: key, UUID: m.UUID, Topic: topic,
		Payload: m.Payload, Metadata: m.Metadata, OrderingKey: m.Metadata["order"], Error: errDown.Error(),
	}, func(int) time.Duration { return wait })
	require.NoError(a.t, err)
}

// retry makes the waiting messages due.
func (a *app) retry() {
	if a.hasFakeClock {
		advance(pause * 5 / 4)
		return
	}
	a.changeAll(a.store.RetryAllNow)
}

// replay replays the dead messages in bulk, including the compensated ones.
func (a *app) replay() int {
	changed, err := a.store.ReplayAllDead(a.t.Context(), inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(a.t, err)
	return changed.Changed
}

func (a *app) changeAll(change func(context.Context, inboxstore.DeadFilter) (inboxstore.Changed, error)) int {
	changed, err := change(a.t.Context(), inboxstore.DeadFilter{})
	require.NoError(a.t, err)
	return changed.Changed
}

func (a *app) stored() inboxstore.Stored {
	s, err := a.store.Stored(a.t.Context(), a.consumer)
	require.NoError(a.t, err)
	return s
}

func (a *app) dead() []inboxstore.DeadRow {
	rows, err := a.store.ListDead(a.t.Context(), inboxstore.DeadFilter{})
	require.NoError(a.t, err)
	return rows
}

// drain waits until all stored messages are finished or dead.
func (a *app) drain() {
	a.t.Helper()
	testutil.EventuallyNoError(a.t, "an empty inbox", func() error {
		if s := a.stored(); s.Accepted+s.Leased+s.Waiting != 0 {
			return fmt.Errorf("stored: %+v", s)
		}
		return nil
	}, beforeDeadline)
	testutil.EventuallyEqual(a.t, "the hooks' commit callbacks", 0, a.openHooks.Load, beforeDeadline)
}

// finish drains the inbox, stops the routers and returns all effects in order.
func (a *app) finish() []string {
	a.t.Helper()
	a.drain()
	a.stop()
	return a.effects.all()
}
