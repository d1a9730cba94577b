//go:build extended

package faults

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// These variables make the test binary run pointProcess instead of the tests.
const (
	pointVariable   = "WATERMILL_INBOX_TEST_POINT"
	kindVariable    = "WATERMILL_INBOX_TEST_KIND"
	variantVariable = "WATERMILL_INBOX_TEST_VARIANT"
	driverVariable  = "WATERMILL_INBOX_TEST_DRIVER"
	dsnVariable     = "WATERMILL_INBOX_TEST_DSN"
)

var errFault = errors.New("the fault")

// fault is a failure that is injected once, at the given point.
type fault struct {
	point, kind string
	fired       atomic.Bool
	later       atomic.Bool        // disables the fault until the handler has failed
	stop        context.CancelFunc // stops the router
}

// at injects the fault if point matches and the fault has not fired yet.
func (f *fault) at(point string) error {
	if point != f.point || f.later.Load() || !f.fired.CompareAndSwap(false, true) {
		return nil
	}

	fmt.Println("fired")

	switch f.kind {
	case "crash":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // wait for the signal
	case "error":
		return errFault
	case "panic":
		panic(errFault)
	case "context end":
		f.stop()
	}

	return nil
}

// crashesElsewhere reports whether the fault is a crash at a step outside the forwarder.
func (f *fault) crashesElsewhere() bool {
	return f.kind == "crash" && !slices.Contains(forwarderPoints, f.point) // ignores fired, because SIGKILL may still be pending
}

// losesClaim reports whether the result of the next nonempty claim will be lost while this process keeps running.
func (f *fault) losesClaim() bool {
	return f.kind == "error" && f.point == "after claim" && !f.fired.Load()
}

// pointProcess delivers one message until it is acknowledged, and then once more to simulate a lost ack. It waits
// until the reply is published.
func pointProcess() int {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	f := &fault{point: os.Getenv(pointVariable), kind: os.Getenv(kindVariable), stop: stop}
	db, err := sql.Open(os.Getenv(driverVariable), os.Getenv(dsnVariable))
	if err != nil {
		fmt.Println(err)
		return 1
	}

	db.SetMaxIdleConns(16) // the default closes most connections after each transaction
	d := dialect.Postgres
	if os.Getenv(driverVariable) == "sqlite" {
		d = dialect.SQLite
	}

	p := &program{db: db, work: uow.New(faultyBeginner{uow.SQL(db), f}, d), fault: f}
	r, err := variants[os.Getenv(variantVariable)](p)
	if err == nil {
		p.finish = stop
		r.AddMiddleware(p.beforeAck)
		err = r.Run(ctx)
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}

	return 0
}

// program is the service under test, in its correct form or with one deliberate bug.
type program struct {
	db     *sql.DB
	work   *uow.UnitOfWork
	fault  *fault
	finish context.CancelFunc
	away   atomic.Int32                                // number of handler calls that must still fail
	around func(message.Subscriber) message.Subscriber // optional wrapper for the broker
}

// library builds the program on the library's router. The optional change modifies the correct configuration.
func (p *program) library(change func(*router.Config)) (runnable, error) {
	cfg := router.Config{
		UnitOfWork: p.work, Inbox: inboxstore.New(p.work), Outbox: faultySource{outboxstore.New(p.work), p.fault},
		Publisher: p.publisher(), Retry: router.Retry{Tries: 2, Interval: time.Millisecond, Pauses: []time.Duration{10 * time.Millisecond}, MaxAttempts: 5},
		Forwarder: outboxstore.ForwarderConfig{
			Lease: time.Minute, Poll: 20 * time.Millisecond, MinRetry: time.Millisecond, MaxPause: 100 * time.Millisecond,
			DrainTimeout: time.Minute,
		},
		CloseTimeout:   time.Minute,
		AcceptWarnings: []string{"middleware_misses_output"}, // beforeAck only injects a fault
	}

	if change != nil {
		change(&cfg)
	}

	r, err := router.New(cfg, watermill.NewStdLogger(false, false))
	if err == nil {
		r.AddHandler("consumer", "in", p.broker(), "out", nil, p.unlessAway(handle(p.fault)))
	}

	return r, err
}

// unlessAway fails the first p.away calls of the handler. The first failure enables a deferred fault.
func (p *program) unlessAway(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if p.away.Add(-1) >= 0 {
			p.fault.later.Store(false)
			return nil, errors.New("away")
		}
		return next(msg)
	}
}

func (p *program) beforeAck(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err == nil {
			err = p.fault.at("before ack")
		}
		return produced, err
	}
}

func (p *program) publisher() message.Publisher { return &faultyPublisher{db: p.db, fault: p.fault} }

func (p *program) broker() message.Subscriber {
	broker := fake.Serve(p.redeliver)
	if p.around != nil {
		return p.around(broker)
	}

	return broker
}

// redeliver delivers one message until it is acked twice, and finishes the program once the reply is forwarded.
func (p *program) redeliver(ctx context.Context, out chan<- *message.Message) {
	for acks := 0; acks < 2; {
		msg := message.NewMessageWithContext(context.WithValue(ctx, delivering{}, true), "m", []byte("{}"))
		select {
		case out <- msg:
		case <-ctx.Done():
			return
		}

		select {
		case <-msg.Acked():
			acks++
			_ = p.fault.at("after ack")
		case <-msg.Nacked():
		}
	}

	if forwarded(ctx, p.db) {
		fmt.Println("drained")
		p.finish()
	}
}

// handle returns a handler that writes an effect and returns a reply.
func handle(f *fault) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if does, ok := msg.Context().Value(companyKey{}).(func()); ok {
			does()
			return nil, nil
		}

		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return nil, err
		}

		if _, err := tx.ExecContext(msg.Context(), `INSERT INTO effects (id) VALUES ('m')`); err != nil {
			return nil, err
		}

		return []*message.Message{message.NewMessage("answer", nil)}, f.at("after handler")
	}
}

// forwarded waits until the outbox and the durable inbox are drained. It returns false if ctx is canceled first.
func forwarded(ctx context.Context, db *sql.DB) bool {
	for ctx.Err() == nil {
		var n int
		if err := db.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM outbox_messages WHERE state NOT IN ('forwarded', 'canceled'))
			+ (SELECT count(*) FROM inbox_stored WHERE state IN ('accepted', 'leased'))`).Scan(&n); err == nil && n == 0 {
			return true
		}
		time.Sleep(time.Millisecond)
	}

	return false
}

// delivering is the context key that distinguishes a delivery's transaction from other transactions.
type delivering struct{}

// faultyBeginner injects faults into the transaction of a delivery.
type faultyBeginner struct {
	uow.Beginner
	fault *fault
}

func (b faultyBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	if ctx.Value(delivering{}) == nil {
		return b.Beginner.Begin(ctx, opts)
	}

	if err := b.fault.at("before begin"); err != nil {
		return nil, err
	}

	conn, err := b.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}

	failed := true
	defer func() { // like a real driver, release the connection after an error or panic
		if failed {
			_ = conn.Rollback(context.WithoutCancel(ctx))
		}
	}()

	if err := b.fault.at("after begin"); err != nil {
		return nil, err
	}

	failed = false
	return &faultyConn{Conn: conn, fault: b.fault}, nil
}

type faultyConn struct {
	uow.Conn
	fault  *fault
	staged bool
}

// Query injects the fault after the store's first query, which inserts the inbox row.
func (c *faultyConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	if err != nil || c.staged {
		return rows, err
	}

	c.staged = true
	failed := true
	defer func() {
		if failed {
			_ = rows.Close()
		}
	}()

	if err := c.fault.at("after stage"); err != nil {
		return nil, err
	}

	failed = false
	return rows, nil
}

func (c *faultyConn) Commit(ctx context.Context) error {
	if err := c.fault.at("before commit"); err != nil {
		_ = c.Rollback(ctx)
		return err
	}
	if err := c.Conn.Commit(ctx); err != nil {
		return err
	}
	return c.fault.at("after commit") // the commit succeeded, but the caller may see a failure
}

// faultySource injects faults into the forwarder's database calls.
type faultySource struct {
	*outboxstore.Store
	fault *fault
}

func (s faultySource) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if err := s.fault.at("before claim"); err != nil {
		return nil, err
	}

	if s.fault.crashesElsewhere() {
		return nil, nil // keep the forwarder idle, so that the crash cannot interrupt it at a random step
	}
	if s.fault.losesClaim() {
		request.Lease = time.Second // the test waits for this lost lease to expire; other leases must outlast a slow machine
	}

	rows, err := s.Store.Claim(ctx, request)
	if err == nil && len(rows) > 0 {
		if err := s.fault.at("after claim"); err != nil {
			return nil, err
		}
	}

	return rows, err
}

func (s faultySource) Complete(ctx context.Context, leases []outboxstore.Lease, keep bool) (int, error) {
	if err := s.fault.at("before complete"); err != nil {
		return 0, err
	}
	n, err := s.Store.Complete(ctx, leases, keep)
	if err == nil {
		err = s.fault.at("after complete")
	}
	return n, err
}

// faultyPublisher simulates the destination broker with a table.
type faultyPublisher struct {
	db    *sql.DB
	fault *fault
}

func (p *faultyPublisher) Publish(_ string, messages ...*message.Message) error {
	if err := p.fault.at("before publish"); err != nil {
		return err
	}

	for _, msg := range messages {
		if _, err := p.db.ExecContext(context.Background(), `INSERT INTO published (id) VALUES ('`+msg.UUID+`')`); err != nil {
			return err
		}
	}

	return p.fault.at("after publish")
}

func (*faultyPublisher) Close() error { return nil }
