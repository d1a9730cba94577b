package single_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestA4_RedeliveryIsAckedWithoutTheHandler(t *testing.T) {
	b := stagetest.NewBench(t)
	s := stagetest.StartRouter(t, stagetest.WriteEffect, b.Chain()...)

	s.RequireAcked(t, "m")
	s.RequireAcked(t, "m")
	s.RequireAcked(t, "other")

	b.RequireEffects(t, "m", "other")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 2, "watermill_inbox.skipped": 1})
	require.Equal(t, 1, b.Log.Count("debug", "skipped", "message_uuid=m", "consumer=consumer"))
}

// B8: the log entry for a duplicate states whether the original is processed or only accepted. It also names the
// message that first used the idempotency key.
func TestB8_SkippedMessageNamesTheOneThatCameFirst(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	b.Config.IdempotencyKey = func(msg *message.Message) (tenant, key string) {
		if msg.UUID == "kept" {
			return "", ""
		}
		return "acme", "order 7"
	}

	h := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))
	require.NoError(t, stagetest.Call(t, h, "first"))
	require.NoError(t, stagetest.Call(t, h, "first"))
	require.Zero(t, b.Log.Count("debug", "first_message_uuid"), "it is the message itself")

	require.NoError(t, stagetest.Call(t, h, "second"))
	require.Equal(t, 1, b.Log.Count("debug", "duplicate of a processed message",
		"message_uuid=second", "first_message_uuid=first", "idempotency_key=order 7", "tenant=acme"), b.Log)

	_, err := b.Store.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "consumer",
		Topic:    "t", Message: message.NewMessage("kept", []byte("{}")),
	})
	require.NoError(t, err)
	require.NoError(t, stagetest.Call(t, h, "kept"))
	require.Equal(t, 1, b.Log.Count("debug", "duplicate of an accepted message", "message_uuid=kept"), b.Log)
	b.RequireEffects(t, "first")
}

func TestA1_A2_KeyFromTheConfiguration(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("billing")
	b.Config.MessageID = func(msg *message.Message) string { return string(msg.Payload) }
	b.Config.IdempotencyKey = func(msg *message.Message) (string, string) {
		return "tenant", msg.Metadata.Get("order")
	}

	runs := 0
	handler := b.WithInbox(stagetest.WithoutOutput(func(*message.Message) error { runs++; return nil }))

	for _, d := range []struct{ payload, order string }{
		{payload: "1", order: "a"},
		{payload: "1"},
		{payload: "2", order: "a"},
		{payload: "3", order: "c"},
		{payload: "4"},
		{payload: "5"},
	} {
		msg := message.NewMessageWithContext(t.Context(), "same", []byte(d.payload))
		msg.Metadata.Set("order", d.order)
		_, err := handler(msg)
		require.NoError(t, err)
	}

	require.Equal(t, 4, runs, "1, 3, 4 and 5")
	keys := b.Column(t, `
		SELECT consumer || '/' || message_id || '/' || tenant_id || '/' || coalesce(idempotency_key, '-')
		FROM inbox_messages ORDER BY 1`)
	require.Equal(t, []string{
		"billing/1/tenant/a", "billing/3/tenant/c", "billing/4/tenant/-", "billing/5/tenant/-",
	}, keys)
	b.RequireCounts(t, "billing", map[string]int64{"watermill_inbox.handled": 4, "watermill_inbox.skipped": 2})
}

func TestA5_FailedHandlerRunsAgain(t *testing.T) {
	b := stagetest.NewBench(t)
	failures := []func(){
		func() {},
		func() { panic("planned") },
		func() { panic(stagetest.ErrPlanned) },
		func() { panic(42) },
	}

	run := 0
	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}

		run++
		if run <= len(failures) {
			failures[run-1]()
			return stagetest.ErrPlanned
		}

		return nil
	}, b.Chain(failure.Recover)...)

	for range failures {
		s.RequireNacked(t, "m")
		b.RequireEffects(t)
	}

	s.RequireAcked(t, "m")
	s.RequireAcked(t, "m")
	b.RequireEffects(t, "m")
}

// The pool has two connections, so the third message would block if panics leaked them.
func TestA5_PanicsLeaveNoConnectionOpen(t *testing.T) {
	b := stagetest.NewBench(t)
	b.DB.SetMaxOpenConns(2)

	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		if err := stagetest.WriteEffect(msg); err != nil || msg.UUID == "good" {
			return err
		}
		panic(msg.UUID)
	}, b.Chain(failure.Recover)...)

	for i := range 20 {
		s.RequireNacked(t, fmt.Sprint("bad", i))
	}

	s.RequireAcked(t, "good")
	b.RequireEffects(t, "good")
}

// Two instances of one consumer get the same message at the same time.
func TestA6_TwoDeliveriesAtOnce(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
	r, err := message.NewRouter(message.RouterConfig{}, nil)
	require.NoError(t, err)

	r.AddMiddleware(b.Chain()...)
	for _, instance := range []string{"one", "two"} {
		r.AddNoPublisherHandler(instance, "topic", broker, stagetest.WriteEffect)
	}

	stop := testutil.Run(t, r)

	var want []string
	for i := range 30 {
		want = append(want, fmt.Sprint("m", i))
		require.NoError(t, broker.Publish("topic", message.NewMessage(want[i], nil)))
	}

	stop()
	require.NoError(t, broker.Close())

	b.RequireEffects(t, want...)
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 30, "watermill_inbox.skipped": 30})
}

func TestA4_InFlightGoesBackToTheBroker(t *testing.T) {
	b := stagetest.NewBench(t)
	closing := make(chan struct{})
	close(closing) // skip the delay before the nack
	b.TxConfig.Closing = closing

	retry := wm.Retry{MaxRetries: 5, InitialInterval: time.Hour, ShouldRetry: middleware.ShouldRetry}
	poison, err := wm.PoisonQueueWithFilter(fake.Forbidden(t), "poison", middleware.ShouldDeadLetter)
	require.NoError(t, err)

	tries := 0
	count := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			tries++
			return next(msg)
		}
	}

	s := stagetest.StartRouter(t, stagetest.MustNotRun(t),
		poison,
		retry.Middleware,
		count,
		middleware.UnitOfWork(b.Work, b.TxConfig),
		middleware.Inbox(stagetest.FixedResultStore{Outcome: inbox.InFlight}, b.Config),
	)
	s.RequireNacked(t, "m")

	require.Equal(t, 1, tries)
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.in_flight": 1})
}

func TestA12_WrongOrderIsLoud(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	withInbox := middleware.Inbox(b.Store, b.Config)
	write := stagetest.WithoutOutput(stagetest.WriteEffect)

	for name, handler := range map[string]message.HandlerFunc{
		"the inbox is outside the transaction": withInbox(middleware.UnitOfWork(b.Work, b.TxConfig)(write)),
		"there is no transaction":              withInbox(write),
		"another database has the transaction": middleware.UnitOfWork(testdb.New(t).Work, b.TxConfig)(withInbox(write)),
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, stagetest.Call(t, handler, "m"), uow.ErrNoTransaction)
			b.RequireEffects(t)
		})
	}
}

func TestA11_MissingIdIsBuriedAndAcked(t *testing.T) {
	b := stagetest.NewBench(t)
	s := stagetest.StartRouter(t, stagetest.MustNotRun(t), b.FullChain(t)...)
	bad := []string{"", strings.Repeat("x", 256), "a\x00b", "\xc1\xbe"}
	for _, id := range bad {
		require.True(t, s.Deliver(t, message.NewMessage(id, []byte("payload"))), "%+q", id)
	}

	require.Equal(t, []string{"4/topic/payload/invalid-"}, b.Column(t, `
		SELECT count(*) || '/' || topic || '/' || payload || '/' || substr(message_id, 1, 8)
		FROM inbox_stored WHERE state = 'dead'`))
	idLengths := b.Column(t, `SELECT DISTINCT length(message_id) FROM inbox_stored`)
	require.Equal(t, []string{"34"}, idLengths, "invalid- and a ULID")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.dead": 4})
	require.Equal(t, 4, b.Log.Count("error", "dead inbox row",
		"consumer=consumer", "topic=topic", "message_uuid=invalid-"))
	require.NotContains(t, b.Log.String(), strings.Repeat("x", 256))
}

// Errors that do not concern the incoming message's ID are left to the retry and dead-letter middlewares.
func TestA11_OtherErrorsAreNotBuried(t *testing.T) {
	b := stagetest.NewBench(t)
	cfg := middleware.AttemptsConfig{InboxConfig: b.Config}

	// Here ErrNoMessageID comes from the handler and concerns an outgoing message. The incoming ID is valid.
	for _, err := range []error{stagetest.ErrPlanned, inbox.ErrInFlight, inbox.ErrPhantom, inbox.ErrNoMessageID} {
		handler := middleware.Attempts(b.Store, cfg)(stagetest.Returning(err))
		require.Equal(t, err, stagetest.Call(t, handler, "m"))
	}

	// An invalid message that cannot be stored as dead must not be acked.
	broken := inboxtest.WithProtocol(b.Store, stagetest.FailingBuryStore{Inbox: storeapi.InboxOf(b.Store), Err: stagetest.ErrPlanned})
	err := stagetest.Call(t, middleware.Attempts(broken, cfg)(b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))), "")
	require.ErrorIs(t, err, stagetest.ErrPlanned, "not acked: nobody has it")
	require.ErrorIs(t, err, inbox.ErrNoMessageID)
	require.Empty(t, b.Column(t, `SELECT message_id FROM inbox_messages`))
}

func TestA11_PhantomIsNackedAndLeavesNothing(t *testing.T) {
	b := stagetest.NewBench(t)
	attempts := middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config})
	s := stagetest.StartRouter(t, stagetest.MustNotRun(t), b.Chain(attempts, failure.Recover)...)
	for range 10 {
		s.RequireNacked(t, "")
	}
	require.Empty(t, b.Column(t, `SELECT message_id FROM inbox_stored`))

	s.RequireAcked(t, "", "it comes again and again, so somebody has sent it")
	deadIDs := b.Column(t, `SELECT substr(message_id, 1, 8) FROM inbox_stored WHERE state = 'dead'`)
	require.Equal(t, []string{"invalid-"}, deadIDs)
	require.Empty(t, b.Column(t, `SELECT message_id FROM inbox_messages`))

	var phantom message.Message
	phantom.SetContext(t.Context())
	_, err := b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect))(&phantom)
	require.ErrorIs(t, err, inbox.ErrPhantom)
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.dead": 1})
}

func TestA17_DisabledHandlesEveryDelivery(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	runs := 0
	handler := middleware.Inbox(inboxstore.Disabled{}, b.Config)(stagetest.WithoutOutput(func(*message.Message) error {
		runs++
		return nil
	}))

	for range 3 {
		require.NoError(t, stagetest.Call(t, handler, "m"))
	}

	require.Equal(t, 3, runs)
	require.ErrorIs(t, stagetest.Call(t, handler, ""), inbox.ErrNoMessageID)
}

// A dead-lettered message leaves no inbox row, so a replay from the dead-letter topic runs the handler.
func TestA5_ReplayOfAPoisonedMessageRuns(t *testing.T) {
	b := stagetest.NewBench(t)
	dead := gochannel.NewGoChannel(gochannel.Config{}, nil)
	defer dead.Close()

	letters, err := dead.Subscribe(t.Context(), "dead")
	require.NoError(t, err)

	var fixed atomic.Bool
	runs := 0
	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		runs++
		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}
		if !fixed.Load() {
			return errors.New(strings.Repeat("a long\x1bstory ", 1000))
		}
		return nil
	}, b.FullChain(t, func(c *middleware.ChainConfig) {
		c.DeadLetterTopic = "dead"
		c.DeadLetterPublisher = dead
	})...)

	s.RequireAcked(t, "m", "the dead-letter topic has it")
	letter := testutil.Receive(t, "the dead letter", letters)
	letter.Ack()
	require.Equal(t, "m", letter.UUID)
	require.LessOrEqual(t, len(letter.Metadata.Get(wm.ReasonForPoisonedKey)), 1024)
	require.Contains(t, letter.Metadata.Get(wm.ReasonForPoisonedKey), "a long?story")
	require.Equal(t, 3, runs)
	b.RequireEffects(t)

	fixed.Store(true)
	s.RequireAcked(t, letter.UUID)
	s.RequireAcked(t, letter.UUID)
	require.Equal(t, 4, runs)
	b.RequireEffects(t, "m")
}

// B8: collecting the details that are logged for duplicates costs a new message only one allocation.
func TestB8_FreshMessageAllocatesLittle(t *testing.T) {
	testutil.Extended(t) // the core tier compiles without inlining, which adds allocations

	handler := middleware.Inbox(stagetest.NoOpStore{}, stagetest.FixedConsumer)(stagetest.Returning(nil))
	msg := message.NewMessage("m", nil)

	allocations := testing.AllocsPerRun(1000, func() { _, _ = handler(msg) })

	require.LessOrEqual(t, allocations, 5.0)
}
