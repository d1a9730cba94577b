package control_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const renameEvent = "event=consumer_possibly_renamed"

// startShop runs a strict router of the service "shop". It has the handler "billing", and a second one with the given
// name and SubscriberConfig.Consumer.
func startShop(t *testing.T, s stores, handler, consumer string, accepted ...string) (log *testlog.Logger, stop func()) {
	t.Helper()

	// The test databases do not flush their commits, which Strict would reject.
	accepted = append(accepted, "database_can_lose_messages")

	log = testlog.New()
	cfg := router.Config{Inbox: s.inbox, EnableInbox: router.On, Strict: true, Service: "shop", AcceptWarnings: accepted}
	r, err := router.New(cfg, log)
	require.NoError(t, err)

	ack := func(*message.Message) error { return nil }
	broker := historyBroker(t)
	r.AddConsumerHandler("billing", "orders", broker, ack)
	r.AddConsumerHandler(handler, "orders", router.Configure(broker, router.SubscriberConfig{Consumer: consumer}), ack)

	return log, runUntilCanceled(t, r)
}

func TestE11_RenamedHandlerIsReported(t *testing.T) {
	t.Parallel()

	for _, engine := range []string{"sqlite", "postgres"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			s := storesOf(databases.Fresh(t, engine))
			_, stopOld := startShop(t, s, "mail", "")
			testutil.Eventually(t, "the old replica has a heartbeat", func() bool {
				all, err := activity.NewHeartbeatTable(s.work).Read(t.Context())
				return err == nil && slices.ContainsFunc(all, func(h activity.Heartbeat) bool { return len(h.Consumers) > 0 })
			}, testutil.Every(200*time.Millisecond))

			log, _ := startShop(t, s, "notify", "")
			stopOld()

			testutil.Eventually(t, "the rename is logged", func() bool {
				return log.Has("error", renameEvent, "disappeared=shop/mail", "appeared=shop/notify")
			}, testutil.Every(200*time.Millisecond), testutil.Within(2*time.Minute))
		})
	}
}

func TestE11_RollingRenameIsReportedOnceAfterTheOldReplicaStops(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		handler, consumer string
		accepted          []string
		overlap           time.Duration
		warnings, infos   int
	}{
		"renamed":           {handler: "notify", overlap: time.Minute, warnings: 1},
		"accepted":          {handler: "notify", overlap: time.Minute, accepted: []string{"consumer_possibly_renamed"}, infos: 1},
		"declared":          {handler: "notify", consumer: "shop/mail", overlap: time.Minute},
		"former name":       {handler: "mail", consumer: "mail", overlap: time.Minute},
		"unchanged":         {handler: "mail", overlap: time.Minute},
		"long side by side": {handler: "notify", overlap: 61 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := storesOf(databases.Fresh(t, "sqlite"))
				_, stopOld := startShop(t, s, "mail", "")
				time.Sleep(time.Minute)

				log, _ := startShop(t, s, test.handler, test.consumer, test.accepted...)
				time.Sleep(test.overlap)
				require.NotContains(t, log.String(), renameEvent)

				// The database's clock ignores the simulated time, so the test expires the heartbeats. The new router
				// renews its own.
				stopOld()
				historyAge(t, s, "inbox_schema_routers", 1, "seen_at")
				time.Sleep(2 * time.Minute)

				require.Equal(t, test.warnings, log.Count("error", renameEvent), log)
				require.Equal(t, test.infos, log.Count("info", renameEvent, "accepted=true"), log)
			})
		})
	}
}
