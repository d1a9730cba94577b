//go:build extended

package consumers_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// purging returns the settings of a router that purges continually.
func purging(retention router.Retention) router.Config {
	retention.Every = 20 * time.Millisecond
	return router.Config{Retention: retention}
}

func retaining(processed time.Duration) router.Config {
	return router.Config{Retention: router.Retention{Processed: processed}}
}

// countingInbox counts the calls of Purge that have returned.
type countingInbox struct {
	router.Inbox
	purges atomic.Int64
}

func (c *countingInbox) Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error) {
	defer c.purges.Add(1)
	return c.Inbox.Purge(ctx, keep, limit)
}

// startPurger starts the service "mail". awaitPurge returns after a whole purge that began after the call.
func (d database) startPurger(t *testing.T, retention router.Retention) (p *process, awaitPurge func()) {
	t.Helper()

	store := &countingInbox{Inbox: d.newStore()}
	config := purging(retention)
	config.Inbox = store

	return d.start(t, shop("mail@t").as("example.com/mail").with(config)), func() {
		before := store.purges.Load()
		testutil.Eventually(t, "a purge", func() bool { return store.purges.Load() >= before+2 })
	}
}

func TestLongestRetentionApplies(t *testing.T) {
	retentions := map[string]time.Duration{"8760h0m0s": 365 * day, "indefinite": -1}

	for text, retention := range retentions {
		t.Run(text, func(t *testing.T) {
			onSQL(t, func(t *testing.T, d database) {
				require.NoError(t, d.run(t, shop("billing@t").with(retaining(retention))))
				d.age(t, "inbox_messages", "recorded_at", 60*day)
				d.age(t, "inbox_schema_consumers", "seen_at", 60*day)

				p, awaitPurge := d.startPurger(t, router.Retention{})
				awaitPurge()

				require.Equal(t, 1, d.count(t, "inbox_messages"))
				logged := p.log.Count("info", "longer_retention_applies", "consumer=billing", "program=example.com/shop", "retention="+text)
				require.Equal(t, 1, logged, p.log)
			})
		})
	}
}

func TestRetentionOfARetiredConsumerEnds(t *testing.T) {
	endings := map[string]func(*testing.T, database){
		"after one more period": func(t *testing.T, d database) { d.age(t, "inbox_schema_consumers", "seen_at", 366*day) },
		"when it is forgotten": func(t *testing.T, d database) {
			_, err := d.Exec("DELETE FROM inbox_schema_routers") // a slow test has written a heartbeat
			require.NoError(t, err)
			_, err = d.newStore().ForgetProcessed(t.Context(), "billing", nil)
			require.NoError(t, err)
		},
	}

	for name, end := range endings {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, d database) {
				require.NoError(t, d.run(t, shop("billing@t").with(retaining(365*day))))
				require.NoError(t, d.run(t, shop("mail@t").as("example.com/mail")))
				d.age(t, "inbox_messages", "recorded_at", 60*day)

				end(t, d)
				d.startPurger(t, router.Retention{})

				testutil.EventuallyEqual(t, "the inbox rows", 0, func() int { return d.count(t, "inbox_messages") })
				testutil.EventuallyEqual(t, "the registrations", 1, func() int { return d.count(t, "inbox_schema_consumers") })
				require.Equal(t, "mail", d.registrations(t)[0].Consumer)
			})
		})
	}
}

func TestRestartLowersTheRetention(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		require.NoError(t, d.run(t, shop("billing@t").with(retaining(365*day))))
		d.age(t, "inbox_messages", "recorded_at", 60*day)

		d.start(t, shop("billing@t").with(purging(router.Retention{})))

		testutil.EventuallyEqual(t, "the inbox rows", 0, func() int { return d.count(t, "inbox_messages") })
	})
}

func TestIndefiniteRetentionEndsAfterAChangeOfTopic(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		require.NoError(t, d.run(t, shop("billing@t").with(retaining(-1))))
		d.age(t, "inbox_messages", "recorded_at", 60*day)

		require.NoError(t, d.run(t, shop("billing@u")))
		require.Len(t, d.registrations(t), 2, "the first may be another role's")

		d.age(t, "inbox_schema_consumers", "seen_at", 60*day)
		d.start(t, shop("billing@u").with(purging(router.Retention{})))

		testutil.EventuallyEqual(t, "the inbox rows", 1, func() int { return d.count(t, "inbox_messages") })
	})
}

func TestRouterThatPurgesNothingRenewsItsRegistrations(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		d.start(t, shop("billing@t").with(purging(router.Retention{Processed: -1, Stored: -1, Dead: -1})))

		_, err := d.Exec("DELETE FROM inbox_schema_consumers WHERE consumer = 'billing'")
		require.NoError(t, err)

		testutil.EventuallyEqual(t, "the registrations", 1, func() int { return d.count(t, "inbox_schema_consumers WHERE at_start") })
	})
}

func TestOldReplicaDoesNotUndoALaterStartup(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		d.start(t, shop("a@t", "b@t").with(purging(router.Retention{}))).handleOneEach(t)

		// This is the effect of a startup without b in another process.
		_, err := d.Exec("UPDATE inbox_schema_consumers SET at_start = false WHERE consumer = 'b'")
		require.NoError(t, err)

		d.age(t, "inbox_schema_consumers", "seen_at", day)
		testutil.Eventually(t, "a renewal", func() bool {
			return d.count(t, "inbox_schema_consumers WHERE seen_at > (SELECT min(recorded_at) FROM inbox_messages)") == 2
		})

		require.Zero(t, d.count(t, "inbox_schema_consumers WHERE consumer = 'b' AND at_start"))
	})
}

func TestDeadRetentionSparesOtherConsumers(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		protocol := storeapi.InboxOf(d.newStore())
		for _, consumer := range []string{"billing", "mail"} {
			dead := inbox.Dead{Consumer: consumer, MessageID: "1", Topic: "t", Payload: []byte("{}"), Error: "broken"}
			require.NoError(t, protocol.Bury(t.Context(), dead, delivery.Details{}))
		}
		d.age(t, "inbox_stored", "finished_at", 10*day)

		lagOf := func(consumers ...string) time.Duration {
			retention := purge.Retention{Dead: day, DeadScope: &purge.Scope{Consumers: consumers}}
			lag, err := protocol.PurgeLag()(t.Context(), retention)
			require.NoError(t, err)
			return lag
		}
		require.Greater(t, lagOf("mail"), 8*day)

		_, awaitPurge := d.startPurger(t, router.Retention{Dead: day})
		awaitPurge()

		require.Equal(t, 1, d.count(t, "inbox_stored"))
		require.Equal(t, 1, d.count(t, "inbox_stored WHERE consumer = 'billing'"))
		require.Zero(t, lagOf("mail"))
		require.Zero(t, lagOf())
	})
}
