package router_test

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// B6: a message is dead when its retries are exhausted, or earlier if the error is permanent. Every failed
// delivery is counted. A subscriber can override the router's policy.
func TestB6_PoliciesAndErrorsThatKnowBetter(t *testing.T) {
	short := []time.Duration{time.Millisecond, time.Millisecond}
	hour := []time.Duration{time.Hour}
	for _, test := range []struct {
		name     string
		err      error
		router   router.Retry
		own      router.Retry
		attempts int
	}{
		{name: "pauses are used up", err: errPlanned, router: router.Retry{Pauses: short}, attempts: 3},
		{
			name:     "the last pause repeats",
			err:      errPlanned,
			router:   router.Retry{Pauses: short, MaxAttempts: 5},
			attempts: 5,
		},
		{name: "no pauses", err: errPlanned, router: router.Retry{MaxAttempts: 4, Pauses: []time.Duration{}}, attempts: 4},
		{
			name:     "a policy of its own",
			err:      errPlanned,
			router:   router.Retry{Pauses: hour},
			own:      router.Retry{Pauses: short[:1]},
			attempts: 2,
		},
		{
			name:     "fewer attempts of its own",
			err:      errPlanned,
			router:   router.Retry{Pauses: hour},
			own:      router.Retry{MaxAttempts: 2},
			attempts: 2,
		},
		{
			name:     "permanent",
			err:      fmt.Errorf("charge: %w", middleware.Permanent(errPlanned)),
			router:   router.Retry{Pauses: hour},
			attempts: 1,
		},
		{
			name:     "permanent by backoff",
			err:      fmt.Errorf("charge: %w", backoff.Permanent(errPlanned)),
			router:   router.Retry{Tries: 3, Pauses: hour},
			attempts: 1,
		},
		{
			name:     "permanent by its own policy",
			err:      errPlanned,
			router:   router.Retry{Pauses: hour},
			own:      router.Retry{Permanent: func(error) bool { return true }},
			attempts: 1,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) {
				test.router.Tries = max(1, test.router.Tries)
				c.Retry = test.router
			})

			in := make(chan *message.Message)
			subscriber := router.Configure(fake.Subscriber(in), router.SubscriberConfig{Retry: test.own})
			b.AddConsumerHandler("h", "in", subscriber, func(*message.Message) error { return test.err })

			stop := testutil.Run(t, b)
			for acked := false; !acked; {
				msg := message.NewMessage("m", nil)
				in <- msg

				select {
				case <-msg.Acked():
					acked = true
				case <-msg.Nacked():
				}
			}

			dead := b.awaitOneDead(t, inboxstore.DeadFilter{})

			stop()
			assert.Equal(t, test.attempts, dead.Attempts)
			assert.Contains(t, dead.LastError, test.err.Error())
		})
	}
}

// B6: a RetryAfter error overrides the configured retry delay.
func TestB6_RetryAfter(t *testing.T) {
	b := newBench(t, withPauses(time.Hour), func(c *router.Config) { c.Retry.Tries = 3 })
	in := make(chan *message.Message)
	retryAfter := errors.Join(errPlanned, backoff.RetryAfter(1))
	runs := newRunRecorder(runPlan{fails: map[string]int{"m": 1}, err: retryAfter, last: "m"})
	b.AddConsumerHandler("h", "in", router.Configure(fake.Subscriber(in), steppingAside), runs.handle)

	stop := testutil.Run(t, b)
	msg := message.NewMessage("m", nil)
	began := time.Now()
	in <- msg
	testutil.Receive(t, "the message's ack", msg.Acked())
	testutil.Receive(t, "the last message's success", runs.done)

	assert.GreaterOrEqual(t, time.Since(began), time.Second)

	stop()
	assert.Equal(t, []string{"m", "m"}, runs.got(), "it was not tried in between")
}

// B6: if the inbox cannot redeliver the message, the RetryAfter delay is spent in process. A very long delay does
// not lose the message.
func TestB6_RetryAfterInEveryArrangement(t *testing.T) {
	for name, subscriber := range map[string]func(*bench) message.Subscriber{
		"accepted messages off": func(b *bench) message.Subscriber {
			return router.Configure(b.subscriber(), router.SubscriberConfig{EnableAccepted: router.Off})
		},
		"dead-letter topic": (*bench).subscriber,
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(cfg *router.Config) {
				cfg.Retry = router.Retry{Tries: 3, Interval: time.Millisecond}
				if name == "dead-letter topic" {
					cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: cfg.Publisher}
				}
			})

			retryAfter := &backoff.RetryAfterError{Duration: 50 * time.Millisecond}
			runs := newRunRecorder(runPlan{fails: map[string]int{"m": 2}, err: retryAfter, last: "m"})
			b.AddConsumerHandler("h", "in", subscriber(b), runs.handle)

			stop := testutil.Run(t, b)
			b.publish(t, "in", "m")
			testutil.Receive(t, "the last message's success", runs.done)
			stop()

			assert.True(t, b.handled(t, "h", "m"))
		})
	}

	t.Run("292 years", func(t *testing.T) {
		b := newBench(t, func(cfg *router.Config) { cfg.Retention.Processed = -1 })
		b.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), steppingAside), func(*message.Message) error {
			return &backoff.RetryAfterError{Duration: math.MaxInt64}
		})

		stop := testutil.Run(t, b)
		b.publish(t, "in", "m")

		testutil.EventuallyEqual(t, "one waiting message", 1, func() int64 { return b.storedCounts(t, "h").Waiting })

		stop()
	})
}

// A14: startup validates the retry settings, and each error names its field.
func TestA14_FaultsOfTheRetryPolicy(t *testing.T) {
	t.Run("invalid values", func(t *testing.T) {
		b := prepareBench(t, withPauses(time.Second, -time.Second, 500*time.Hour), func(c *router.Config) {
			c.Retry.Aside = 7
		})

		_, err := router.New(b.cfg, nil)

		require.ErrorContains(t, err, "Retry.Pauses[1] must be positive, got -1s")
		require.ErrorContains(t, err,
			"Retry.Pauses[2] (500h0m0s) must be less than half of Retention.Processed (840h0m0s)")
		require.ErrorContains(t, err, "Retry.Aside must be router.Auto, router.On or router.Off, got 7")
	})

	t.Run("delay beyond the retention of dead messages", func(t *testing.T) {
		b := prepareBench(t, withPauses(2*time.Hour), func(c *router.Config) {
			c.Retention.Processed = -1
			c.Retention.Dead = time.Hour
		})

		_, err := router.New(b.cfg, nil)

		require.ErrorContains(t, err, "Retry.Pauses[0] (2h0m0s) must be less than half of the failure counts' retention (1h0m0s)")
	})

	t.Run("delay beyond the default retention of failure counts", func(t *testing.T) {
		b := prepareBench(t, withPauses(360*time.Hour), func(c *router.Config) { c.Retention.Processed = -1 })

		_, err := router.New(b.cfg, nil)
		require.ErrorContains(t, err, "Retry.Pauses[0] (360h0m0s) must be less than half of the failure counts' retention (720h0m0s)")

		b.cfg.Retention.Dead = -1
		r, err := router.New(b.cfg, nil)
		require.NoError(t, err)
		require.NoError(t, r.Close())
	})

	t.Run("setting of a subscriber", func(t *testing.T) {
		b := newBench(t)
		cfg := router.SubscriberConfig{Retry: router.Retry{Tries: -1}}
		b.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), cfg), doNothing)

		require.ErrorContains(t, b.Run(t.Context()), "SubscriberConfig.Retry.Tries must not be negative, got -1")
	})
}

// A14: startup rejects a setting that would have no effect, so that the mistake is found before a message fails.
func TestA14_RetrySettingsWithoutEffect(t *testing.T) {
	key := func(*message.Message) string { return "k" }
	for text, c := range map[string]struct {
		router func(*router.Config)
		own    router.SubscriberConfig
	}{
		"Retry.Pauses is set, but Inbox is nil": {router: func(c *router.Config) {
			c.Inbox = nil
			c.Retry.Pauses = []time.Duration{1}
		}},
		"NewService is set, but Service is empty": {router: func(c *router.Config) { c.NewService = true }},
		"MaxAttempts is 2, so only the first 1 of the 3 Pauses": {router: func(c *router.Config) {
			c.Retry.MaxAttempts = 2
			c.Retry.Pauses = []time.Duration{1, 1, 1}
		}},
		"SubscriberConfig.OrderingKey requires an inbox": {
			router: func(c *router.Config) { c.EnableInbox = router.Off },
			own:    router.SubscriberConfig{OrderingKey: key},
		},
		"SubscriberConfig.OrderingKey is set, but EnableAccepted": {
			own: router.SubscriberConfig{OrderingKey: key, EnableAccepted: router.Off},
		},
		"SubscriberConfig.Retry.Aside is set, but EnableAccepted": {
			own: router.SubscriberConfig{Retry: router.Retry{Aside: router.On}, EnableAccepted: router.Off},
		},
		"SubscriberConfig.Ordered and Retry.Aside are both on": {
			own: router.SubscriberConfig{Ordered: router.On, Retry: router.Retry{Aside: router.On}},
		},
		"SubscriberConfig.Ordered of handler h must be router.Auto, router.On or router.Off, got 7": {
			own: router.SubscriberConfig{Ordered: 7},
		},
		"SubscriberConfig.OrderingKey requires a backoff schedule": {
			own: router.SubscriberConfig{OrderingKey: key, Retry: router.Retry{Pauses: []time.Duration{}}},
		},
	} {
		t.Run(text, func(t *testing.T) {
			b := prepareBench(t, withoutOutbox)
			if c.router != nil {
				c.router(&b.cfg)
			}

			// New rejects the router's settings, and Run those of a subscriber.
			r, err := router.New(b.cfg, nil)
			if err == nil {
				r.AddConsumerHandler("h", "in", router.Configure(b.subscriber(), c.own), doNothing)
				err = r.Run(t.Context())
				require.NoError(t, r.Close())
			}

			require.ErrorContains(t, err, text)
			require.NoError(t, b.broker.Close())
		})
	}
}

// B6: by default, a message that always fails is dead after about two and a half hours. It does not delay other
// messages.
func TestB6_DefaultPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		inbox := inboxstore.New(work)
		r, err := router.New(router.Config{Inbox: inbox}, nil)
		require.NoError(t, err)

		in := make(chan *message.Message)
		poison := 0
		others := 0
		var mu sync.Mutex
		subscriber := router.Configure(fake.Subscriber(in), steppingAside)
		r.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
			mu.Lock()
			defer mu.Unlock()
			if msg.UUID == "poison" {
				poison++
				return errPlanned
			}
			others++
			return nil
		})

		stop := testutil.Run(t, r)
		began := time.Now()

		const messages = 1000
		for i := range messages {
			msg := message.NewMessage(fmt.Sprint(i), nil)
			if i == 10 {
				msg.UUID = "poison"
			}
			in <- msg
			<-msg.Acked()
		}

		assert.Less(t, time.Since(began), 2*time.Second, "only the immediate retries take time on the fake clock")

		var rows []inboxstore.DeadRow
		testutil.Eventually(t, "a dead message", func() bool {
			rows, err = inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			return len(rows) > 0
		}, testutil.Every(time.Minute), testutil.Within(4*time.Hour))

		assert.InDelta(t, 2.6, time.Since(began).Hours(), 0.6)
		assert.Equal(t, 7, rows[0].Attempts)
		assert.Equal(t, 7*3, poison)
		assert.Equal(t, messages-1, others)

		stop()
	})
}
