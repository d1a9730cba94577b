package router_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func requireNeverRan(t *testing.T, r *router.Router) {
	t.Helper()
	require.False(t, r.IsRunning())

	select {
	case <-r.Running():
		t.Fatal("Running is closed")
	default:
	}
}

func TestA27_FailedStartupIsNotRunning(t *testing.T) {
	t.Run("rejected warning", func(t *testing.T) {
		b := newBench(t, withoutOutbox)
		b.AddHandler("h", "in", b.subscriber(), "out", nil, message.PassthroughHandler)

		require.ErrorContains(t, b.failedStartup(t), "publish_topic_without_outbox")
		requireNeverRan(t, b.Router)
	})

	t.Run("failed subscription", func(t *testing.T) {
		b := newBench(t)
		failing := fake.SubscriberFunc(func(context.Context, string) (<-chan *message.Message, error) { return nil, errPlanned })
		b.AddConsumerHandler("healthy", "in", b.subscriber(), doNothing)
		b.AddConsumerHandler("failing", "in", failing, doNothing)

		require.ErrorIs(t, b.failedStartup(t), errPlanned)
		requireNeverRan(t, b.Router)
	})
}

func TestA27_RouterWhoseSubscriptionEndsImmediatelyHasRun(t *testing.T) {
	ended := make(chan *message.Message)
	close(ended)
	b := newBench(t)
	b.AddConsumerHandler("h", "in", fake.ManualSubscription(ended), doNothing)

	require.NoError(t, b.Run(t.Context()))
	require.True(t, b.IsRunning())
}

// errDriverCanceled is how a driver can report a canceled call, without wrapping the context's error.
var errDriverCanceled = errors.New("canceling statement due to user request")

// stoppingDatabase calls stop in its call number stopAt, and fails every call whose context is canceled.
type stoppingDatabase struct {
	uow.Beginner
	stopAt int64
	stop   func()
	calls  atomic.Int64
}

func (d *stoppingDatabase) call(ctx context.Context) error {
	if d.calls.Add(1) == d.stopAt {
		d.stop()
		return errDriverCanceled
	}
	if ctx.Err() != nil {
		return errDriverCanceled
	}
	return nil
}

func (d *stoppingDatabase) Ping(ctx context.Context) error {
	if err := d.call(ctx); err != nil {
		return err
	}
	return d.Beginner.Ping(ctx)
}

func (d *stoppingDatabase) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	if err := d.call(ctx); err != nil {
		return nil, err
	}
	return d.Beginner.Begin(ctx, opts)
}

func TestA20_StopAtAnyQueryOfTheStartupIsNoError(t *testing.T) {
	db := openSQLite(t)

	// The signal comes one call later each time, until the router starts before it.
	started := false
	for stopAt := int64(1); !started; stopAt++ {
		ctx, cancel := context.WithCancel(t.Context())
		work := uow.New(&stoppingDatabase{Beginner: uow.SQLX(db), stopAt: stopAt, stop: cancel}, dialect.SQLite)
		b := newBench(t, withSQLInbox(work), func(c *router.Config) { c.Service = "shop" })
		b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)

		result := make(chan error, 1)
		go func() { result <- b.Run(ctx) }()
		select {
		case <-ctx.Done():
		case <-b.Running():
		}
		cancel()

		require.NoError(t, testutil.Receive(t, "the result of Run", result), "stopped at call %d", stopAt)
		started = b.IsRunning()
	}
}

func TestA20_StopBeforeTheChecksClosesTheSubscribers(t *testing.T) {
	b := newBench(t, withSQLInbox(uow.New(uow.SQLX(openSQLite(t)), dialect.SQLite)))
	b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	require.NoError(t, b.Run(ctx))

	requireNeverRan(t, b.Router)
	assert.ErrorContains(t, b.broker.Publish("in", message.NewMessage("1", nil)), "closed")
}

func TestA20_SubscriptionThatFailsBecauseOfAStopIsNoError(t *testing.T) {
	for range 20 { // the router sees either the signal or the error first
		ctx, cancel := context.WithCancel(t.Context())
		b := newBench(t)
		interrupted := fake.SubscriberFunc(func(context.Context, string) (<-chan *message.Message, error) {
			cancel()
			return nil, errDriverCanceled
		})
		b.AddConsumerHandler("h", "in", interrupted, doNothing)

		require.NoError(t, b.Run(ctx))
		requireNeverRan(t, b.Router)
	}
}
