//go:build extended

package ambient

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func doNothing(context.Context) error { return nil }

// serveWithHook delivers the messages to handle, and returns the router's log. A dead message runs hook.
func (f *fixture) serveWithHook(
	t *testing.T,
	settings router.SubscriberConfig,
	handle message.NoPublishHandlerFunc,
	hook middleware.DeadHook,
	ids ...string,
) *testlog.Logger {
	log := testlog.New()
	r, err := router.New(router.Config{
		Inbox:     inboxstore.New(f.work),
		Outbox:    outboxstore.New(f.work),
		Publisher: &fake.Publisher{},
		OnDead:    hook,
		Retry:     router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}},
		Accepted:  inboxstore.SubscriberConfig{Poll: 20 * time.Millisecond},

		AcceptWarnings: []string{"database_can_lose_messages"},
	}, log)
	require.NoError(t, err)

	queue := fake.NewQueue(len(ids), len(ids))
	queue.Send(ids...)
	r.AddConsumerHandler("billing", "orders", router.Configure(queue, settings), handle)
	testutil.Run(t, r)

	return log
}

// The handler replaces every error. Only the declined message is refunded, although it can share the transaction.
func TestA29_B14_RejectedCallRunsNoDeadHook(t *testing.T) {
	t.Parallel()

	type mistake func(ctx context.Context, work *uow.UnitOfWork, db *sql.DB) error
	mistakes := map[string]mistake{
		"statement without the context": func(ctx context.Context, work *uow.UnitOfWork, db *sql.DB) error {
			return work.Do(ctx, func(context.Context) error {
				_, err := db.ExecContext(context.Background(), insert("lost"))
				return err
			})
		},
		"BEGIN": func(ctx context.Context, work *uow.UnitOfWork, db *sql.DB) error {
			return work.Do(ctx, func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, "BEGIN")
				return err
			})
		},
		"stricter level in a goroutine": func(ctx context.Context, work *uow.UnitOfWork, _ *sql.DB) error {
			return inGoroutine(func() error {
				return work.Do(ctx, func(ctx context.Context) error {
					return work.Do(ctx, doNothing, uow.At(sql.LevelSerializable))
				})
			})
		},
	}

	for kind, settings := range map[string]router.SubscriberConfig{"separate": {}, "shared": {Batch: 4}, "leased": {Mode: router.Leased}} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()

			f := newFixture(t, "pgx", 8)
			db := f.sql(t)
			handle := func(msg *message.Message) error {
				if mistake := mistakes[msg.UUID]; mistake != nil && mistake(msg.Context(), f.work, db) == nil {
					return nil
				}
				return errInjected
			}
			refund := func(ctx context.Context, d inbox.Dead) error {
				_, err := db.ExecContext(ctx, insert(d.MessageID))
				return err
			}

			ids := []string{"declined"}
			for id := range mistakes {
				ids = append(ids, id)
			}
			log := f.serveWithHook(t, settings, handle, refund, ids...)

			f.await(t, log, deadRows, len(ids))
			require.Equal(t, []string{"declined"}, f.committed(t))
		})
	}
}

func TestA29_IgnoredPublishWithoutTheContextFailsDo(t *testing.T) {
	t.Parallel()

	work := testdb.New(t).Work
	outbox := outboxstore.New(work)
	store := inboxstore.New(work)
	lost := context.Background()

	calls := map[string]func(ctx context.Context) error{
		"Publish": func(context.Context) error { return outbox.Publisher().Publish("events", lostEvent("a")) },
		"AutoCommit": func(context.Context) error {
			return outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true}).Publish("events", lostEvent("a"))
		},
		"mixed contexts in a goroutine": func(ctx context.Context) error {
			return inGoroutine(func() error { return outbox.Publisher().Publish("events", lostEvent("a"), event(ctx, "b")) })
		},
		"Stage": func(context.Context) error { return outbox.Stage(lost, "events", lostEvent("a")) },
		"Accept": func(context.Context) error {
			_, err := store.Accept(lost, inboxstore.Envelope{Consumer: "audit", Envelope: outboxstore.FromMessage("events", lostEvent("a"))})
			return err
		},
		"the inbox's publisher": func(context.Context) error {
			return must(inboxstore.NewPublisher(store, inboxstore.PublisherConfig{})).Publish("events", lostEvent("a"))
		},
	}

	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			err := work.Do(t.Context(), func(ctx context.Context) error {
				require.ErrorIs(t, call(ctx), uow.ErrNoTransaction)
				return nil
			})

			require.ErrorIs(t, err, uow.ErrNoTransaction)
		})
	}
}

// runInHandler runs fn in the transaction of a handler, without a router.
func runInHandler(t *testing.T, work *uow.UnitOfWork, fn func(ctx context.Context) error) error {
	handler := middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(func(msg *message.Message) ([]*message.Message, error) {
		return nil, fn(msg.Context())
	})

	_, err := handler(message.NewMessageWithContext(t.Context(), "order", nil))
	return err
}

func TestA29_DoWithoutTheContextFailsOnlyOnTheHandlersPool(t *testing.T) {
	t.Parallel()

	work := newFixture(t, "pgx", 4).work
	other := testdb.New(t).Work
	lost := context.Background()
	detachedEarly := uow.Detach(lost)
	doAgain := func(ctx context.Context) error { return work.Do(ctx, doNothing) }

	rejected := map[string]func() error{
		"same unit of work":         func() error { return doAgain(lost) },
		"another level":             func() error { return work.WithIsolation(sql.LevelSerializable).Do(lost, doNothing) },
		"in a Do on another pool":   func() error { return other.Do(lost, doAgain) },
		"in a detached transaction": func() error { return work.Do(detachedEarly, func(context.Context) error { return doAgain(lost) }) },
	}
	for how, call := range rejected {
		t.Run("rejected/"+how, func(t *testing.T) {
			err := runInHandler(t, work, func(context.Context) error {
				require.ErrorIs(t, call(), uow.ErrLostContext)
				return nil
			})

			require.ErrorIs(t, err, uow.ErrLostContext)
		})
	}

	allowed := map[string]func() error{
		"another pool":                     func() error { return other.Do(lost, doNothing) },
		"read-only":                        func() error { return work.Do(lost, doNothing, uow.ReadOnly()) },
		"detached before the handler":      func() error { return doAgain(detachedEarly) },
		"in a detached Do on another pool": func() error { return other.Do(detachedEarly, doAgain) },
	}
	for how, call := range allowed {
		t.Run("allowed/"+how, func(t *testing.T) {
			require.NoError(t, runInHandler(t, work, func(context.Context) error { return call() }))
		})
	}
}

func TestA29_OperatorsMethodsNeedNoContext(t *testing.T) {
	t.Parallel()

	for _, driver := range []string{"pgx", "mariadb", "pgxpool"} {
		t.Run(driver, func(t *testing.T) {
			work := newFixture(t, driver, 4).work
			in := inboxstore.New(work)
			out := outboxstore.New(work)

			require.NoError(t, runInHandler(t, work, func(context.Context) error {
				ctx := context.Background()
				must(in.Pause(ctx, inbox.Pause{Name: "mail"}))
				must(in.Cancel(ctx, "mail", "a"))
				must(in.Erase(ctx, inbox.Erasure{MessageID: "a"}))
				must(out.Cancel(ctx, "events", "a"))
				must(out.Erase(ctx, inbox.Erasure{MessageID: "a"}))
				return nil
			}))
		})
	}
}

// Each callback is rolled back, so only a message that has committed separately remains.
func TestA29_DryRunCommitsAMessageLikeTheWritesBeforeIt(t *testing.T) {
	t.Parallel()

	s := newStage(t, "pgx", "dry run")
	outbox := outboxstore.New(s.work)

	type step = func(ctx context.Context) error
	write := func(ctx context.Context) error { return s.exec(ctx, insert("a")) }
	writeWithoutContext := func(context.Context) error { return write(context.Background()) }
	writeDetached := func(ctx context.Context) error { return write(uow.Detach(ctx)) }
	db := uow.Ambient(s.work, uow.DryRun())
	t.Cleanup(func() { _ = db.Close() })
	query := func(statement string) step {
		return func(ctx context.Context) error { return db.QueryRowContext(ctx, statement).Scan(new(int)) }
	}
	read := query("SELECT 1")
	readWithoutContext := func(context.Context) error { return read(context.Background()) }
	readWithCTE := query("-- name: One\nWITH one AS (SELECT 1) SELECT * FROM one")
	writeWithCTE := query("WITH one AS (" + insert("a") + " RETURNING 1) SELECT * FROM one")
	publish := func(ctx context.Context) error { return outbox.Publisher().Publish("events", event(ctx, "a")) }
	stage := func(ctx context.Context) error { return outbox.Stage(ctx, "events", lostEvent("a")) }
	accept := func(ctx context.Context) error {
		return must(inboxstore.NewPublisher(inboxstore.New(s.work), inboxstore.PublisherConfig{})).Publish("events", event(ctx, "a"))
	}
	useTx := func(ctx context.Context) error {
		_, err := uow.Tx[*sql.Tx](ctx)
		return err
	}
	useConn := func(ctx context.Context) error {
		_, err := must(s.work.Conn(ctx)).Exec(ctx, "SELECT 1")
		return err
	}

	for name, test := range map[string]struct {
		steps    []step
		separate bool
	}{
		"Publish after a write":             {steps: []step{write, publish}, separate: true},
		"Stage after a write":               {steps: []step{write, stage}, separate: true},
		"the inbox's publisher":             {steps: []step{write, accept}, separate: true},
		"after a write without the context": {steps: []step{writeWithoutContext, publish}, separate: true},
		"after a write in a WITH clause":    {steps: []step{writeWithCTE, publish}, separate: true},
		"after a read":                      {steps: []step{read, publish}},
		"after a read without the context":  {steps: []step{readWithoutContext, publish}},
		"after a read with a WITH clause":   {steps: []step{readWithCTE, publish}},
		"before a write":                    {steps: []step{publish, write}},
		"after a detached write":            {steps: []step{writeDetached, publish}},
		"after Tx":                          {steps: []step{useTx, write, publish}},
		"after a statement on Conn":         {steps: []step{write, useConn, publish}},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, s.admin.Clear())

			require.Equal(t, errInjected, s.work.Do(t.Context(), func(ctx context.Context) error {
				for _, step := range test.steps {
					require.NoError(t, step(ctx))
				}
				return errInjected
			}))

			require.Equal(t, test.separate, len(s.events(t)) == 1)
		})
	}
}

func TestA29_DryRunRollsBackTheMessagesOfADeadHook(t *testing.T) {
	t.Parallel()

	s := newStage(t, "pgx", "dry run")
	events := outboxstore.New(s.work).Publisher()
	decline := func(*message.Message) error { return middleware.Permanent(errInjected) }

	var firstRun sync.Once
	refund := func(ctx context.Context, _ inbox.Dead) error {
		id := "second run"
		var failure error
		firstRun.Do(func() {
			id = "first run"
			failure = errInjected
		})

		return errors.Join(s.exec(ctx, insert(id)), events.Publish("events", event(ctx, id)), failure)
	}
	log := s.serveWithHook(t, router.SubscriberConfig{}, decline, refund, "order")

	s.await(t, log, deadRows, 1)
	require.Equal(t, []string{"second run"}, s.events(t))
}
