package control_test

import (
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// startHung runs an accepted message and a retry whose handler ignores its context, and waits for their log lines.
func startHung(t *testing.T, s stores) (release func()) {
	store := inboxstore.New(s.work)
	log := testlog.New()
	released := make(chan struct{})
	_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage("job-1", nil)})
	require.NoError(t, err)

	_, _, err = inboxtest.Protocol(store).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "job-2"}, UUID: "job-2", Topic: "orders", Error: "down"},
		func(int) time.Duration { return time.Millisecond })
	require.NoError(t, err)
	r, err := router.New(router.Config{Inbox: store}, log)
	require.NoError(t, err)

	stored, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "billing", HandleTimeout: time.Second, Logger: log})
	require.NoError(t, err)

	var cfg router.SubscriberConfig
	if s.work.Dialect().Name == dialect.SQLite.Name { // a transaction would block the report
		cfg.Mode = router.Leased
	}

	r.AddConsumerHandler("billing", "orders", router.Configure(stored, cfg), func(*message.Message) error { <-released; return nil })
	runUntilCanceled(t, r)
	release = sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)

	testutil.Eventually(t, "the reports of both hung handlers", func() bool {
		return log.Has("error", "handle_timeout_exceeded", "job-1") && log.Has("error", "handle_timeout_exceeded", "job-2")
	}, testutil.Showing(log.String))
	return release
}

func TestE11_HungHandlersAreNamed(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		release := startHung(t, s)
		testutil.EventuallyEqual(t, "the stored overruns", 2, func() int {
			return outboxCount(t, s.db, "inbox_stored_overruns")
		})
		item := summaryItems(t, s, summary.LongRunning)[0]
		require.Equal(t, "2 messages running longer than HandleTimeout: billing", item.Text+": "+item.Where())

		for _, id := range []string{"job-1 (#", "job-2 (#"} {
			require.Contains(t, item.Detail, id)
			require.Contains(t, summaryPage(t, s, "/"), id)
		}

		release()
		testutil.EventuallyEqual(t, "the end of the long-running items", 0, func() int {
			return len(summaryItems(t, s, summary.LongRunning))
		})
	})
}

func TestE11_OverrunsOfACrashedProcessExpire(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		write := func(id string) {
			require.NoError(t, activity.NewOverruns(s.work).Write(t.Context(), id, activity.Overrun{Consumer: "billing", Seq: 7, Running: 48 * time.Hour}, true))
		}
		want := []summary.Item{{Kind: summary.LongRunning, Text: "1 message running longer than HandleTimeout", Consumers: []string{"billing"}, Detail: "#7 for 2 d"}}
		write("crashed")

		write("live")
		require.Equal(t, want, summaryItems(t, s, summary.LongRunning))

		historyAge(t, s, "inbox_stored_overruns", 1, "seen_at")
		require.Empty(t, summaryItems(t, s, summary.LongRunning))

		write("live")
		require.Equal(t, want, summaryItems(t, s, summary.LongRunning))
		require.Equal(t, 1, outboxCount(t, s.db, "inbox_stored_overruns"))
	})
}
