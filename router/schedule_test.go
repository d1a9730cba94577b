package router_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func publishDead(outbox message.Publisher, topic string) middleware.DeadHook {
	return func(ctx context.Context, dead inbox.Dead) error {
		letter := message.NewMessageWithContext(ctx, watermill.NewULID(), dead.Payload)
		letter.Metadata.Set("consumer", dead.Consumer)
		letter.Metadata.Set("original_id", dead.MessageID)
		letter.Metadata.Set("error", inbox.Clean(dead.Error, 1000))
		return outbox.Publish(topic, letter)
	}
}

func TestB14_GuidePublishesDeadLettersAfterTheSchedule(t *testing.T) {
	recipe := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(regexp.MustCompile(`(?ms)^func publishDead\(.*?^}`).Find(text))
	}

	require.NotEmpty(t, recipe("../docs/behavior/dead-letters.md"))
	require.Equal(t, recipe("schedule_test.go"), recipe("../docs/behavior/dead-letters.md"))

	synctest.Test(t, func(t *testing.T) {
		letters := make(fake.Sink, 2)
		b := newBench(t, withPauses(time.Second, 10*time.Second), func(c *router.Config) {
			c.OnDead = publishDead(c.Outbox.(*outboxstore.Store).Publisher(), "dead_letters")
			c.Publisher = letters
		})

		var runs atomic.Int32
		b.AddConsumerHandler("h", "in", b.subscriber(), func(*message.Message) error {
			runs.Add(1)
			return errors.New("declined \xff")
		})

		stop := testutil.Run(t, b)
		b.publish(t, "in", "order")
		letter := testutil.Receive(t, "the dead letter", letters)
		assert.EqualValues(t, 3, runs.Load())
		assert.Equal(t, "{}", string(letter.Payload))
		assert.Subset(t, letter.Metadata, message.Metadata{
			"consumer":    "h",
			"original_id": "order",
			"error":       "declined ?",
		})

		b.publish(t, "in", "invalid\x00")
		assert.NotEmpty(t, testutil.Receive(t, "the dead letter", letters).Metadata["error"])

		stop()
		assert.Empty(t, letters)
		assert.NotContains(t, b.log.String(), "retry_schedule_shortened")
	})
}

// outage is how long the handlers of the tests below fail. It outlasts any number of deliveries without a backoff.
const outage = 8 * time.Second

// B6, B14: a setting that names no schedule leaves the default one in force, so a short outage runs no dead hook.
func TestB6_B14_ShortOutageRunsNoHook(t *testing.T) {
	for name, configure := range map[string]func(*router.Config){
		"MaxAttempts":       func(c *router.Config) { c.Retry.MaxAttempts = 7 },
		"Accepted.MinRetry": func(c *router.Config) { c.Accepted.MinRetry = 100 * time.Millisecond },
		"Accepted.MaxRetry": func(c *router.Config) { c.Accepted.MaxRetry = time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var hooks, handled atomic.Int32
				b := newBench(t, configure, func(c *router.Config) {
					c.OnDead = func(context.Context, inbox.Dead) error { hooks.Add(1); return nil }
				})

				began := time.Now()
				b.AddConsumerHandler("h", "in", b.subscriber(), func(*message.Message) error {
					if time.Since(began) < outage {
						return errPlanned
					}
					handled.Add(1)
					return nil
				})

				stop := testutil.Run(t, b)
				b.publish(t, "in", "delivered")
				b.acceptMessage(t, "h", "in", message.NewMessage("accepted", nil))
				time.Sleep(time.Minute)
				stop()

				assert.EqualValues(t, 2, handled.Load())
				assert.Zero(t, hooks.Load())
			})
		})
	}
}

func TestB6_ThrottledHandlerHasTheDefaultSchedule(t *testing.T) {
	db, store, tables := newSQLiteInbox(t)
	require.NoError(t, migrate.Throttle(t.Context(), db, store.UnitOfWork().Dialect()))
	b := newBench(t, tables, func(c *router.Config) { c.Accepted.MaxRetry = time.Minute })
	subscriber, err := throttle.NewSubscriber(store, throttle.Config{Consumer: "h"})
	require.NoError(t, err)

	b.AddConsumerHandler("h", "in", subscriber, doNothing)
	b.requireStartup(t)

	assert.True(t, b.log.Has("info", "event=handler_plan", "backoff=[2s 10s 1m0s 5m0s 30m0s 2h0m0s]", "max_attempts=7"), b.log)
}

func TestB14_DeadLetterTopicWithAHook(t *testing.T) {
	withBoth := func(c *router.Config) {
		c.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: fake.Failing(errPlanned)}
		c.OnDead = func(context.Context, inbox.Dead) error { return nil }
	}

	t.Run("a broker's subscriber is rejected", func(t *testing.T) {
		b := newBench(t, withBoth)
		b.AddConsumerHandler("h", "in", fake.Prefetched(), doNothing)

		require.ErrorContains(t, b.failedStartup(t), `handler "h" has OnDead, but Config.DeadLetter`)
	})

	t.Run("a subscriber can accept the warning", func(t *testing.T) {
		b := newBench(t, withBoth)
		accepting := router.SubscriberConfig{AcceptWarnings: []string{"dead_hook_skipped"}}
		b.AddConsumerHandler("h", "in", router.Configure(fake.Prefetched(), accepting), doNothing)

		b.requireStartup(t)
	})

	t.Run("an inbox subscriber starts", func(t *testing.T) {
		b := newBench(t, withBoth)
		subscriber, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: "h"})
		require.NoError(t, err)
		b.AddConsumerHandler("h", "in", subscriber, doNothing)

		b.requireStartup(t)
	})
}

func TestB14_ChainRejectsAnUnsafeHook(t *testing.T) {
	noBackoff := middleware.RetryPolicy{Pauses: []time.Duration{}}
	topic := fake.Failing(errPlanned)

	for name, test := range map[string]struct {
		cfg     middleware.ChainConfig
		problem string // empty if the chain is valid
	}{
		"no schedule":    {problem: "Policy.Pauses is nil"},
		"empty schedule": {cfg: middleware.ChainConfig{Policy: noBackoff}},
		"dead-letter topic": {
			cfg:     middleware.ChainConfig{Policy: noBackoff, DeadLetterTopic: "dead", DeadLetterPublisher: topic},
			problem: "DeadLetterTopic takes a broker's failed messages",
		},
		"accepted dead-letter topic": {cfg: middleware.ChainConfig{
			Policy: noBackoff, DeadLetterTopic: "dead", DeadLetterPublisher: topic, AcceptWarnings: []string{"dead_hook_skipped"},
		}},
		"unknown warning": {
			cfg:     middleware.ChainConfig{Policy: noBackoff, AcceptWarnings: []string{"dead_hook"}},
			problem: `AcceptWarnings[0] "dead_hook" is not`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			test.cfg.Inbox = inboxstore.New(testdb.New(t).Work)
			test.cfg.OnDead = func(context.Context, inbox.Dead) error { return nil }

			_, err := middleware.Chain(test.cfg)

			if test.problem == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, test.problem)
			}
		})
	}
}
