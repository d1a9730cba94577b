package router_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// strictStartupLog starts a strict router with the handler "billing", and returns its log. The test fails if the
// router does not start. The logger has no warning level, so advisories appear at error level.
func strictStartupLog(t *testing.T, cfg router.Config, subscriber message.Subscriber) *testlog.Logger {
	t.Helper()

	cfg.Strict = true
	log := testlog.New()
	r, err := router.New(cfg, log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", subscriber, func(*message.Message) error { return nil })
	testutil.Run(t, r)
	testutil.EventuallyNoError(t, "the router is ready", func() error { return r.Ready(t.Context()) })

	return log
}

func configWithMemoryInbox() router.Config {
	return router.Config{Inbox: inboxstore.NewMemory(uow.NewMemory())}
}

// loggingSubscriber is an application's wrapper.
type loggingSubscriber struct{ message.Subscriber }

func TestNilInboxIsAnAdvisoryForABrokersHandler(t *testing.T) {
	const event = "event=inbox_missing_for_broker"

	t.Run("warns", func(t *testing.T) {
		log := strictStartupLog(t, router.Config{UnitOfWork: uow.NewMemory()}, make(fake.Subscriber))

		assert.Equal(t, 1, log.Count("error", event, "consumer=billing"), log)
	})

	t.Run("can be accepted", func(t *testing.T) {
		cfg := router.Config{UnitOfWork: uow.NewMemory(), AcceptWarnings: []string{"inbox_missing_for_broker"}}

		log := strictStartupLog(t, cfg, make(fake.Subscriber))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	for name, test := range map[string]struct {
		cfg        router.Config
		subscriber message.Subscriber
	}{
		"with an inbox": {
			cfg:        configWithMemoryInbox(),
			subscriber: make(fake.Subscriber),
		},
		"on a GoChannel": {
			cfg:        router.Config{UnitOfWork: uow.NewMemory()},
			subscriber: gochannel.NewGoChannel(gochannel.Config{}, nil),
		},
		"if the router turns the inbox off": {
			cfg:        router.Config{UnitOfWork: uow.NewMemory(), EnableInbox: router.Off},
			subscriber: make(fake.Subscriber),
		},
		"if the subscriber turns the inbox off": {
			cfg:        router.Config{UnitOfWork: uow.NewMemory()},
			subscriber: router.Configure(make(fake.Subscriber), router.SubscriberConfig{EnableInbox: router.Off}),
		},
	} {
		t.Run("silent "+name, func(t *testing.T) {
			log := strictStartupLog(t, test.cfg, test.subscriber)

			assert.NotContains(t, log.String(), event)
		})
	}
}

func TestNestedConfigureIsAnAdvisoryIfItDiscardsSettings(t *testing.T) {
	const event = "event=configure_discards_settings"

	orderKey := func(msg *message.Message) (tenant, key string) { return "", msg.Metadata.Get("order") }
	keyed := router.SubscriberConfig{IdempotencyKey: orderKey}
	leased := router.SubscriberConfig{Mode: router.Leased}
	keyedAndLeased := router.SubscriberConfig{IdempotencyKey: orderKey, Mode: router.Leased}

	// nested lists the innermost settings first.
	nested := func(configs ...router.SubscriberConfig) message.Subscriber {
		var subscriber message.Subscriber = make(fake.Subscriber)
		for _, cfg := range configs {
			subscriber = router.Configure(subscriber, cfg)
		}
		return subscriber
	}

	for name, test := range map[string]struct {
		subscriber message.Subscriber
		discarded  string
	}{
		"directly":         {subscriber: nested(keyed, leased), discarded: "IdempotencyKey"},
		"through Parallel": {subscriber: router.Configure(router.Parallel(nested(keyed), 2), leased), discarded: "IdempotencyKey"},
		"through a wrapper": {
			subscriber: router.Configure(loggingSubscriber{nested(keyed)}, leased),
			discarded:  "IdempotencyKey",
		},
		"in three calls": {
			subscriber: nested(keyedAndLeased, keyed, router.SubscriberConfig{}),
			discarded:  "IdempotencyKey, Mode",
		},
		"within Retry": {
			subscriber: nested(
				router.SubscriberConfig{Retry: router.Retry{Tries: 2}},
				router.SubscriberConfig{Retry: router.Retry{MaxAttempts: 1}},
			),
			discarded: "Retry.Tries",
		},
	} {
		t.Run("warns "+name, func(t *testing.T) {
			log := strictStartupLog(t, configWithMemoryInbox(), test.subscriber)

			assert.Equal(t, 1, log.Count("error", event, "consumer=billing", "settings="+test.discarded), log)
		})
	}

	t.Run("can be accepted", func(t *testing.T) {
		accepting := router.SubscriberConfig{AcceptWarnings: []string{"configure_discards_settings"}}

		log := strictStartupLog(t, configWithMemoryInbox(), nested(keyed, accepting))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	for name, subscriber := range map[string]message.Subscriber{
		"with one call":                     nested(keyed),
		"with one call inside Parallel":     router.Parallel(nested(keyed), 2),
		"if the inner call sets nothing":    nested(router.SubscriberConfig{}, keyed),
		"if the outer call repeats a field": nested(keyed, keyedAndLeased),
		"if the outer call changes a field": nested(router.SubscriberConfig{Batch: 10}, router.SubscriberConfig{Batch: 1}),
	} {
		t.Run("silent "+name, func(t *testing.T) {
			log := strictStartupLog(t, configWithMemoryInbox(), subscriber)

			assert.NotContains(t, log.String(), event)
		})
	}
}

func TestFanOutIsAnAdvisory(t *testing.T) {
	const event = "event=fanout_acks_early"

	newFanOut := func(t *testing.T) message.Subscriber {
		fanOut, err := gochannel.NewFanOut(make(fake.Subscriber), nil)
		require.NoError(t, err)
		return fanOut
	}

	t.Run("warns", func(t *testing.T) {
		log := strictStartupLog(t, configWithMemoryInbox(), newFanOut(t))

		assert.Equal(t, 1, log.Count("error", event, "consumer=billing"), log)
	})

	t.Run("warns through a wrapper", func(t *testing.T) {
		log := strictStartupLog(t, configWithMemoryInbox(), loggingSubscriber{newFanOut(t)})

		assert.Equal(t, 1, log.Count("error", event, "consumer=billing"), log)
	})

	t.Run("can be accepted", func(t *testing.T) {
		accepting := router.SubscriberConfig{AcceptWarnings: []string{"fanout_acks_early"}}

		log := strictStartupLog(t, configWithMemoryInbox(), router.Configure(newFanOut(t), accepting))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	t.Run("silent on a GoChannel", func(t *testing.T) {
		log := strictStartupLog(t, configWithMemoryInbox(), gochannel.NewGoChannel(gochannel.Config{}, nil))

		assert.NotContains(t, log.String(), event)
	})
}
