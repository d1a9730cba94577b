package router_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// subscriberKind is a column of the tables of settings: a kind of subscriber, and the way in which its handler runs.
type subscriberKind string

const (
	onBroker       subscriberKind = "broker"
	onBrokerOnly   subscriberKind = "broker without an inbox"
	onGoChannel    subscriberKind = "GoChannel"
	onIntake       subscriberKind = "intake"
	onBatchHandler subscriberKind = "batch handler"
	onLeased       subscriberKind = "leased"
	onJoinedSQL    subscriberKind = "watermill-sql with Joiner"
	onThrottled    subscriberKind = "throttled"

	onInbox         subscriberKind = "inbox subscriber"
	onWrappedInbox  subscriberKind = "wrapped inbox subscriber"
	onHiddenInbox   subscriberKind = "hidden inbox subscriber"
	onParallelInbox subscriberKind = "inbox subscriber in Parallel"
	onCQRSInbox     subscriberKind = "inbox subscriber of cqrs"
	onLeasedInbox   subscriberKind = "leased inbox subscriber"
)

var (
	inboxKinds = []subscriberKind{onInbox, onWrappedInbox, onHiddenInbox, onParallelInbox, onCQRSInbox, onLeasedInbox}
	allKinds   = append([]subscriberKind{
		onBroker, onBrokerOnly, onGoChannel, onIntake, onBatchHandler, onLeased, onJoinedSQL, onThrottled,
	}, inboxKinds...)
)

// extendedUnlessMain leaves a cell of a table to the extended tier, unless it has the main kind of broker or of inbox
// subscriber.
func extendedUnlessMain(t *testing.T, kind subscriberKind) {
	if kind != onBroker && kind != onInbox {
		testutil.Extended(t)
	}
}

// fieldNames returns the names of the fields of T. A field that is a struct is replaced by its fields.
func fieldNames[T any]() (names []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if field.Type.Kind() != reflect.Struct {
			names = append(names, field.Name)
			continue
		}

		for _, nested := range reflect.VisibleFields(field.Type) {
			names = append(names, field.Name+"."+nested.Name)
		}
	}
	return names
}

var settingsDatabase = testutil.SQLiteTemplate{WAL: true, Prepare: func(db *sql.DB) error {
	ctx := context.Background()
	return errors.Join(migrate.Up(ctx, db, dialect.SQLite), migrate.Throttle(ctx, db, dialect.SQLite))
}}

// settingsCell runs the handler "billing" on one kind of subscriber. A test changes the settings and then calls start.
// It must run in a synctest bubble.
type settingsCell struct {
	t    *testing.T
	kind subscriberKind

	config router.Config
	own    router.SubscriberConfig
	inner  *router.SubscriberConfig    // the settings of a nested call of Configure, if any
	stored inboxstore.SubscriberConfig // the settings of an inbox subscriber

	handle     message.NoPublishHandlerFunc // may be nil
	middleware message.HandlerMiddleware    // may be nil
	nacks      bool                         // a subscriber decorator nacks every message

	router    *router.Router
	database  string
	inbox     *inboxstore.Store
	log       *testlog.Logger
	queue     *fake.Queue
	goChannel *gochannel.GoChannel
	stop      func() error

	runs, successes atomic.Int64
	called          atomic.Bool // for a setting that is a function
}

func newSettingsCell(t *testing.T, kind subscriberKind) *settingsCell {
	c := &settingsCell{
		t:         t,
		kind:      kind,
		stored:    inboxstore.SubscriberConfig{Consumer: "billing"},
		database:  settingsDatabase.Copy(t),
		log:       testlog.New(),
		queue:     fake.NewQueue(1, 10),
		goChannel: gochannel.NewGoChannel(gochannel.Config{}, nil),
	}

	work := c.openUnitOfWork()
	c.inbox = inboxstore.New(work)
	c.config = router.Config{
		Inbox:          c.inbox,
		Outbox:         outboxstore.New(work),
		Retry:          router.Retry{Tries: 1},
		AcceptWarnings: []string{"database_can_lose_messages"},
	}

	switch kind {
	case onBrokerOnly:
		c.config.EnableInbox = router.Off
	case onLeased, onLeasedInbox:
		c.own.Mode = router.Leased
	case onJoinedSQL:
		c.own.Joiner = noTransaction
	}

	return c
}

// openUnitOfWork opens a new pool on the cell's database, as another process would.
func (c *settingsCell) openUnitOfWork() *uow.UnitOfWork {
	db, err := sql.Open("sqlite", c.database+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=synchronous(OFF)")
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, db.Close()) })

	// Make transactions wait in the pool. The driver waits for SQLite's lock by the fake clock, which stands still while
	// any goroutine waits for a mutex. Watermill and database/sql can hold a mutex during that wait, so the test could hang.
	db.SetMaxOpenConns(1)

	return uow.New(uow.SQL(db), dialect.SQLite)
}

func (c *settingsCell) newSubscriber() message.Subscriber {
	switch c.kind {
	case onBroker, onBrokerOnly, onIntake, onBatchHandler, onLeased:
		return namedSubscriber{Subscriber: c.queue, name: "redisstream.Subscriber"}
	case onJoinedSQL:
		return namedSubscriber{Subscriber: fake.EndAtClose(c.queue), name: "sql.Subscriber"}
	case onGoChannel:
		return c.goChannel
	case onThrottled:
		throttled, err := throttle.NewSubscriber(c.inbox, throttle.Config{Consumer: "billing"})
		require.NoError(c.t, err)
		return throttled
	}

	stored, err := inboxstore.NewSubscriber(c.inbox, c.stored)
	require.NoError(c.t, err)

	switch c.kind {
	case onWrappedInbox:
		return wrapped{stored}
	case onHiddenInbox:
		return fake.SubscriberFunc(stored.Subscribe)
	case onParallelInbox:
		return router.Parallel(stored, 2)
	}
	return stored
}

// runHandler counts the run, and calls c.handle.
func (c *settingsCell) runHandler(msg *message.Message) error {
	c.runs.Add(1)
	if c.handle != nil {
		if err := c.handle(msg); err != nil {
			return err
		}
	}

	c.successes.Add(1)
	return nil
}

func (c *settingsCell) addHandler(subscriber message.Subscriber) {
	switch c.kind {
	case onIntake:
		intake := throttle.Intake(c.inbox, "target", nil)
		c.router.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
			if err := c.runHandler(msg); err != nil {
				return err
			}
			return intake(msg)
		})

	case onBatchHandler:
		c.router.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{},
			func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
				for _, msg := range batch {
					err = errors.Join(err, c.runHandler(msg))
				}
				return nil, err
			})

	case onCQRSInbox:
		c.addCQRSHandler(subscriber)

	default:
		c.router.AddConsumerHandler("billing", "orders", subscriber, c.runHandler)
	}
}

func (c *settingsCell) addCQRSHandler(subscriber message.Subscriber) {
	processor, err := cqrs.NewEventProcessorWithConfig(c.router.Router, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return "orders", nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		Marshaler: cqrs.JSONMarshaler{GenerateName: cqrs.StructName},
	})
	require.NoError(c.t, err)

	require.NoError(c.t, processor.AddHandlers(cqrs.NewEventHandler("billing", func(ctx context.Context, _ *event) error {
		return c.runHandler(cqrs.OriginalMessageFromCtx(ctx))
	})))
}

// start runs the router until the test ends, and returns the error with which it rejects the settings.
func (c *settingsCell) start() (err error) {
	c.router, err = router.New(c.config, c.log)
	if err != nil {
		return err
	}
	if c.middleware != nil {
		c.router.AddMiddleware(c.middleware)
	}

	if c.nacks {
		c.router.AddSubscriberDecorators(fake.Relay(func(msg *message.Message, _ chan<- *message.Message) { msg.Nack() }))
	}

	subscriber := c.newSubscriber()
	if c.inner != nil {
		subscriber = router.Configure(subscriber, *c.inner)
	}
	c.addHandler(router.Configure(subscriber, c.own))

	c.stop, err = startInBubble(c.t, c.router)
	return err
}

// startInBubble runs r until the test ends or calls stop. It returns the error of a failed startup.
func startInBubble(t *testing.T, r *router.Router) (stop func() error, err error) {
	result := make(chan error, 1)
	go func() { result <- r.Run(context.Background()) }()
	t.Cleanup(func() { require.NoError(t, r.Close()) })

	select {
	case err := <-result:
		return nil, err
	case <-time.After(time.Second):
		require.True(t, r.IsRunning())
		return r.Close, nil
	}
}

// deliver sends the message "m" on the subscriber's usual path, and lets a few seconds pass.
func (c *settingsCell) deliver() {
	switch c.kind {
	case onBroker, onBrokerOnly, onIntake, onBatchHandler, onLeased, onJoinedSQL:
		c.queue.Send("m")
	case onGoChannel:
		require.NoError(c.t, c.goChannel.Publish("orders", message.NewMessage("m", nil)))
	default:
		c.accept(c.inbox, "m")
	}

	time.Sleep(3 * time.Second)
}

// accept stores a message for each ID, and waits until the router is idle.
func (c *settingsCell) accept(store *inboxstore.Store, ids ...string) {
	var envelopes []inboxstore.Envelope
	for _, id := range ids {
		msg := message.NewMessage(id, []byte("{}"))
		msg.Metadata.Set("name", "event") // for cqrs
		envelopes = append(envelopes, inboxstore.Envelope{
			Consumer: cmp.Or(c.own.Consumer, "billing"),
			Message:  msg,
		})
	}

	// The store may have another pool, which must not compete with the router for SQLite's lock; see openUnitOfWork.
	synctest.Wait()

	_, err := store.AcceptOwn(c.t.Context(), envelopes...)
	require.NoError(c.t, err)
	synctest.Wait()
}

// acceptBacklog accepts more messages than the handler claims by default.
func (c *settingsCell) acceptBacklog() {
	var ids []string
	for i := range 40 {
		ids = append(ids, fmt.Sprint("m", i))
	}
	c.accept(c.inbox, ids...)
	time.Sleep(time.Second)
}

// failFirst makes the first n runs of the handler fail.
func (c *settingsCell) failFirst(n int64) {
	c.handle = func(*message.Message) error {
		if c.runs.Load() <= n {
			return errPlanned
		}
		return nil
	}
}

// requirePlan checks a field of the log line that lists the handler's effective settings.
func (c *settingsCell) requirePlan(field string) {
	c.t.Helper()
	require.True(c.t, c.log.Has("info", "Handler plan", " "+field), "want %s in:\n%s", field, c.log)
}

func (c *settingsCell) counts() inboxstore.Stored {
	counts, err := c.inbox.Stored(c.t.Context(), "billing")
	require.NoError(c.t, err)
	return counts
}

func (c *settingsCell) isProcessed(key inbox.Key) bool {
	seen, err := inboxtest.Protocol(c.inbox).Seen(c.t.Context(), key)
	require.NoError(c.t, err)
	return seen
}

// leaseLeft returns the remaining time of the lease on the running message "m".
func (c *settingsCell) leaseLeft() time.Duration {
	found, err := c.inbox.Find(c.t.Context(), inbox.Lookup{Consumer: "billing", MessageID: "m"})
	require.NoError(c.t, err)
	require.NotEmpty(c.t, found)
	return found[0].Until.Sub(found[0].Now)
}
