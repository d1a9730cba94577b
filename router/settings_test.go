package router_test

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// subscriberSetting is a row of the table of router.SubscriberConfig.
type subscriberSetting struct {
	// set changes the field, and prepares what verify needs.
	set func(*settingsCell)
	// verify shows that the field has taken effect on the running router.
	verify func(*settingsCell)
	// rejectedOn lists the kinds of subscriber on which the startup fails, with an error that names the field.
	rejectedOn []subscriberKind
	// loggedOn lists those on which the field has no effect, and a log line names it.
	loggedOn []subscriberKind
}

var (
	kindsWithoutInbox  = []subscriberKind{onBrokerOnly, onGoChannel}
	kindsWithoutBroker = append([]subscriberKind{onThrottled}, inboxKinds...)
	leasedKinds        = []subscriberKind{onLeased, onLeasedInbox}
)

func with(kinds []subscriberKind, more ...subscriberKind) []subscriberKind {
	return slices.Concat(kinds, more)
}

func except(kinds []subscriberKind, excluded ...subscriberKind) []subscriberKind {
	return slices.DeleteFunc(slices.Clone(kinds), func(kind subscriberKind) bool { return slices.Contains(excluded, kind) })
}

func planShows(field string) func(*settingsCell) {
	return func(c *settingsCell) { c.requirePlan(field) }
}

func deliveryCallsIt(c *settingsCell) {
	c.deliver()
	require.True(c.t, c.called.Load(), c.log)
}

func deliverySucceeds(c *settingsCell) {
	c.deliver()
	require.EqualValues(c.t, 1, c.successes.Load(), c.log)
}

// subscriberSettings has a row for each field. A name can continue after a space, if the field's values differ in
// where they apply.
var subscriberSettings = map[string]subscriberSetting{
	"Consumer": {
		set: func(c *settingsCell) { c.own.Consumer = "renamed" },
		verify: func(c *settingsCell) {
			deliverySucceeds(c)
			if slices.Contains(kindsWithoutInbox, c.kind) {
				c.requirePlan("consumer=renamed") // the name by which it is paused
				return
			}
			require.True(c.t, c.isProcessed(inbox.Key{Consumer: "renamed", MessageID: "m"}))
		},
		rejectedOn: except(kindsWithoutBroker, onHiddenInbox),
	},
	"MessageID": {
		set: func(c *settingsCell) { c.own.MessageID = func(*message.Message) string { return "custom" } },
		verify: func(c *settingsCell) {
			c.deliver()
			require.True(c.t, c.isProcessed(inbox.Key{Consumer: "billing", MessageID: "custom"}))
		},
		rejectedOn: with(kindsWithoutBroker, onBrokerOnly),
	},
	"IdempotencyKey": {
		set: func(c *settingsCell) {
			c.own.IdempotencyKey = func(*message.Message) (string, string) { return "", "payment" }
		},
		verify: func(c *settingsCell) {
			c.deliver()
			require.True(c.t, c.isProcessed(inbox.Key{Consumer: "billing", MessageID: "other", IdempotencyKey: "payment"}))
		},
		rejectedOn: with(kindsWithoutBroker, onBrokerOnly),
	},
	"Redelivered": {
		set: func(c *settingsCell) {
			c.own.Redelivered = func(*message.Message) bool {
				c.called.Store(true)
				return false
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: with(kindsWithoutInbox, onBatchHandler),
	},
	"Joiner": {
		set: func(c *settingsCell) {
			c.own.Joiner = func(context.Context) (uow.Joined, bool) {
				c.called.Store(true)
				return uow.Joined{}, false
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: with(kindsWithoutBroker, onBatchHandler, onLeased),
	},
	"Isolation": {
		set:        func(c *settingsCell) { c.own.Isolation = sql.LevelSerializable },
		verify:     planShows("isolation=Serializable"),
		rejectedOn: leasedKinds,
	},
	"Mode": {
		set: func(c *settingsCell) {
			c.own.Mode = router.Leased
			c.handle = func(msg *message.Message) error {
				_, err := uow.Tx[*sql.Tx](msg.Context())
				c.called.Store(err != nil)
				return nil
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: with(kindsWithoutInbox, onBatchHandler, onJoinedSQL),
	},
	"Batch": {
		set:        func(c *settingsCell) { c.own.Batch = 10 },
		verify:     planShows("mode=shared"),
		rejectedOn: with(leasedKinds, onBatchHandler, onJoinedSQL, onThrottled),
		loggedOn:   kindsWithoutInbox,
	},
	"Lease": {
		set: func(c *settingsCell) {
			c.own.Lease = time.Hour
			c.handle = func(*message.Message) error {
				c.called.Store(c.leaseLeft() > 30*time.Minute)
				return nil
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: except(allKinds, leasedKinds...),
	},
	"OnDead": {
		set: func(c *settingsCell) {
			c.handle = func(*message.Message) error { return middleware.Permanent(errPlanned) }
			c.own.OnDead = func(context.Context, inbox.Dead) error {
				c.called.Store(true)
				return nil
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: []subscriberKind{onBrokerOnly},
	},
	"Ordered": {
		set:        func(c *settingsCell) { c.own.Ordered = router.On },
		verify:     planShows("ordering=ordered"),
		rejectedOn: kindsWithoutBroker,
	},
	"Ordered off": {
		set:    func(c *settingsCell) { c.own.Ordered = router.Off },
		verify: planShows("ordering=unordered"),
	},
	"OrderingKey": {
		set: func(c *settingsCell) {
			c.own.OrderingKey = func(*message.Message) string {
				c.called.Store(true)
				return "account"
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: with(kindsWithoutBroker, kindsWithoutInbox...),
	},
	"EnableInbox": {
		set:    func(c *settingsCell) { c.own.EnableInbox = router.On },
		verify: planShows("inbox=true"),
	},
	"EnableInbox off": {
		set:        func(c *settingsCell) { c.own.EnableInbox = router.Off },
		verify:     planShows("inbox=false"),
		rejectedOn: with(leasedKinds, onThrottled),
	},
	"EnableOutbox": {
		set:    func(c *settingsCell) { c.own.EnableOutbox = router.On },
		verify: planShows("outbox=true"),
	},
	"EnableOutbox off": {
		set:    func(c *settingsCell) { c.own.EnableOutbox = router.Off },
		verify: planShows("outbox=false"),
	},
	"EnableAccepted": {
		set: func(c *settingsCell) {
			c.config.EnableAccepted = router.Off
			c.own.EnableAccepted = router.On
		},
		verify: func(c *settingsCell) {
			c.accept(c.inbox, "m")
			require.EqualValues(c.t, 1, c.successes.Load())
		},
		rejectedOn: kindsWithoutInbox,
	},
	"EnableAccepted off": {
		set:        func(c *settingsCell) { c.own.EnableAccepted = router.Off },
		verify:     planShows("stored_messages=false"),
		rejectedOn: except(kindsWithoutBroker, onHiddenInbox),
	},
	"AcceptWarnings": {
		set: func(c *settingsCell) {
			c.inner = &router.SubscriberConfig{Retry: router.Retry{Horizon: time.Minute}}
			c.own.AcceptWarnings = []string{"configure_discards_settings"}
		},
		verify: func(c *settingsCell) {
			require.True(c.t, c.log.Has("info", "configure_discards_settings"), c.log)
		},
	},

	"Retry.Tries": {
		set: func(c *settingsCell) {
			c.own.Retry.Tries = 4
			c.failFirst(3)
		},
		verify: func(c *settingsCell) {
			deliverySucceeds(c)
			c.requirePlan("tries=4")
			require.Zero(c.t, c.queue.Nacks())
		},
		rejectedOn: []subscriberKind{onThrottled},
	},
	"Retry.Interval": {
		set: func(c *settingsCell) {
			c.config.Retry = router.Retry{Tries: 2, Interval: time.Hour}
			c.own.Retry.Interval = time.Millisecond
			c.failFirst(1)
		},
		verify:   deliverySucceeds,
		loggedOn: []subscriberKind{onThrottled},
	},
	"Retry.MaxInterval": {
		set: func(c *settingsCell) {
			c.config.Retry = router.Retry{Tries: 10, Interval: 100 * time.Millisecond}
			c.own.Retry.MaxInterval = 100 * time.Millisecond
			c.failFirst(9)
		},
		verify:   deliverySucceeds,
		loggedOn: []subscriberKind{onThrottled},
	},
	"Retry.Pauses": {
		set: func(c *settingsCell) {
			c.own.Retry.Pauses = []time.Duration{time.Hour}
			c.failFirst(1)
		},
		verify: func(c *settingsCell) {
			c.deliver()
			c.requirePlan("backoff=[1h0m0s]")
			require.Zero(c.t, c.successes.Load())
		},
		rejectedOn: kindsWithoutInbox,
	},
	"Retry.Aside": {
		set: func(c *settingsCell) {
			c.config.Retry.Aside = router.Off
			c.own.Retry.Aside = router.On
		},
		verify:     planShows("on_failure=store"),
		rejectedOn: kindsWithoutInbox,
	},
	"Retry.Aside off": {
		set: func(c *settingsCell) { c.own.Retry.Aside = router.Off },
		verify: func(c *settingsCell) {
			if slices.Contains(kindsWithoutInbox, c.kind) {
				c.requirePlan("on_failure=nack") // the broker keeps the message
				return
			}
			c.requirePlan("on_failure=hold")
		},
		rejectedOn: inboxKinds,
		loggedOn:   []subscriberKind{onThrottled},
	},
	"Retry.MaxAttempts": {
		set: func(c *settingsCell) {
			c.own.Retry.MaxAttempts = 1
			c.failFirst(1)
		},
		verify: func(c *settingsCell) {
			c.deliver()
			require.EqualValues(c.t, 1, c.counts().Dead)
		},
		rejectedOn: kindsWithoutInbox,
	},
	"Retry.CountBeforeStart": {
		set: func(c *settingsCell) {
			c.own.Retry.CountBeforeStart = true
			c.middleware = func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					counted, _ := c.inbox.Failing(c.t.Context(), inboxstore.DeadFilter{})
					c.called.Store(len(counted) > 0)
					return next(msg)
				}
			}
		},
		verify:     deliveryCallsIt,
		rejectedOn: kindsWithoutInbox,
	},
	"Retry.Permanent": {
		set: func(c *settingsCell) {
			c.own.Retry.Permanent = func(error) bool {
				c.called.Store(true)
				return true
			}
			c.failFirst(1)
		},
		verify: deliveryCallsIt,
	},
	// The only effect of Horizon is this check.
	"Retry.Horizon": {
		set:        func(c *settingsCell) { c.own.Retry.Horizon = 1000 * 24 * time.Hour },
		rejectedOn: allKinds,
	},

	"Transport.Ordering": {
		set:        func(c *settingsCell) { c.own.Transport.Ordering = transport.OrderedByTopic },
		verify:     planShows("ordering=ordered"),
		rejectedOn: kindsWithoutBroker,
	},
	"Transport.Ordering unordered": {
		set:    func(c *settingsCell) { c.own.Transport.Ordering = transport.Unordered },
		verify: planShows("ordering=unordered"),
	},
	"Transport.InFlight": {
		set: func(c *settingsCell) {
			c.own.Transport.InFlight = 3
			c.own.Ordered = router.Off // watermill-sql is ordered by default, which excludes concurrency
		},
		verify:     planShows("concurrency=3"),
		rejectedOn: kindsWithoutBroker,
	},
	"Transport.AckDeadline": {
		set:        func(c *settingsCell) { c.own.Transport.AckDeadline = 2 * time.Second },
		verify:     func(c *settingsCell) { require.Equal(c.t, time.Second, c.router.HoldLimit("billing")) },
		rejectedOn: kindsWithoutBroker,
	},
	"Transport.Nack": {
		set:        func(c *settingsCell) { c.own.Transport.Nack = transport.NackDeadLetters },
		verify:     planShows("on_failure=broker"),
		rejectedOn: kindsWithoutBroker,
	},
	"Transport.Ping": {
		set:    func(c *settingsCell) { c.own.Transport.Ping = func(context.Context) error { return errPlanned } },
		verify: func(c *settingsCell) { require.ErrorContains(c.t, c.router.Ready(c.t.Context()), errPlanned.Error()) },
	},
}

func TestA22_TablesOfSettingsHaveEveryField(t *testing.T) {
	var fields []string
	for name := range subscriberSettings {
		field, _, _ := strings.Cut(name, " ")
		fields = append(fields, field)
	}
	slices.Sort(fields)

	require.ElementsMatch(t, fieldNames[router.SubscriberConfig](), slices.Compact(fields))
	require.ElementsMatch(t, fieldNames[storedConfig](), slices.Collect(maps.Keys(storedSettings)))
}

func TestA22_EachSubscriberSettingAppliesOrIsRejected(t *testing.T) {
	for name, setting := range subscriberSettings {
		field, _, _ := strings.Cut(name, " ")

		for _, kind := range allKinds {
			t.Run(name+"/"+string(kind), func(t *testing.T) {
				extendedUnlessMain(t, kind)

				synctest.Test(t, func(t *testing.T) {
					c := newSettingsCell(t, kind)
					setting.set(c)

					err := c.start()

					switch {
					case slices.Contains(setting.rejectedOn, kind):
						require.ErrorContains(t, err, field)
					case slices.Contains(setting.loggedOn, kind):
						require.NoError(t, err)
						require.True(t, c.log.Has("info", "settings_unused", field) || c.log.Has("info", field+" does nothing"), c.log)
					default:
						require.NoError(t, err)
						setting.verify(c)
					}
				})
			})
		}
	}
}
