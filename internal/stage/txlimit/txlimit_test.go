package txlimit_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/txlimit"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// boundedPool is a real pool whose transactions write nothing, so SQLite runs them concurrently.
type boundedPool struct {
	db       *sql.DB
	beginner func() uow.Beginner
	log      *testlog.Logger
	cfg      middleware.UnitOfWorkConfig
	sent     int
}

func newPoolOfSize(t *testing.T, size int) *boundedPool {
	db, err := sql.Open("sqlite", ":memory:")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	db.SetMaxOpenConns(size)

	p := &boundedPool{db: db, beginner: func() uow.Beginner { return uow.SQL(db) }, log: testlog.New()}
	p.cfg = middleware.UnitOfWorkConfig{Logger: p.log, Consumer: stagetest.ConsumerNamed("billing")}
	return p
}

var transactionKinds = []string{"separate", "chain", "shared", "batch"}

// handler runs fn in the given kind of transaction. Each handler has a separate unit of work.
func (p *boundedPool) handler(t *testing.T, kind string, fn func(context.Context) error) message.HandlerFunc {
	work := uow.New(p.beginner(), dialect.SQLite)
	store := stagetest.NewFreshStore(work)
	identity := middleware.InboxConfig{Consumer: p.cfg.Consumer, Logger: p.log}
	next := stagetest.WithoutOutput(func(msg *message.Message) error { return fn(msg.Context()) })

	switch kind {
	case "chain":
		chain, err := middleware.Chain(middleware.ChainConfig{InboxConfig: identity, Inbox: store, Transaction: p.cfg})
		require.NoError(t, err)
		return pipeline.Wrap(next, chain)
	case "shared":
		return middleware.Shared(work, store, middleware.SharedConfig{Inbox: identity, UnitOfWork: p.cfg})(next)
	case "leased":
		return middleware.Leased(work, store, middleware.LeasedConfig{Inbox: identity, UnitOfWork: p.cfg})(next)
	case "batch":
		cfg := middleware.BatchConfig{Wait: time.Millisecond, Inbox: identity, UnitOfWork: p.cfg}
		runLast := func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
			return nil, fn(batch[len(batch)-1].Context())
		}
		return middleware.Batch(work, store, cfg, runLast)
	}

	return middleware.UnitOfWork(work, p.cfg)(next)
}

// sendMessages delivers n messages concurrently, and returns a channel with their results.
func (p *boundedPool) sendMessages(ctx context.Context, n int, handler message.HandlerFunc) <-chan error {
	results := make(chan error, n)
	for range n {
		p.sent++
		msg := message.NewMessageWithContext(ctx, fmt.Sprint("m", p.sent), []byte("{}"))
		go func() {
			_, err := handler(msg)
			results <- err
		}()
	}

	return results
}

// query uses the pool directly, after other transactions have had time to begin.
func (p *boundedPool) query(ctx context.Context) error {
	time.Sleep(10 * time.Millisecond)
	_, err := p.db.ExecContext(ctx, `SELECT 1`)
	return err
}

// requireResults expects want, which may be nil, from every delivery of a call of sendMessages.
func requireResults(t *testing.T, results <-chan error, want error) {
	t.Helper()

	for range cap(results) {
		require.ErrorIs(t, testutil.Receive(t, "the result of a delivery", results, testutil.Within(time.Hour)), want)
	}
}

func untilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func noWork(context.Context) error { return nil }

func forEachKind(t *testing.T, test func(t *testing.T, kind string)) {
	for _, kind := range transactionKinds {
		t.Run(kind, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, kind) }) })
	}
}

func TestA24_HandlersThatQueryThePoolClearABacklog(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		p := newPoolOfSize(t, 3)

		var all []<-chan error
		for range 5 {
			all = append(all, p.sendMessages(t.Context(), 20, p.handler(t, kind, p.query)))
		}

		for _, results := range all {
			requireResults(t, results, nil)
		}

		require.False(t, p.log.Has("error"), p.log)
	})
}

func TestA24_WaitEndsAtCancellation(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		p := newPoolOfSize(t, 2)
		p.sendMessages(t.Context(), 1, p.handler(t, "separate", untilCanceled))
		synctest.Wait()

		h := p.handler(t, kind, func(context.Context) error { panic("the handler has no slot") })
		ctx, cancel := context.WithCancel(t.Context())
		later, cancelLater := context.WithCancel(t.Context())
		kept := p.sendMessages(later, 5, h)
		canceled := p.sendMessages(ctx, 5, h)
		time.Sleep(time.Second / 2)

		cancel()

		if kind != "batch" { // the rest of a failed batch is handled one message at a time
			requireResults(t, canceled, inbox.ErrInterrupted)
		}

		require.Empty(t, kept)

		cancelLater()
		requireResults(t, kept, inbox.ErrInterrupted)
		require.False(t, p.log.Has("error"), p.log)
	})
}

func TestA24_HandlerWaitsForAnotherWithItsContext(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		p := newPoolOfSize(t, 2)
		inner := p.handler(t, kind, noWork)
		id := atomic.Int64{}
		outer := p.handler(t, kind, func(ctx context.Context) error {
			_, err := inner(message.NewMessageWithContext(uow.Detach(ctx), fmt.Sprint(id.Add(1)), nil))
			return err
		})

		requireResults(t, p.sendMessages(t.Context(), 10, outer), nil)
	})
}

func TestA24_AfterCommitHoldsNoSlot(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		p := newPoolOfSize(t, 1)
		inner := p.handler(t, "separate", noWork)
		results := make(chan error, 1)
		outer := p.handler(t, kind, func(ctx context.Context) error {
			return uow.AfterCommit(ctx, func() {
				_, err := inner(message.NewMessage("inner", nil))
				results <- err
			})
		})

		requireResults(t, p.sendMessages(t.Context(), 1, outer), nil)
		requireResults(t, results, nil)
	})
}

func TestA24_BackoffHoldsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolOfSize(t, 2)
		tries := atomic.Int64{}
		work := uow.New(p.beginner(), dialect.Postgres)
		conflicts := middleware.UnitOfWork(work, p.cfg)(stagetest.WithoutOutput(func(*message.Message) error {
			tries.Add(1)
			return stagetest.SerializationFailure{}
		}))

		failed := p.sendMessages(t.Context(), 1, conflicts)
		synctest.Wait()

		// Another message gets the only slot during the first backoff.
		requireResults(t, p.sendMessages(t.Context(), 1, p.handler(t, "separate", noWork)), nil)
		require.EqualValues(t, 1, tries.Load())

		requireResults(t, failed, stagetest.SerializationFailure{})
		require.EqualValues(t, 11, tries.Load())
	})
}

func TestA24_LeasedHandlersNeedNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPoolOfSize(t, 2)
		p.sendMessages(t.Context(), 1, p.handler(t, "separate", untilCanceled))
		synctest.Wait()

		requireResults(t, p.sendMessages(t.Context(), 5, p.handler(t, "leased", p.query)), nil)
	})
}

func TestA24_StallIsLogged(t *testing.T) {
	const exhausted, stalled = "event=connection_pool_exhausted", "event=handler_transactions_stalled"
	for name, c := range map[string]struct {
		size, spare, messages int
		custom, joined, slow  bool
		level                 string
		parts                 []string
	}{
		"pool of one": {
			size:     1,
			messages: 1,
			level:    "info",
			parts:    []string{stalled, "pool_size=1", "pool_in_use=1", "uow.Tx", "SpareConnections"},
		},
		"limit disabled": {
			size:     3,
			spare:    -1,
			messages: 5,
			level:    "error",
			parts:    []string{exhausted, "open_transactions=3", "waiting_transactions=2"},
		},
		"joined": {
			size:     1,
			joined:   true,
			messages: 1,
			level:    "info",
			parts:    []string{stalled, "All connections are in use"},
		},
		"custom Beginner": {
			size:     3,
			custom:   true,
			messages: 5,
			level:    "info",
			parts:    []string{stalled, "no known limit", "uow.Tx"},
		},
		"slow": {
			size:     3,
			slow:     true,
			messages: 1,
			level:    "info",
			parts:    []string{stalled, "free connections"},
		},
		"slow, full pool": {
			size:     1,
			slow:     true,
			messages: 5,
			level:    "info",
			parts:    []string{stalled, "All connections are in use"},
		},
		"at the limit": {
			size:     3,
			slow:     true,
			messages: 5,
			level:    "info",
			parts:    []string{stalled, "SpareConnections to -1", "waiting_transactions=3"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPoolOfSize(t, c.size)
				p.cfg.SpareConnections = c.spare
				kind := "chain"

				if c.custom {
					p.beginner = func() uow.Beginner { return struct{ uow.Beginner }{uow.SQL(p.db)} }
				}

				if c.joined {
					kind = "separate" // the chain's startup check would need a connection
					tx, err := p.db.BeginTx(t.Context(), nil)
					require.NoError(t, err)
					p.cfg.Joiner = func(context.Context) (uow.Joined, bool) { return uow.Joined{Tx: tx}, true }
				}

				fn := p.query
				if c.slow {
					fn = untilCanceled
				}

				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
				defer cancel()

				results := p.sendMessages(ctx, c.messages, p.handler(t, kind, fn))
				time.Sleep(3 * time.Minute)
				require.True(t, p.log.Has(c.level, append(c.parts, "consumers=billing")...), p.log)
				require.Equal(t, 1, p.log.Count("error")+p.log.Count("info"), p.log)
				requireResults(t, results, context.DeadlineExceeded)
			})
		})
	}
}

func TestWeakIsolationIsLoggedOncePerConsumer(t *testing.T) {
	log := testlog.New()
	limit := &txlimit.Limit{Logger: log}

	for _, consumer := range []string{"billing", "billing", "shipping"} {
		accepted := limit.ReportWeakIsolation(consumer, sql.LevelSerializable, sql.LevelReadCommitted)
		require.False(t, accepted)
	}

	require.Equal(t, 2, strings.Count(log.String(), "isolation_level_ignored"), log)
}

func TestRequestLeavesTheTransactionOfItsContext(t *testing.T) {
	b := stagetest.NewBench(t)

	err := b.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := uow.Tx[*sql.Tx](new(txlimit.Limit).Request(ctx, "consumer", 0))
		return err
	})

	require.ErrorIs(t, err, uow.ErrNoTransaction)
}
