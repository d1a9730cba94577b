package batch_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// countingPool is a pool without a database that counts its open transactions.
type countingPool struct {
	uow.Beginner
	uow.Conn
	size int

	mu         sync.Mutex
	open, peak int
	begun      int
}

func (p *countingPool) Validate() error { return nil }

func (p *countingPool) Ping(context.Context) error { return nil }

func (p *countingPool) Gate() *connpool.Gate {
	return connpool.For(p, func(p *countingPool) connpool.Stats { return connpool.Stats{Size: p.size} })
}

func (p *countingPool) Begin(context.Context, sql.TxOptions) (uow.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open++
	p.begun++
	p.peak = max(p.peak, p.open)
	return p, nil
}

func (p *countingPool) Commit(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
	return nil
}

func (p *countingPool) Rollback(ctx context.Context) error { return p.Commit(ctx) }

// A21: a handler that waits for a remote database gets as many shared transactions as its pool
// allows, and a fast handler gets few.
func TestA21_SharedTransactionsFollowThePoolSize(t *testing.T) {
	for _, test := range []struct {
		size    int
		handler time.Duration
		want    int
	}{
		{size: 24, handler: 100 * time.Microsecond, want: 3},
		{size: 24, handler: 1200 * time.Microsecond, want: 22},
		{size: 4, handler: 1200 * time.Microsecond, want: 3},
		{size: 0, handler: 1200 * time.Microsecond, want: 16},
		{size: 100, handler: 3 * time.Millisecond, want: 32},
	} {
		t.Run(fmt.Sprint(test.size, " connections, ", test.handler), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := &countingPool{size: test.size}
				work := uow.New(pool, dialect.SQLite)
				handle := middleware.Shared(work, stagetest.NewFreshStore(work), middleware.SharedConfig{
					Inbox: middleware.InboxConfig{Consumer: stagetest.ConsumerNamed("c")},
				})(func(*message.Message) ([]*message.Message, error) {
					time.Sleep(test.handler)
					return nil, nil
				})

				var all sync.WaitGroup
				for worker := range 400 {
					all.Go(func() {
						for i := range 24 { // the peak depends on the order of arrivals, so it needs many rounds
							_, err := handle(message.NewMessageWithContext(t.Context(), fmt.Sprint(worker, "-", i), nil))
							assert.NoError(t, err)
						}
					})
				}

				all.Wait()
				require.Equal(t, test.want, pool.peak)
			})
		})
	}
}

// duplicateStore reports every message as a duplicate, after a delay.
type duplicateStore struct{ stagetest.FreshStore }

func (duplicateStore) TryBegin(context.Context, inbox.Key) (inbox.Outcome, error) {
	time.Sleep(10 * time.Microsecond)
	return inbox.Duplicate, nil
}

// A21: duplicates fill their transactions, although no handler runs whose duration could be measured.
func TestA21_BacklogOfDuplicatesFillsTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &countingPool{size: 24}
		work := uow.New(pool, dialect.SQLite)
		handle := middleware.Shared(work, duplicateStore{stagetest.NewFreshStore(work)}, middleware.SharedConfig{
			Inbox: middleware.InboxConfig{Consumer: stagetest.ConsumerNamed("c")},
		})(func(*message.Message) ([]*message.Message, error) { return nil, assert.AnError })

		var all sync.WaitGroup
		for worker := range 400 {
			all.Go(func() {
				for i := range 4 {
					_, err := handle(message.NewMessageWithContext(t.Context(), fmt.Sprint(worker, "-", i), nil))
					assert.NoError(t, err)
				}
			})
		}

		all.Wait()
		require.Less(t, pool.begun, 60)
	})
}

// If a handler's shared and separate transactions had different names, the pool would reserve a connection
// for a second consumer.
func TestA21_SharedAndSeparateTransactionsAreOneConsumer(t *testing.T) {
	cfg := middleware.InboxConfig{Consumer: stagetest.ConsumerNamed("c")}

	// A failure moves the message to a separate transaction.
	fail := func(*message.Message) ([]*message.Message, error) {
		time.Sleep(time.Millisecond)
		return nil, errors.New("planned")
	}
	failBatch := func(_ context.Context, batch []*message.Message) ([]*message.Message, error) { return fail(batch[0]) }

	for name, build := range map[string]func(*uow.UnitOfWork) message.HandlerFunc{
		"Shared": func(work *uow.UnitOfWork) message.HandlerFunc {
			return middleware.Shared(work, stagetest.NewFreshStore(work), middleware.SharedConfig{Inbox: cfg})(fail)
		},
		"Batch": func(work *uow.UnitOfWork) message.HandlerFunc {
			return middleware.Batch(work, stagetest.NewFreshStore(work), middleware.BatchConfig{Inbox: cfg}, failBatch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := &countingPool{size: 4}
				work := uow.New(pool, dialect.SQLite)

				deliver := func(handle message.HandlerFunc) {
					var all sync.WaitGroup
					for i := range 50 {
						all.Go(func() { _, _ = handle(message.NewMessageWithContext(t.Context(), fmt.Sprint(i), nil)) })
					}
					all.Wait()
				}

				deliver(build(work))

				pool.peak = 0
				deliver(middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{Consumer: cfg.Consumer})(fail))
				require.Equal(t, 3, pool.peak, "the only consumer can use all connections except the spare one")
			})
		})
	}
}
