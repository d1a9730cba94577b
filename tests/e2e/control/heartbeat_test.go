package control_test

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestE11_ObsoleteHeartbeatsAreDeleted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		table := activity.NewHeartbeatTable(s.work)
		write := func(id string, prune bool, consumers ...string) {
			require.NoError(t, table.Write(t.Context(), activity.Heartbeat{ID: id, Name: "shop", Consumers: consumers}, prune))
		}
		write("retired", false, "legacy")
		historyAge(t, s, "inbox_schema_routers", 7, "seen_at")
		write("killed", false, "mailing")
		write("restarted", false, "billing")
		write("recovered", false, "billing")
		write("locked", false, "billing")
		historyAge(t, s, "inbox_schema_routers", 1, "seen_at")

		want := map[string]bool{"killed": false, "recovered": true}
		if s.work.Dialect().Name != dialect.SQLite.Name {
			tx, err := s.db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			defer func() { require.NoError(t, tx.Rollback()) }()
			_, err = tx.Exec(`UPDATE inbox_schema_routers SET purge_lag = 1 WHERE id = 'locked'`)
			require.NoError(t, err)
			want["locked"] = false
		}

		write("recovered", true, "billing")

		all, err := table.Read(t.Context())
		require.NoError(t, err)

		live := map[string]bool{}
		for _, h := range all {
			live[h.ID] = h.Live()
		}

		require.Equal(t, want, live)
	})
}

func TestE11_HeartbeatPrecedesTheFirstMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		seen := make(chan []activity.Heartbeat, 1)
		readHeartbeats := func(msg *message.Message) error {
			all, err := activity.NewHeartbeatTable(s.work).Read(msg.Context())
			seen <- all
			return err
		}

		broker := newPauseBroker(1)
		broker.Send("a")
		r, err := router.New(router.Config{Inbox: s.inbox, Service: "shop", Name: "eu"}, testlog.New())
		require.NoError(t, err)
		r.AddConsumerHandler("billing", "orders", broker, readHeartbeats)
		runUntilCanceled(t, r)

		host, err := os.Hostname()
		require.NoError(t, err)
		all := <-seen
		require.Len(t, all, 1)
		require.Equal(t, []any{"shop/eu", host, true}, []any{all[0].Name, all[0].Host, all[0].Live()})

		topicAppend(t, s, "invoices", "", "b")
		topicRun(t, topicForwarder(t, s.outbox, &fake.Publisher{Before: readHeartbeats}, outboxstore.ForwarderConfig{}).Run)
		require.True(t, slices.ContainsFunc(<-seen, activity.Heartbeat.Standalone))
	})
}

func TestE11_HeartbeatHasThePurgeLag(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		s := storesOf(databases.Fresh(t, "sqlite"))
		_, err := s.db.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'old')`)
		require.NoError(t, err)

		historyAge(t, s, "inbox_messages", 10, "recorded_at")
		r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, Retention: router.Retention{Processed: 7 * day, Every: day}}, testlog.New())
		require.NoError(t, err)
		r.AddConsumerHandler("billing", "orders", historyBroker(t), func(*message.Message) error { return nil })
		runUntilCanceled(t, r)
		time.Sleep(5*time.Minute + 10*time.Second)

		all, err := activity.NewHeartbeatTable(s.work).Read(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.Equal(t, 2*day, all[0].PurgeLag.Round(time.Hour))
	})
}
