package router_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// addBacklog adds a handler without a timeout that takes one second per message.
func (b *bench) addBacklog(done *atomic.Int64) {
	b.AddConsumerHandler("reports", "reports", b.subscriber(), takingTime(time.Second, done))
}

// queueReports makes the next transaction on a pool of two wait for n seconds.
func (b *bench) queueReports(t *testing.T, prefix string, n int) {
	for i := range n {
		b.publish(t, "reports", fmt.Sprint(prefix, i))
	}
	synctest.Wait()
}

func TestB14_HookDoesNotWaitBehindABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2)
		var reports, runs, hooks atomic.Int64
		b.addBacklog(&reports)

		cfg := router.SubscriberConfig{OnDead: func(context.Context, inbox.Dead) error {
			hooks.Add(1)
			return nil
		}}
		b.AddConsumerHandler("billing", "orders", router.Configure(b.subscriber(), cfg), func(*message.Message) error {
			runs.Add(1)
			time.Sleep(time.Second)
			return middleware.Permanent(errPlanned)
		})

		testutil.Run(t, b)
		b.publish(t, "orders", "m")
		synctest.Wait()
		b.queueReports(t, "r", 60)

		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 1, hooks.Load())
		require.EqualValues(t, 1, runs.Load(), "runs after a permanent error")
	})
}

func TestA24_OneSlowRunDoesNotPostponeLaterMessagesIndefinitely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2)
		var reports, done atomic.Int64
		b.addBacklog(&reports)

		b.AddConsumerHandler("billing", "orders", b.subscriber(), func(msg *message.Message) error {
			if msg.UUID == "hangs" {
				return takingTime(time.Hour, &done)(msg)
			}
			return takingTime(time.Millisecond, &done)(msg)
		}).AddMiddleware(wmmiddleware.Timeout(10 * time.Second))

		testutil.Run(t, b)
		b.publish(t, "orders", "hangs")
		time.Sleep(time.Minute)

		b.queueReports(t, "r", 7)
		b.publish(t, "orders", "quick")

		for i := range 200 { // keep the wait at 7 s
			time.Sleep(time.Second)
			b.queueReports(t, fmt.Sprint(i, "-"), 1)
		}

		during := done.Load()
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, during)
	})
}

// addTimedBatch adds a batch handler that takes the given time, and counts its committed messages.
func (b *bench) addTimedBatch(cfg router.BatchConfig, takes time.Duration, done *atomic.Int64) {
	b.AddBatchHandler("billing", "orders", b.subscriber(), cfg,
		func(ctx context.Context, all []*message.Message) ([]*message.Message, error) {
			select {
			case <-time.After(takes):
				return nil, uow.AfterCommit(ctx, func() { done.Add(int64(len(all))) })
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
}

func TestA24_WaitOfABatchSpendsNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2)
		var reports, done atomic.Int64
		b.AddMiddleware(wmmiddleware.Timeout(10 * time.Second))
		b.AddConsumerHandler("reports", "reports", b.subscriber(), takingTime(9500*time.Millisecond, &reports))
		b.addTimedBatch(router.BatchConfig{}, time.Second, &done)

		testutil.Run(t, b)
		b.publish(t, "orders", "first")
		time.Sleep(time.Minute)

		b.queueReports(t, "r", 1)

		for i := range 20 {
			b.publish(t, "orders", fmt.Sprint("m", i))
			time.Sleep(7 * time.Millisecond)
		}

		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 21, done.Load(), "one counted failure makes a message dead")
	})
}

func TestA24_CollectingABatchDoesNotMakeAMessageLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2)
		var done atomic.Int64
		b.AddMiddleware(wmmiddleware.Timeout(10 * time.Second))
		b.addTimedBatch(router.BatchConfig{Wait: 6 * time.Second}, 3*time.Second, &done)

		testutil.Run(t, b)
		for i := range 2 {
			b.publish(t, "orders", fmt.Sprint("m", i))
			time.Sleep(time.Minute)
		}

		require.EqualValues(t, 2, done.Load())
	})
}

func TestA24_WaitOfASharedTransactionSpendsNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newPooledBench(t, 2)
		var reports, done atomic.Int64
		b.AddMiddleware(wmmiddleware.Timeout(10 * time.Second))
		b.AddConsumerHandler("reports", "reports", b.subscriber(), takingTime(9350*time.Millisecond, &reports))
		subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Batch: 20})
		b.AddConsumerHandler("billing", "orders", subscriber, takingTime(200*time.Millisecond, &done))

		testutil.Run(t, b)
		for i := range 5 { // the last two share a transaction, which waits for the report
			b.publish(t, "orders", fmt.Sprint("m", i))
			time.Sleep(20 * time.Millisecond)
		}

		b.queueReports(t, "r", 1)
		time.Sleep(time.Minute)
		require.EqualValues(t, 5, done.Load(), "one counted failure makes a message dead")
	})
}
