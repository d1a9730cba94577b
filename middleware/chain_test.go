package middleware_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A3, A4, A5: a failed run is rolled back and retried in a new transaction. After it succeeds, a redelivery
// is skipped.
func TestA3_A4_A5_ChainHandlesOnce(t *testing.T) {
	b := stagetest.NewBench(t)
	runs := 0
	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		runs++
		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}
		if runs == 1 {
			return stagetest.ErrPlanned
		}
		return nil
	}, b.FullChain(t)...)

	s.RequireAcked(t, "m")
	s.RequireAcked(t, "m")

	require.Equal(t, 2, runs)
	b.RequireEffects(t, "m")
	b.RequireCounts(t, "consumer", map[string]int64{
		"watermill_inbox.handled": 1,
		"watermill_inbox.failed":  1,
		"watermill_inbox.skipped": 1,
	})
	require.Equal(t, 1, b.Log.Count("debug", "A try of the handler failed",
		"message_uuid=m", "consumer=consumer", "topic=topic"))
}

// B6: a message that always fails is stored as dead and acked after 5 deliveries of 3 runs each.
func TestB6_ChainLeavesADeadMessage(t *testing.T) {
	b := stagetest.NewBench(t)
	tries := 0
	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		tries++
		return errors.Join(stagetest.WriteEffect(msg), stagetest.ErrPlanned)
	}, b.FullChain(t)...)

	for range attempts.DefaultMax - 1 {
		s.RequireNacked(t, "m")
	}

	s.RequireAcked(t, "m")
	require.Equal(t, 15, tries)
	require.Equal(t, []string{"m 5 planned failure"}, b.Dead(t))
	require.Equal(t, 5, b.Log.Count("error", "Handler failed; its work is rolled back", "message_uuid=m"))
	b.RequireEffects(t)
}

// A10: returned messages are enqueued in the handler's transaction. Without an outbox, the delivery fails.
func TestA10_ChainStagesReturnedMessages(t *testing.T) {
	b := stagetest.NewBench(t)
	outbox := outboxstore.New(b.Work)
	withOutbox := func(c *middleware.ChainConfig) { c.Outbox = outbox }

	fails := true
	handler := func(msg *message.Message) ([]*message.Message, error) {
		fails = !fails
		if fails {
			return nil, stagetest.ErrPlanned
		}
		return []*message.Message{message.NewMessage("of-"+msg.UUID, nil)}, stagetest.WriteEffect(msg)
	}

	published := idsByTopic{}
	run := func(t *testing.T, change ...func(*middleware.ChainConfig)) *stagetest.Source {
		r, err := message.NewRouter(message.RouterConfig{}, nil)
		require.NoError(t, err)
		s := stagetest.NewSource()
		r.AddMiddleware(b.FullChain(t, change...)...)
		r.AddHandler("consumer", "topic", s, "published", published, handler)
		testutil.Run(t, r)
		return s
	}

	t.Run("with an outbox", func(t *testing.T) {
		s := run(t, withOutbox)

		for _, id := range []string{"1", "2", "2"} {
			s.RequireAcked(t, id)
		}

		b.RequireEffects(t, "1", "2")
		enqueued := b.Column(t, `SELECT topic || '/' || message_id FROM outbox_messages ORDER BY seq`)
		require.Equal(t, []string{"published/of-1", "published/of-2"}, enqueued)
	})

	t.Run("without an outbox", func(t *testing.T) {
		effectsBefore := b.Column(t, `SELECT name FROM effects ORDER BY rowid`)

		run(t).RequireNacked(t, "3", "the output cannot be enqueued")

		require.True(t, b.Log.Has("debug", "A try of the handler failed",
			middleware.ErrOutputWithoutOutbox.Error(), "message_uuid=3"))
		b.RequireEffects(t, effectsBefore...)
		require.Empty(t, published)
	})

	t.Run("with AcceptOutputLoss", func(t *testing.T) {
		s := run(t, func(c *middleware.ChainConfig) { c.AcceptOutputLoss = true })

		s.RequireAcked(t, "4")

		require.Equal(t, idsByTopic{"published": {"of-4"}}, published)
	})
}

// A12: the application's middlewares run on every retry, outside the transaction. Their failures are retried too.
func TestA12_ChainAroundTheApplicationsMiddlewares(t *testing.T) {
	b := stagetest.NewBench(t)
	var seen []error
	own := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			_, err := uow.Tx[*sql.Tx](msg.Context())
			require.ErrorIs(t, err, uow.ErrNoTransaction)

			produced, err := next(msg)
			seen = append(seen, err)
			if len(seen) == 1 {
				panic("the application's own")
			}
			return produced, err
		}
	}

	s := stagetest.StartRouter(t, stagetest.WriteEffect, b.FullChain(t, func(c *middleware.ChainConfig) {
		c.Application = []message.HandlerMiddleware{own}
	})...)

	s.RequireAcked(t, "m")

	require.Equal(t, []error{nil, nil}, seen)
	b.RequireEffects(t, "m")
}

// B6: a message goes to the dead-letter topic after its first failed delivery.
func TestB6_ChainWithADeadLetterTopic(t *testing.T) {
	b := stagetest.NewBench(t)
	dead := idsByTopic{}
	fails := func(*message.Message) error { return stagetest.ErrPlanned }
	s := stagetest.StartRouter(t, fails, b.FullChain(t, func(c *middleware.ChainConfig) {
		c.DeadLetterTopic = "dead"
		c.DeadLetterPublisher = dead
	})...)

	s.RequireAcked(t, "m")

	require.Equal(t, idsByTopic{"dead": {"m"}}, dead)
	require.Empty(t, b.Dead(t))
	require.Equal(t, 1, b.Log.Count("error", "goes to the dead-letter topic",
		"message_uuid=m", "dead_letter_topic=dead"))
}

// B6: a panic in the dead-letter publisher, here a nil pointer, counts as a failed attempt.
func TestB6_DeadLetterPublisherThatPanics(t *testing.T) {
	b := stagetest.NewBench(t)
	fails := func(*message.Message) error { return stagetest.ErrPlanned }
	s := stagetest.StartRouter(t, fails, b.FullChain(t, func(c *middleware.ChainConfig) {
		c.DeadLetterTopic = "dead"
		c.DeadLetterPublisher = (*gochannel.GoChannel)(nil)
		c.Policy.MaxAttempts = 2
	})...)

	s.RequireNacked(t, "m")
	s.RequireAcked(t, "m")

	dead := b.Dead(t)
	require.Len(t, dead, 1)
	require.Contains(t, dead[0], "m 2 ")
	require.Contains(t, dead[0], "nil pointer")
}

// B6: with a dead-letter topic, the chain waits for the RetryAfter delay and retries, instead of dead-lettering
// the message immediately.
func TestB6_ChainPausesBeforeTheDeadLetterTopic(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		runs := 0
		handler := stagetest.WithoutOutput(func(msg *message.Message) error {
			runs++
			if runs == 1 {
				return fmt.Errorf("the rates are away: %w", backoff.RetryAfter(60))
			}
			return stagetest.WriteEffect(msg)
		})

		chain := b.FullChain(t, func(c *middleware.ChainConfig) {
			c.DeadLetterPublisher = fake.Forbidden(t)
			c.DeadLetterTopic = "dead"
			c.Policy.Longest = time.Hour
		})
		handler = wrap(handler, chain)

		require.NoError(t, stagetest.Call(t, handler, "m"))
		require.GreaterOrEqual(t, time.Since(began), time.Minute)
	})

	b.RequireEffects(t, "m")
}

// wrap applies middlewares to a handler as a router does, with the first one outermost.
func wrap(handler message.HandlerFunc, chain []message.HandlerMiddleware) message.HandlerFunc {
	for _, m := range slices.Backward(chain) {
		handler = m(handler)
	}
	return handler
}

// idsByTopic is a publisher that records message IDs by topic.
type idsByTopic map[string][]string

func (l idsByTopic) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		l[topic] = append(l[topic], msg.UUID)
	}
	return nil
}

func (idsByTopic) Close() error { return nil }

// D4: Chain reports all validation errors together, each with the field, the limit and the fix.
func TestD4_FaultsOfAChain(t *testing.T) {
	t.Run("no inbox", func(t *testing.T) {
		_, err := middleware.Chain(middleware.ChainConfig{})

		require.EqualError(t, err, "chain: Inbox is nil; pass inboxstore.New(work)")
	})

	t.Run("an invalid unit of work", func(t *testing.T) {
		work := uow.New(uow.SQL(nil), dialect.Dialect{})

		_, err := middleware.Chain(middleware.ChainConfig{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work)})

		require.EqualError(t, err, work.Validate().Error(), "once for both")
	})

	t.Run("a nil store", func(t *testing.T) {
		cfg := middleware.ChainConfig{Inbox: (*inboxstore.Store)(nil)}
		_, err := middleware.Chain(cfg)
		require.EqualError(t, err, "inboxstore: the store is nil; pass inboxstore.New(work)")

		cfg.Outbox = outboxstore.New(testdb.New(t).Work)
		_, err = middleware.Chain(cfg)
		require.EqualError(t, err, "inboxstore: the store is nil; pass inboxstore.New(work)")
	})

	t.Run("several problems", func(t *testing.T) {
		_, err := middleware.Chain(middleware.ChainConfig{
			UnitOfWork:      testdb.New(t).Work,
			Inbox:           inboxstore.New(testdb.New(t).Work),
			Outbox:          outboxstore.New(testdb.New(t).Work),
			Application:     []message.HandlerMiddleware{failure.Recover, nil},
			DeadLetterTopic: "dead",
			Retry:           middleware.RetryConfig{Tries: -1, Interval: -time.Second},
			Policy:          middleware.RetryPolicy{MaxAttempts: 2, Pauses: []time.Duration{time.Second, 0}, Hold: -1},
			Transaction:     middleware.UnitOfWorkConfig{Retries: -1, WaitMax: -1},
		})

		for _, want := range []string{
			"UnitOfWork must be the unit of work of Inbox; leave UnitOfWork unset",
			"Outbox and Inbox use different units of work; create both with the same unit of work",
			"Application[1] is nil; remove it",
			"only one of DeadLetterTopic and DeadLetterPublisher is set; set both or neither",
			"Retry.Tries must not be negative, got -1; use 0 for the default",
			"Retry.Interval must not be negative, got -1s; use 0 for the default",
			"Policy.Pauses[1] must be positive, got 0s",
			"Policy.MaxAttempts is 2, so only the first 1 of the 2 Pauses",
			"Policy.Hold must not be negative, got -1ns",
			"Transaction.Retries must not be negative, got -1; use 0 for the default",
			"Transaction.WaitMax must not be negative, got -1ns",
		} {
			require.ErrorContains(t, err, want)
		}
	})
}

// A19: an interrupted delivery is nacked. It is neither retried in process nor counted as an attempt.
func TestA19_ChainGivesBackWhatIsNotTheMessagesFault(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	runs := 0
	handler := stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		msg.Nack()
		return nil
	})

	chain := b.FullChain(t, func(c *middleware.ChainConfig) {
		c.Policy.MaxAttempts = 1
		c.Policy.Hold = time.Millisecond
	})
	handler = wrap(handler, chain)

	require.ErrorIs(t, stagetest.Call(t, handler, "m"), inbox.ErrInterrupted)
	require.Equal(t, 1, runs)
	require.Empty(t, b.Dead(t))
	require.Empty(t, b.Failing(t))
}
