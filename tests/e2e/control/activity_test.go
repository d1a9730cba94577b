package control_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func init() { activity.StopTimeout = 20 * time.Second }

func activityTotals(t *testing.T, s stores, box storage.Box, r activity.Range) map[string]activity.Counts {
	all, err := activity.NewCountsTable(s.work).Read(t.Context(), box, r)
	require.NoError(t, err)

	totals := map[string]activity.Counts{}
	for name, series := range all {
		require.False(t, series.LastActive.IsZero())
		var total activity.Counts
		for _, counts := range series.Periods {
			total = total.Plus(counts)
		}
		totals[name] = total
	}

	return totals
}

// historyAwait waits until a query returns the number want.
func historyAwait(t *testing.T, s stores, want int, query string) {
	t.Helper()

	testutil.EventuallyNoError(t, "the result of "+query, func() error {
		var got int
		if err := s.db.QueryRow(query).Scan(&got); err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// runUntilCanceled is like [testutil.Run], but stops the router by canceling its context instead of calling Close.
func runUntilCanceled(t *testing.T, r testutil.Router) (stop func()) {
	t.Helper()

	ctx, cancel := context.WithCancel(t.Context())
	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)

	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, running.Wait())
	})
	t.Cleanup(stop)
	return stop
}

func historyBroker(t *testing.T) *gochannel.GoChannel {
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	t.Cleanup(func() { require.NoError(t, broker.Close()) })
	return broker
}

func failIfBad(msg *message.Message) error {
	if msg.UUID == "bad" {
		return middleware.Permanent(errors.New("bad order"))
	}
	return nil
}

func TestE10_EveryKindOfHandlerIsCounted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		broker := historyBroker(t)
		in := s.inbox.(*inboxstore.Store)
		r, err := router.New(router.Config{UnitOfWork: s.work, Inbox: in, EnableInbox: router.On}, nil)
		require.NoError(t, err)

		r.AddConsumerHandler("plain", "orders", router.Configure(broker, router.SubscriberConfig{Batch: 1}), failIfBad)
		r.AddConsumerHandler("shared", "orders", router.Configure(broker, router.SubscriberConfig{Batch: 8}), failIfBad)
		r.AddConsumerHandler("leased", "orders", router.Configure(broker, router.SubscriberConfig{Mode: router.Leased}), failIfBad)

		r.AddBatchHandler("batch", "orders", broker, router.BatchConfig{}, func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
			for _, msg := range batch {
				err = errors.Join(err, failIfBad(msg))
			}
			return nil, err
		})

		for _, id := range []string{"stored", "undecodable"} {
			_, err = in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "plain", Topic: "orders", Message: message.NewMessage(id, nil)})
			require.NoError(t, err)
		}

		_, err = s.db.Exec(`UPDATE inbox_stored SET metadata = '[]' WHERE message_id = 'undecodable'`)
		require.NoError(t, err)
		stop := runUntilCanceled(t, r)

		for _, id := range []string{"a", "b", "c", "a"} {
			require.NoError(t, broker.Publish("orders", message.NewMessage(id, nil)))
		}

		require.EventuallyWithT(t, func(c *assert.CollectT) {
			for id, consumers := range map[string]int{"a": 4, "b": 4, "c": 4, "stored": 1} {
				found, err := in.Find(t.Context(), inbox.Lookup{MessageID: id})
				require.NoError(c, err)
				require.Len(c, slices.DeleteFunc(found, func(f inbox.Finding) bool { return f.State != inbox.StateHandled }), consumers)
			}
		}, time.Minute, 50*time.Millisecond)

		require.NoError(t, broker.Publish("orders", message.NewMessage("bad", nil)))
		historyAwait(t, s, 4+1, `SELECT count(*) FROM inbox_stored WHERE state = 'dead'`)
		stop()

		want := map[string]activity.Counts{"plain": {4, 1, 2}, "shared": {3, 1, 1}, "leased": {3, 1, 1}, "batch": {3, 1, 1}}
		require.Equal(t, want, activityTotals(t, s, storage.Inbox, activity.Hour))
		require.Equal(t, want, activityTotals(t, s, storage.Inbox, activity.Day))
		require.Len(t, attemptTexts(t, in, "plain", "undecodable"), 1)
	})
}

func TestE10_ChainIsCountedWhileObserved(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		broker := historyBroker(t)
		chain, err := middleware.Chain(middleware.ChainConfig{Inbox: struct{ middleware.ChainInbox }{s.inbox}})
		require.NoError(t, err)
		r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
		require.NoError(t, err)

		r.AddMiddleware(chain...)
		r.AddConsumerHandler("billing", "orders", broker, failIfBad)
		stopObserving := s.inbox.Observe(nil, nil)
		stop := runUntilCanceled(t, r)
		require.NoError(t, broker.Publish("orders", message.NewMessage("good", nil), message.NewMessage("bad", nil)))
		historyAwait(t, s, 2, `SELECT (SELECT count(*) FROM inbox_messages) + (SELECT count(*) FROM inbox_stored)`)
		stop()

		stopObserving()
		require.Equal(t, map[string]activity.Counts{"billing": {1, 1, 1}}, activityTotals(t, s, storage.Inbox, activity.Hour))
	}, "sqlite")
}

func TestE10_ForwarderIsCounted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		out := s.outbox.(*outboxstore.Store)
		for i, topic := range []string{"orders", "orders", "invoices"} {
			_, err := out.AppendOwn(t.Context(), outboxstore.Envelope{Topic: topic, Message: message.NewMessage(fmt.Sprint(i), nil)})
			require.NoError(t, err)
		}

		publisher := fake.PublisherFunc(func(topic string, _ ...*message.Message) error {
			if topic == "invoices" {
				return outboxstore.Rejected(errors.New("no exchange"))
			}
			return nil
		})

		f, err := outboxstore.NewForwarder(out, publisher, outboxstore.ForwarderConfig{MaxRejections: 1})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		done := make(chan error, 1)
		go func() { done <- f.Run(ctx) }()
		historyAwait(t, s, 3, `SELECT count(*) FROM outbox_messages WHERE state IN ('forwarded', 'dead')`)
		cancel()

		require.NoError(t, <-done)
		require.Equal(t, map[string]activity.Counts{"": {2, 1, 1}}, activityTotals(t, s, storage.Outbox, activity.Hour))
		require.Empty(t, activityTotals(t, s, storage.Inbox, activity.Hour))
	})
}

func TestE10_ReplicasAddUp(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		const replicas = 6
		want := map[string]activity.Counts{}
		for _, name := range []string{"a", "A", "a ", "żółw/\"1\"", strings.Repeat("n", inbox.MaxID)} {
			want[name] = activity.Counts{replicas, 0, 0}
		}

		var running sync.WaitGroup
		for range replicas {
			running.Go(func() {
				work := uow.New(uow.SQL(s.db), s.work.Dialect())
				defer activity.StartRecording(work, nil)()
				for name := range want {
					activity.Count(work, name, activity.Processed, 1)
				}
			})
		}

		running.Wait()
		require.Equal(t, want, activityTotals(t, s, storage.Inbox, activity.Hour))
	})
}

// historyAge makes the rows of a table older.
func historyAge(t *testing.T, s stores, table string, days int, columns ...string) {
	age := fmt.Sprint((time.Duration(days) * 24 * time.Hour).Microseconds())
	if s.work.Dialect().Name == dialect.Postgres.Name {
		age = fmt.Sprintf("interval '%d hours'", 24*days)
	}
	for _, column := range columns {
		_, err := s.db.Exec(fmt.Sprintf("UPDATE %s SET %s = %[2]s - %s", table, column, age))
		require.NoError(t, err)
	}
}

func TestE10_PurgeKeepsTheLastActivity(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		count := func(days int, names ...string) {
			stop := activity.StartRecording(s.work, nil)
			for _, name := range names {
				activity.Count(s.work, name, activity.Processed, 1)
			}
			stop()
			historyAge(t, s, "inbox_schema_activity", days, "minute_at", "active_at")
		}

		count(1, "idle", "busy", "")
		count(2, "idle", "busy", "") // 8 days ago
		count(6, "busy")
		count(0, "busy")
		_, err := s.inbox.Purge(t.Context(), inboxstore.Retention{}, 1)
		require.NoError(t, err)

		historyAwait(t, s, 2*(1+2+2), `SELECT count(*) FROM inbox_schema_activity`)
		_, err = s.outbox.Purge(t.Context(), outboxstore.PurgePolicy{})
		require.NoError(t, err)
		historyAwait(t, s, 2*(1+2+1), `SELECT count(*) FROM inbox_schema_activity`)

		require.Equal(t, map[string]activity.Counts{"idle": {}, "busy": {1, 0, 0}}, activityTotals(t, s, storage.Inbox, activity.Day))

		all, err := activity.NewCountsTable(s.work).Read(t.Context(), storage.Inbox, activity.Hour)
		require.NoError(t, err)
		require.WithinDuration(t, time.Now().Add(-8*24*time.Hour), all["idle"].LastActive, time.Hour)
	})
}
