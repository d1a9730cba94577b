package single_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// flakyDatabase is a database that is intermittently unavailable. The counters begin, commit and ping hold the remaining
// failures of each operation.
type flakyDatabase struct {
	uow.Beginner
	fault               error
	begin, commit, ping atomic.Int32
	begun               atomic.Int32
}

// always is the value of a counter whose operation never succeeds.
const always = -1

// newFlakyDatabase makes the bench use a database that works until the test sets a counter.
func newFlakyDatabase(b *stagetest.Bench) *flakyDatabase {
	f := &flakyDatabase{Beginner: uow.SQL(b.DB), fault: &net.OpError{Op: "dial", Err: io.EOF}}
	b.UseDriver(f)
	return f
}

// takeFailure reports whether the operation should fail, and decrements left if it is positive.
func takeFailure(left *atomic.Int32) bool {
	for {
		n := left.Load()
		if n <= 0 {
			return n < 0
		}
		if left.CompareAndSwap(n, n-1) {
			return true
		}
	}
}

func (f *flakyDatabase) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	f.begun.Add(1)
	if takeFailure(&f.begin) {
		return nil, f.fault
	}
	conn, err := f.Beginner.Begin(ctx, opts)
	return flakyConn{Conn: conn, of: f}, err
}

func (f *flakyDatabase) Ping(ctx context.Context) error {
	if takeFailure(&f.ping) {
		return f.fault
	}
	return f.Beginner.Ping(ctx)
}

type flakyConn struct {
	uow.Conn
	of *flakyDatabase
}

func (c flakyConn) Commit(ctx context.Context) error {
	if takeFailure(&c.of.commit) {
		return errors.Join(driver.ErrBadConn, c.Rollback(ctx))
	}
	return c.Conn.Commit(ctx)
}

// Waiting for the database happens inside the retry and dead-letter middlewares, which must not see the outage.
func TestA19_DatabaseThatIsAwayIsWaitedFor(t *testing.T) {
	for name, fault := range map[string]error{
		"unreachable": &net.OpError{Op: "dial", Err: io.EOF},
		"no conn":     driver.ErrBadConn,
		"read-only":   sqliteReadOnly,
		"disk full":   sqliteFull,
		"any other":   stagetest.ErrPlanned, // a failure to begin is never caused by the message
	} {
		t.Run(name, func(t *testing.T) {
			b := stagetest.NewBench(t)
			f := newFlakyDatabase(b)
			f.fault = fault

			s := stagetest.StartRouter(t, stagetest.WriteEffect, b.FullChain(t, func(c *middleware.ChainConfig) {
				c.DeadLetterPublisher = fake.Forbidden(t)
				c.Retry.Interval = time.Hour
				c.DeadLetterTopic = "dead"
			})...)
			s.RequireAcked(t, "first", "the chain checks its database")
			f.begun.Store(0)
			f.begin.Store(12)

			s.RequireAcked(t, "m")

			require.Equal(t, int32(13), f.begun.Load())
			b.RequireEffects(t, "first", "m")
			logged := b.Log.Count("error", "Database is away", "message_uuid=m", "consumer=consumer", "next_try_in=")
			require.Equal(t, 10, logged, "further retries wait for a summary: %s", b.Log)
			b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 2})
		})
	}
}

func TestA19_WaitEndsWithTheDeliveryOrTheRouter(t *testing.T) {
	b := stagetest.NewBench(t)
	f := newFlakyDatabase(b)
	f.begin.Store(always)
	closing := make(chan struct{})
	b.TxConfig.Closing = closing
	b.TxConfig.WaitInitial = time.Hour
	b.TxConfig.WaitMax = time.Hour

	handler := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))

	for name, end := range map[string]func(cancel func()){
		"delivery": func(cancel func()) { cancel() },
		"router":   func(func()) { close(closing) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			before := f.begun.Load()
			result := make(chan error, 1)
			go func() {
				_, err := handler(message.NewMessageWithContext(ctx, "m", nil))
				result <- err
			}()

			testutil.Eventually(t, "an attempt to begin a transaction", func() bool { return f.begun.Load() > before },
				testutil.Showing(b.Log.String))
			end(cancel)

			// The error depends on the step at which the cancellation is noticed.
			err := testutil.Receive(t, "the end of the delivery", result)
			require.True(t, errors.Is(err, inbox.ErrInterrupted) || errors.Is(err, context.Canceled), "%v", err)
		})
	}
}

// expiringContext is a context that is canceled after a number of calls to Err.
type expiringContext struct {
	context.Context
	cancel context.CancelFunc
	left   atomic.Int32
}

func (c *expiringContext) Err() error {
	if c.left.Add(-1) < 0 {
		c.cancel()
	}
	return c.Context.Err()
}

func TestA19_CancellationAtAnyPointOfAnOutageInterrupts(t *testing.T) {
	b := stagetest.NewBench(t)
	newFlakyDatabase(b).begin.Store(always)
	b.TxConfig.WaitInitial = time.Microsecond
	b.TxConfig.WaitMax = time.Microsecond

	handler := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
	for calls := range int32(20) {
		ctx := &expiringContext{}
		ctx.Context, ctx.cancel = context.WithCancel(t.Context())
		ctx.left.Store(calls)
		_, err := handler(message.NewMessageWithContext(ctx, "m", nil))
		require.ErrorIs(t, err, inbox.ErrInterrupted, "after %d calls", calls)
	}
}

// A handler that exceeds the server's idle timeout loses its connection on every run. Treating that as an outage
// would retry the message indefinitely.
func TestA19_ConnectionLostThreeTimesIsCharged(t *testing.T) {
	b := stagetest.NewBench(t)
	f := newFlakyDatabase(b)
	f.commit.Store(always)
	runs := 0
	handler := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		return stagetest.WriteEffect(msg)
	}))

	err := stagetest.Call(t, handler, "m")
	require.ErrorIs(t, err, uow.ErrOutcomeUnknown)
	require.ErrorContains(t, err, "was lost 3 times")
	require.False(t, inbox.Transient(err), "the retry policy and the dead-letter path are to see it")
	require.Equal(t, 3, runs)
	b.RequireEffects(t)

	f.commit.Store(2) // two lost connections are still treated as a network problem
	require.NoError(t, stagetest.Call(t, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)), "m"))
	b.RequireEffects(t, "m")
}

// A8: the commit succeeds, but its response is lost. The retry finds the inbox row and skips the handler.
func TestA8_LostAnswerOfACommitIsNoSecondEffect(t *testing.T) {
	b := stagetest.NewBench(t)
	f := newFlakyDatabase(b)
	lost := &losesAnswer{flakyDatabase: f}
	b.UseDriver(lost)
	lost.left.Store(1)

	runs := 0
	handler := b.WithInbox(stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		return stagetest.WriteEffect(msg)
	}))

	require.NoError(t, stagetest.Call(t, handler, "m"))
	require.Equal(t, 1, runs)
	b.RequireEffects(t, "m")
}

// losesAnswer is a database whose commits succeed but report a broken connection, until left reaches zero.
type losesAnswer struct {
	*flakyDatabase
	left atomic.Int32
}

func (l *losesAnswer) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := l.flakyDatabase.Begin(ctx, opts)
	return losesAnswerConn{Conn: conn, of: l}, err
}

type losesAnswerConn struct {
	uow.Conn
	of *losesAnswer
}

func (c losesAnswerConn) Commit(ctx context.Context) error {
	err := c.Conn.Commit(ctx)
	if takeFailure(&c.of.left) {
		return errors.Join(err, driver.ErrBadConn)
	}
	return err
}

// A network error from another service is a handler failure if the database responds to a ping. If the ping fails
// too, the cause is ambiguous, so the delivery waits and is retried.
func TestA19_NetworkErrorOfTheHandlersOwn(t *testing.T) {
	b := stagetest.NewBench(t)
	f := newFlakyDatabase(b)
	own := &net.OpError{Op: "dial", Err: errors.New("the other service is away")}
	runs := 0

	handler := b.WithInbox(stagetest.WithoutOutput(func(*message.Message) error {
		runs++
		return own
	}))

	t.Run("the database responds", func(t *testing.T) {
		require.Equal(t, own, stagetest.Call(t, handler, "m"))

		require.Equal(t, 1, runs)
		require.Zero(t, b.Log.Count("error"))
	})

	t.Run("three pings fail", func(t *testing.T) {
		f.ping.Store(3)
		runs = 0

		require.Equal(t, own, stagetest.Call(t, handler, "m"))

		require.Equal(t, 4, runs)
	})
}

// A missing inbox table is not a handler failure: the delivery waits until the table exists.
func TestA19_StoreThatFailsIsWaitedFor(t *testing.T) {
	b := stagetest.NewBench(t)
	_, err := b.DB.Exec(`ALTER TABLE inbox_messages RENAME TO elsewhere`)
	require.NoError(t, err)

	result := make(chan error, 1)
	handler := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
	go func() {
		_, err := handler(message.NewMessageWithContext(t.Context(), "m", nil))
		result <- err
	}()

	testutil.Eventually(t, "the log line about the missing table", func() bool {
		return b.Log.Has("error", "Tables are missing", "no such table")
	}, testutil.Showing(b.Log.String))
	_, err = b.DB.Exec(`ALTER TABLE elsewhere RENAME TO inbox_messages`)
	require.NoError(t, err)
	require.NoError(t, testutil.Receive(t, "the end of the delivery", result))
	b.RequireEffects(t, "m")
}

// Errors that waiting cannot fix are returned immediately, even while the database is unavailable.
func TestA19_ErrorsThatAreNotInfrastructure(t *testing.T) {
	b := stagetest.NewBench(t)
	f := newFlakyDatabase(b)
	f.ping.Store(always)

	for _, fault := range []error{inbox.ErrInFlight, inbox.ErrPhantom, inbox.ErrInterrupted} {
		wrapped := fmt.Errorf("somewhere: %w", fault)
		handler := middleware.UnitOfWork(b.Work, b.TxConfig)(stagetest.Returning(wrapped))
		require.Equal(t, wrapped, stagetest.Call(t, handler, "m"))
	}
}
