//go:build extended

package patterns

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// run describes a run of a pattern's program. The test passes it to the child process.
type run struct {
	Pattern, Dir        string
	Ours, Strict, Kills bool
	Accepts             string // a warning, if any
}

// anyRouter has the methods that this library's router overrides.
type anyRouter interface {
	AddHandler(name, topic string, subscriber message.Subscriber, publishTopic string, publisher message.Publisher, fn message.HandlerFunc) *message.Handler
	AddConsumerHandler(name, topic string, subscriber message.Subscriber, fn message.NoPublishHandlerFunc) *message.Handler
	RunHandlers(ctx context.Context) error
	Run(ctx context.Context) error
}

// app is the process in which a program runs. It panics on an unexpected error.
type app struct {
	run
	anyRouter
	embedded *message.Router
	broker   *journal
	logger   watermill.LoggerAdapter
	db       *sql.DB
	work     *uow.UnitOfWork
	inbox    *inboxstore.Store
	outbox   *outboxstore.Store
	// publisher is the broker on plain Watermill. On our router it is the outbox, as after step 4 of the guide.
	publisher message.Publisher

	ctx     context.Context
	running []func() // called once the router runs
}

var errPlanned = errors.New("planned failure")

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func openDatabase(dir string) *sql.DB {
	db := must(sql.Open("sqlite", "file:"+filepath.Join(dir, "db")+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"))
	db.SetMaxOpenConns(4)
	db.SetMaxIdleConns(4)
	return db
}

func openApp(r run) *app {
	a := &app{run: r, broker: openJournal(filepath.Join(r.Dir, "journal")), db: openDatabase(r.Dir)}
	a.work = uow.New(uow.SQL(a.db), dialect.SQLite)
	a.inbox = inboxstore.New(a.work)
	a.outbox = outboxstore.New(a.work)
	a.logger = eventLogger{watermill.NewStdLogger(false, false), a.broker}
	return a
}

// newRouter returns Watermill's router or ours.
func (a *app) newRouter(configure func(*app, *router.Config)) (anyRouter, *message.Router) {
	if !a.Ours {
		plain := must(message.NewRouter(message.RouterConfig{}, a.logger))
		return plain, plain
	}

	cfg := router.Config{
		Inbox: a.inbox, Outbox: a.outbox, Publisher: a.broker, Strict: a.Strict,
		AcceptWarnings: []string{"database_can_lose_messages"}, // synchronous is off
		Retry:          router.Retry{Interval: time.Millisecond, Pauses: []time.Duration{time.Millisecond, time.Millisecond}},
		Accepted:       inboxstore.SubscriberConfig{Poll: 50 * time.Millisecond, Lease: 300 * time.Millisecond},
		Forwarder:      outboxstore.ForwarderConfig{Poll: 50 * time.Millisecond, Lease: 300 * time.Millisecond},
	}

	if a.Accepts != "" {
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, a.Accepts)
	}
	if configure != nil {
		configure(a, &cfg)
	}

	ours := must(router.New(cfg, a.logger))
	return ours, ours.Router
}

// serve runs the program until no work is left.
func (a *app) serve(p pattern) {
	a.broker.beforeAck = func(e entry) { // after the commit
		if strings.Contains(e.UUID, "id-c") {
			a.killOnce("ack")
		}
	}

	a.publisher = a.broker
	if a.Ours {
		a.publisher = a.outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	a.ctx = ctx
	a.anyRouter, a.embedded = a.newRouter(p.configure)
	p.program(a)

	go func() {
		<-a.embedded.Running()
		for _, fn := range a.running {
			fn()
		}
		a.awaitIdle()
		cancel()
	}()

	if err := a.Run(ctx); err != nil {
		fmt.Println(err)
		a.broker.mark("result:run-failed")
	}
}

// awaitIdle checks the inbox, the outbox and the broker in the order in which work passes through them.
func (a *app) awaitIdle() {
	for ; ; time.Sleep(5 * time.Millisecond) {
		idle, before := a.broker.idle()
		if !idle {
			continue
		}

		if a.Ours {
			var pending int64
			for _, b := range must(a.inbox.Backlog(context.Background())) {
				pending += b.Pending
			}

			if stats := must(a.outbox.Stats(context.Background())); pending+stats.Pending+stats.Leased > 0 {
				time.Sleep(30 * time.Millisecond)
				continue
			}
		}

		if _, after := a.broker.idle(); after == before {
			return
		}
	}
}

func (a *app) killOnce(where string) {
	if a.Kills && a.first("kill at "+where) {
		a.broker.mu.Lock() // no entry is torn
		check(must(os.FindProcess(os.Getpid())).Kill())
		select {}
	}
}

// first reports whether this is the first call with name in any process of the run.
func (a *app) first(name string) bool { return a.broker.mark(name) == 1 }

// note adds text to the run's result, outside any transaction. Equal notes count once.
func (a *app) note(text string) { a.broker.mark("result:" + text) }

func (a *app) subscriber(name string) message.Subscriber { return group{a.broker, name} }

// start runs a component with its own router, and waits until it has subscribed.
func (a *app) start(run func(context.Context) error, running func() chan struct{}) {
	go func() { check(run(a.ctx)) }()
	<-running()
}

type execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// write is a handler's effect. It uses the pool on plain Watermill, and the transaction on our router.
func (a *app) write(ctx context.Context, effect string) error {
	if !a.Ours { // after an early ack, the shutdown could cancel the write
		ctx = context.WithoutCancel(ctx)
	}

	db, err := uow.TxOr[execer](ctx, a.work, a.db)
	if err != nil {
		return err
	}

	if _, err = db.ExecContext(ctx, `INSERT INTO effects (effect) VALUES (?)`, effect); err == nil && strings.HasSuffix(effect, "b") {
		a.killOnce("write") // before the commit
	}

	return err
}

// store is a handler that writes the payload.
func (a *app) store(msg *message.Message) error { return a.write(msg.Context(), string(msg.Payload)) }

// failing returns a handler like store that first fails the message "a" n times.
func (a *app) failing(n int) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		if string(msg.Payload) == "a" && a.broker.mark("failure") <= n {
			return errPlanned
		}
		return a.store(msg)
	}
}

// consume adds a handler of the topic "in".
func (a *app) consume(fn message.NoPublishHandlerFunc, middlewares ...message.HandlerMiddleware) {
	a.embedded.AddMiddleware(middlewares...)
	a.AddConsumerHandler("handler", "in", a.subscriber("handler"), fn)
}

// transform adds a handler from the topic "in" to the topic "out".
func (a *app) transform(fn message.HandlerFunc, middlewares ...message.HandlerMiddleware) {
	a.embedded.AddMiddleware(middlewares...)
	a.AddHandler("handler", "in", a.subscriber("handler"), "out", a.broker, fn)
}

// echo is a handler that returns the payload in a new message.
func echo(msg *message.Message) ([]*message.Message, error) {
	return []*message.Message{message.NewMessage(watermill.NewUUID(), msg.Payload)}, nil
}

// eventLogger records the event of each log line in the journal.
type eventLogger struct {
	watermill.LoggerAdapter
	journal *journal
}

func (l eventLogger) record(level string, fields watermill.LogFields) {
	if event, ok := fields["event"].(string); ok {
		l.journal.mark(level + ":" + event)
	}
}

func (l eventLogger) Error(msg string, err error, fields watermill.LogFields) {
	l.record("error", fields)
	l.LoggerAdapter.Error(msg, err, fields)
}

func (l eventLogger) Info(_ string, fields watermill.LogFields)  { l.record("info", fields) }
func (l eventLogger) Debug(_ string, fields watermill.LogFields) { l.record("debug", fields) }

func (l eventLogger) With(fields watermill.LogFields) watermill.LoggerAdapter {
	return eventLogger{l.LoggerAdapter.With(fields), l.journal}
}
