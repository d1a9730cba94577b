package router_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
)

type storedConfig = inboxstore.SubscriberConfig

// storedSetting is a row of the table of inboxstore.SubscriberConfig.
type storedSetting struct {
	// test sets the field in cfg, starts the router, and shows that the field has taken effect.
	test func(c *settingsCell, cfg *storedConfig)
	// overridden has another value for the field, which the subscriber's own value must replace.
	overridden storedConfig
}

// blockDeliveries makes each delivery wait before its transaction, until its context is canceled or the test ends. It
// counts the deliveries in c.runs, and sets c.called when one is canceled.
func (c *settingsCell) blockDeliveries() {
	c.middleware = func(message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			c.runs.Add(1)
			select {
			case <-msg.Context().Done():
				c.called.Store(true)
			case <-c.t.Context().Done():
			}
			return nil, errPlanned
		}
	}
}

// backoffAfterNack starts the router, and returns the delay of a message that a subscriber decorator has nacked.
func (c *settingsCell) backoffAfterNack() time.Duration {
	c.nacks = true
	require.NoError(c.t, c.start())
	c.accept(c.inbox, "m")
	time.Sleep(time.Millisecond)

	found, err := c.inbox.Find(c.t.Context(), inbox.Lookup{Consumer: "billing", MessageID: "m"})
	require.NoError(c.t, err)
	require.NotEmpty(c.t, found)
	return found[0].At.Sub(found[0].Now)
}

// requireFewClaimed starts the router, and checks that it leases only a small part of a backlog.
func (c *settingsCell) requireFewClaimed() {
	c.blockDeliveries()
	require.NoError(c.t, c.start())
	c.acceptBacklog()

	if c.kind == onThrottled { // its limits determine the size of a claim, and it still starts
		require.EqualValues(c.t, 16, c.counts().Leased)
		return
	}
	require.Positive(c.t, c.counts().Leased)
	require.Less(c.t, c.counts().Leased, int64(10))
}

var storedSettings = map[string]storedSetting{
	"Consumer": {
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.Consumer = "billing" // the default is the topic, "orders"

			err := c.start()

			if cfg == &c.config.Accepted {
				require.ErrorContains(c.t, err, "Accepted.Consumer must be empty")
				return
			}
			require.NoError(c.t, err)
			deliverySucceeds(c)
		},
	},
	"Workers": {
		overridden: storedConfig{Workers: 5},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.Workers = 2
			c.blockDeliveries()
			require.NoError(c.t, c.start())

			c.acceptBacklog()

			require.EqualValues(c.t, 2, c.runs.Load())
		},
	},
	"Batch": {
		overridden: storedConfig{Batch: 100},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.Batch = 1
			c.requireFewClaimed()
		},
	},
	"BatchBytes": {
		overridden: storedConfig{BatchBytes: 1 << 20},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.BatchBytes = 1
			c.requireFewClaimed()
		},
	},
	"Poll": {
		overridden: storedConfig{Poll: time.Second},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.Poll = 20 * time.Millisecond
			require.NoError(c.t, c.start())
			time.Sleep(100 * time.Millisecond)

			// Another store does not wake the subscriber.
			c.accept(inboxstore.New(c.openUnitOfWork()), "m")
			time.Sleep(50 * time.Millisecond)

			require.EqualValues(c.t, 1, c.successes.Load())
		},
	},
	"Lease": {
		overridden: storedConfig{Lease: time.Minute},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.Lease = time.Hour
			c.blockDeliveries()
			require.NoError(c.t, c.start())

			c.accept(c.inbox, "m")

			require.Greater(c.t, c.leaseLeft(), 30*time.Minute)
		},
	},
	"HandleTimeout": {
		overridden: storedConfig{HandleTimeout: time.Hour},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.HandleTimeout = time.Second
			c.blockDeliveries()
			require.NoError(c.t, c.start())

			c.accept(c.inbox, "m")
			time.Sleep(2 * time.Second)

			require.True(c.t, c.called.Load())
		},
	},
	"MinRetry": {
		overridden: storedConfig{MinRetry: time.Second, MaxRetry: 2 * time.Second},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.MinRetry = 4 * time.Minute
			require.Greater(c.t, c.backoffAfterNack(), 2*time.Minute)
		},
	},
	"MaxRetry": {
		overridden: storedConfig{MinRetry: time.Hour, MaxRetry: time.Hour},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.MinRetry = time.Hour // the default MaxRetry would shorten the delay to 5 minutes
			cfg.MaxRetry = 2 * time.Hour
			require.Greater(c.t, c.backoffAfterNack(), 30*time.Minute)
		},
	},
	"CloseTimeout": {
		overridden: storedConfig{CloseTimeout: time.Minute},
		test: func(c *settingsCell, cfg *storedConfig) {
			cfg.CloseTimeout = time.Second
			c.blockDeliveries()
			require.NoError(c.t, c.start())
			c.accept(c.inbox, "m")
			began := time.Now()

			require.NoError(c.t, c.stop())

			require.Less(c.t, time.Since(began), 10*time.Second)
		},
	},
	"Logger": {
		overridden: storedConfig{Logger: testlog.New()},
		test: func(c *settingsCell, cfg *storedConfig) {
			log := testlog.New()
			cfg.Logger = log
			cfg.HandleTimeout = time.Second
			c.blockDeliveries()
			require.NoError(c.t, c.start())

			c.accept(c.inbox, "m")
			time.Sleep(2 * time.Second)

			require.True(c.t, log.Has("error", "handle_timeout_exceeded"), log)
		},
	},
	"MeterProvider": {
		overridden: storedConfig{MeterProvider: sdkmetric.NewMeterProvider()},
		test: func(c *settingsCell, cfg *storedConfig) {
			reader := sdkmetric.NewManualReader()
			cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
			require.NoError(c.t, c.start())

			c.accept(c.inbox, "m")
			time.Sleep(time.Second)

			require.Contains(c.t, collectPoints(c.t, reader), "watermill_inbox.stored.lag")
		},
	},
}

func TestA22_ConfigAcceptedAppliesToEveryHandlerWithAnInbox(t *testing.T) {
	for field, setting := range storedSettings {
		for _, kind := range except(allKinds, onBrokerOnly) {
			t.Run(field+"/"+string(kind), func(t *testing.T) {
				extendedUnlessMain(t, kind)

				synctest.Test(t, func(t *testing.T) {
					c := newSettingsCell(t, kind)
					c.config.EnableInbox = router.On

					setting.test(c, &c.config.Accepted)
				})
			})
		}
	}
}

func TestA22_InboxSubscriberOverridesConfigAccepted(t *testing.T) {
	for field, setting := range storedSettings {
		for _, kind := range inboxKinds {
			t.Run(field+"/"+string(kind), func(t *testing.T) {
				extendedUnlessMain(t, kind)

				synctest.Test(t, func(t *testing.T) {
					c := newSettingsCell(t, kind)
					c.config.Accepted = setting.overridden

					setting.test(c, &c.stored)
				})
			})
		}
	}
}

// The router's settings also reach the handlers that they do not concern.
func TestA22_RouterSettingsRejectNoHandler(t *testing.T) {
	for _, kind := range allKinds {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSettingsCell(t, kind)
				c.config.Accepted = storedConfig{Workers: 2, Batch: 2, BatchBytes: 1024, Lease: time.Hour}
				c.config.Retry = router.Retry{Tries: 2, MaxAttempts: 3, Aside: router.Off, CountBeforeStart: true}
				if slices.Contains(kindsWithoutBroker, kind) {
					c.config.EnableAccepted = router.Off
				}

				require.NoError(t, c.start())

				deliverySucceeds(c)
			})
		})
	}
}
