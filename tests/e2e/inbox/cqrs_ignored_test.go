//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// chargeCommand is the only command that a [commandService] knows.
type chargeCommand struct{ id string }

// commandService has a cqrs processor for the consumer "billing". The IDs of its messages have the form "NAME:KEY".
type commandService struct {
	cqrs.JSONMarshaler
	t     *testing.T
	inbox *inboxstore.Store
	queue *fake.Queue
	sent  int

	knowsAll     atomic.Bool                     // every name selects the handler
	knowsNone    atomic.Bool                     // no name does
	beforeHandle func(ctx context.Context) error // may be nil

	mu   sync.Mutex
	runs []string
}

func newCommandService(t *testing.T, store *inboxstore.Store) *commandService {
	const inFlight, capacity = 200, 2000
	return &commandService{t: t, inbox: store, queue: fake.NewQueue(inFlight, capacity)}
}

func (*commandService) Name(any) string { return "charge" }

func (s *commandService) NameFromMessage(msg *message.Message) string {
	name, _, _ := strings.Cut(msg.UUID, ":")

	switch {
	case s.knowsAll.Load():
		return "charge"
	case s.knowsNone.Load():
		return "unknown"
	}
	return name
}

func (*commandService) Unmarshal(msg *message.Message, v any) error {
	v.(*chargeCommand).id = msg.UUID
	return nil
}

func (s *commandService) handle(ctx context.Context, c *chargeCommand) error {
	if s.beforeHandle != nil {
		if err := s.beforeHandle(ctx); err != nil {
			return err
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = append(s.runs, c.id)
	return nil
}

func (s *commandService) handled() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.runs)
}

func (s *commandService) addTo(r *router.Router, subscriber message.Subscriber) {
	processor, err := cqrs.NewCommandProcessorWithConfig(r.Router, cqrs.CommandProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.CommandProcessorGenerateSubscribeTopicParams) (string, error) { return "orders", nil },
		SubscriberConstructor: func(cqrs.CommandProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return subscriber, nil
		},
		Marshaler: s,
	})
	require.NoError(s.t, err)
	require.NoError(s.t, processor.AddHandlers(cqrs.NewCommandHandler("billing", s.handle)))
}

func (s *commandService) run(settings router.SubscriberConfig, middlewares ...message.HandlerMiddleware) {
	retry := router.Retry{Tries: 1, Pauses: []time.Duration{time.Millisecond}}
	r, err := router.New(router.Config{Inbox: s.inbox, Retry: retry}, watermill.NopLogger{})
	require.NoError(s.t, err)

	r.AddMiddleware(middlewares...)
	s.addTo(r, router.Configure(s.queue, settings))
	testutil.Run(s.t, r)
}

// send delivers the messages concurrently from the broker, and waits for their acks.
func (s *commandService) send(ids ...string) {
	s.sent += len(ids)
	s.queue.Send(ids...)
	testutil.EventuallyEqual(s.t, "the acks", s.sent, s.queue.Acks)
}

// accept stores the messages, all of which must be new to the inbox.
func (s *commandService) accept(ids ...string) {
	var envelopes []inboxstore.Envelope
	for _, id := range ids {
		e := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(id))}
		envelopes = append(envelopes, inboxstore.Envelope{Consumer: "billing", Envelope: e})
	}

	results, err := s.inbox.AcceptOwn(s.t.Context(), envelopes...)
	require.NoError(s.t, err)
	for _, result := range results {
		require.Equal(s.t, inboxstore.Accepted, result.Outcome)
	}
}

// noRecord is the state of a message that Find does not report.
const noRecord = ""

// await waits until each message has the state.
func (s *commandService) await(state string, ids ...string) {
	s.t.Helper()

	for _, id := range ids {
		testutil.EventuallyEqual(s.t, "the state of "+id, state, func() string {
			found, err := s.inbox.Find(s.t.Context(), inbox.Lookup{Consumer: "billing", MessageID: id})
			require.NoError(s.t, err)
			if len(found) == 0 {
				return noRecord
			}
			return found[0].StateName()
		})
	}
}

func commandIDs(name string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(name, ":", i))
	}
	return ids
}

func keyInID(msg *message.Message) (tenant, key string) {
	_, key, _ = strings.Cut(msg.UUID, ":")
	return "", key
}

// inEveryMode runs test on each database, in each way to run a handler. The test starts the service.
func inEveryMode(t *testing.T, test func(*testing.T, *commandService, router.SubscriberConfig)) {
	t.Parallel()

	modes := map[string]router.SubscriberConfig{
		"separate": {},
		"shared":   {Batch: 100},
		"leased":   {Mode: router.Leased},
	}

	for _, d := range fixture.Databases {
		for mode, settings := range modes {
			t.Run(d.Name+"/"+mode, func(t *testing.T) {
				t.Parallel()

				store := inboxstore.New(uow.New(uow.SQLX(d.Open(t)), d.Dialect))
				test(t, newCommandService(t, store), settings)
			})
		}
	}
}

func TestB7_IgnoredMessageCanBeSentAgain(t *testing.T) {
	inEveryMode(t, func(t *testing.T, s *commandService, settings router.SubscriberConfig) {
		fromBroker := commandIDs("refund", 10)
		accepted := commandIDs("voucher", 10)
		charges := commandIDs("charge", 10)
		s.run(settings)

		s.accept(accepted...)
		s.send(slices.Concat(fromBroker, charges)...)
		s.await(noRecord, slices.Concat(fromBroker, accepted)...)
		require.ElementsMatch(t, charges, s.handled(), "no neighbor runs twice")

		s.knowsAll.Store(true)
		s.accept(accepted...)
		s.send(fromBroker...)
		s.await("processed", accepted...)
		require.ElementsMatch(t, slices.Concat(charges, fromBroker, accepted), s.handled())
	})
}

func TestB7_IgnoredMessageReservesNoKey(t *testing.T) {
	inEveryMode(t, func(t *testing.T, s *commandService, settings router.SubscriberConfig) {
		charges := commandIDs("charge", 10)
		settings.IdempotencyKey = keyInID
		s.run(settings)

		s.send(slices.Concat(commandIDs("refund", 10), charges)...)

		require.ElementsMatch(t, charges, s.handled())
	})
}

func TestB7_IgnoredMessageSurvivesAMiddlewaresError(t *testing.T) {
	inEveryMode(t, func(t *testing.T, s *commandService, settings router.SubscriberConfig) {
		var failed sync.Map
		s.run(settings, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if _, hasFailed := failed.LoadOrStore(msg.UUID, true); !hasFailed {
					return nil, fixture.ErrPlanned
				}
				return next(msg)
			}
		})

		s.accept("voucher:1")
		s.send("refund:1")

		s.await(noRecord, "voucher:1", "refund:1")
	})
}

func TestB7_IgnoredResendOfADeadMessageIsDead(t *testing.T) {
	inEveryMode(t, func(t *testing.T, s *commandService, settings router.SubscriberConfig) {
		charges := commandIDs("charge", 6)
		s.beforeHandle = func(context.Context) error { return middleware.Permanent(fixture.ErrPlanned) }
		s.run(settings)
		s.send(charges...)

		s.knowsNone.Store(true)
		s.send(slices.Concat(commandIDs("refund", 10), charges[:3])...)
		s.accept(charges[3:]...)

		s.await("dead", charges...)
		for _, id := range charges {
			found, err := s.inbox.Find(t.Context(), inbox.Lookup{Consumer: "billing", MessageID: id})
			require.NoError(t, err)
			require.Contains(t, found[0].LastError, "cqrs ignored")
		}
	})
}

// The claim of the accepted message does not show that its copy has failed.
func TestB7_IgnoredMessageWhoseCopyHasFailedIsDead(t *testing.T) {
	inEveryMode(t, func(t *testing.T, s *commandService, settings router.SubscriberConfig) {
		others := commandIDs("voucher", 10)
		s.accept(append(slices.Clone(others), "refund:1")...)

		failure := delivery.Failure{Consumer: "billing", MessageID: "refund:1", Error: "failed"}
		_, err := storeapi.InboxOf(s.inbox).Fail(t.Context(), failure, delivery.Details{FailedInHandler: true})
		require.NoError(t, err)

		s.run(settings)

		s.await("dead", "refund:1")
		s.await(noRecord, others...)
	})
}

func TestB7_IgnoredMessagePassesItsIntakeAgain(t *testing.T) {
	t.Parallel()

	for _, d := range fixture.Databases {
		for _, batch := range []int{1, 100} {
			t.Run(fmt.Sprint(d.Name, "/Batch=", batch), func(t *testing.T) {
				db := d.Open(t)
				require.NoError(t, migrate.Throttle(t.Context(), db.DB, d.Dialect))
				store := inboxstore.New(uow.New(uow.SQLX(db), d.Dialect))
				s := newCommandService(t, store)

				subscriber, err := throttle.NewSubscriber(store, throttle.Config{Consumer: "billing", Total: throttle.Rule{Starts: 1000}})
				require.NoError(t, err)
				if batch > 1 { // a throttled handler cannot share transactions
					subscriber, err = inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "billing"})
					require.NoError(t, err)
				}

				r, err := router.New(router.Config{Inbox: store}, watermill.NopLogger{})
				require.NoError(t, err)
				r.AddConsumerHandler("intake", "orders", s.queue, throttle.Intake(store, "billing", nil))
				s.addTo(r, router.Configure(subscriber, router.SubscriberConfig{Batch: batch}))
				testutil.Run(t, r)

				refunds := commandIDs("refund", 20)
				s.send(refunds...)
				s.await(noRecord, refunds...)

				s.knowsAll.Store(true)
				s.send(refunds...)
				s.await("processed", refunds...)
			})
		}
	}
}

// On SQLite, nothing keeps a handler from committing the inbox rows of the messages before it.
func TestB7_IgnoredMessageLeavesNoRecordAfterANeighborsCommit(t *testing.T) {
	t.Parallel()
	s := newCommandService(t, inboxstore.New(uow.New(uow.SQL(fixture.OpenSQLite(t).DB), dialect.SQLite)))
	s.beforeHandle = func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}
		return tx.Commit()
	}
	s.run(router.SubscriberConfig{Batch: 100})

	refunds := commandIDs("refund", 50)
	s.send(append(slices.Clone(refunds), "charge:1")...)

	s.await(noRecord, refunds...)
	s.await("processed", "charge:1")
}

func TestB7_IgnoredMessageLeavesNoRecordInAJoinedTransaction(t *testing.T) {
	t.Parallel()
	site := newJoinedSite(t, time.Minute)
	site.publish(t, 3)

	site.run(t, router.Config{}, newCommandService(t, nil).addTo)

	site.awaitOffset(t, 3)
	fixture.RequireRows(t, site.db, "inbox_messages", 0)
}

func TestH6_IgnoredEventsShareTheirStatements(t *testing.T) {
	const events = 2000

	countStatements := func(name string) int64 {
		_, dsn := fixture.OpenPostgresDSN(t)
		wire, dsn := newWire(t, dsn)
		s := newCommandService(t, inboxstore.New(fixture.PgxStdlibExec.Open(t, dsn, 10).Work))
		s.run(router.SubscriberConfig{Batch: 100})

		before := wire.asked.Load()
		s.send(commandIDs(name, events)...)
		return wire.asked.Load() - before
	}

	handled := countStatements("charge")
	ignored := countStatements("refund")

	t.Logf("statements for %d events: %d handled, %d ignored", events, handled, ignored)
	require.LessOrEqual(t, ignored, 2*handled)
}
