//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wmmiddleware "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func summaryAppend(t *testing.T, s stores, topic, id, key string) {
	_, err := outboxstore.New(s.work).AppendOwn(t.Context(), outboxstore.Envelope{Topic: topic, OrderingKey: key, Message: message.NewMessage(id, nil)})
	require.NoError(t, err)
}

// summaryBroker is a publisher that returns the result of a function.
type summaryBroker func() error

func (b summaryBroker) Publish(string, ...*message.Message) error { return b() }
func (summaryBroker) Close() error                                { return nil }

func summaryForwarder(t *testing.T, s stores, publish summaryBroker) *outboxstore.Forwarder {
	f, err := outboxstore.NewForwarder(s.outbox, publish, outboxstore.ForwarderConfig{
		Logger: testlog.New(), MinRetry: 10 * time.Millisecond, MaxRetry: 50 * time.Millisecond, MaxPause: 50 * time.Millisecond,
	})
	require.NoError(t, err)
	return f
}

func summaryRun(t *testing.T, f *outboxstore.Forwarder) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, f.Run(ctx)) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func TestE11_PublishErrorsAreReported(t *testing.T) {
	cause := errors.New("no partition key in Łódź")
	for name, failure := range map[string]error{"unclassified": cause, "unavailable": outboxstore.Unavailable(cause), "busy": outboxstore.Busy(cause)} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				store := outboxstore.New(s.work)
				groups := func(filter outboxstore.Filter) []inbox.FailureGroup {
					found, err := store.FailureGroups(t.Context(), filter)
					require.NoError(t, err)
					return found.Groups
				}

				summaryAppend(t, s, "orders", "m", "")
				var repaired atomic.Bool
				summaryRun(t, summaryForwarder(t, s, func() error {
					if repaired.Load() {
						return nil
					}
					return failure
				}))

				testutil.EventuallyNoError(t, "one group with a repeated failure", func() error {
					all := groups(outboxstore.Filter{})
					if len(all) != 1 || !all[0].Last.After(all[0].First) {
						return fmt.Errorf("the groups are %+v", all)
					}
					return nil
				})

				g := groups(outboxstore.Filter{Topic: "orders", Group: cause.Error(), Error: "partition"})[0]
				require.Equal(t, []any{1, 1, "m", cause.Error()}, []any{g.Failing, g.Uncounted, g.MessageID, g.LastError})

				for _, other := range []outboxstore.Filter{{Topic: "other"}, {Error: "other"}, {Group: "other"}, {Age: time.Hour}} {
					require.Empty(t, groups(other), other)
				}

				want := summary.Item{Kind: summary.PublishFailing, Text: "Publishing is failing for at least 1 message", Outbox: true, Detail: cause.Error()}
				require.Equal(t, []summary.Item{want}, summaryItems(t, s, summary.PublishFailing))

				for _, path := range []string{"/failures", "/failures?from=1h"} {
					page := summaryPage(t, s, path)
					require.Contains(t, page, cause.Error(), path)
					require.NotContains(t, page, "Retry now", "that action selects only rejected messages")
				}

				repaired.Store(true)
				testutil.EventuallyEqual(t, "the end of the failure groups", 0, func() int {
					return len(groups(outboxstore.Filter{}))
				})
				require.Empty(t, summaryItems(t, s, summary.PublishFailing))
				require.Zero(t, outboxCount(t, s.db, "outbox_messages WHERE outage_error IS NOT NULL"))
			})
		})
	}
}

func TestE11_PublishErrorsFollowTheirMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		store := outboxstore.New(s.work)
		fail := func(err error) {
			historyAge(t, s, "outbox_messages", 1, "due_at")
			_, _ = summaryForwarder(t, s, func() error { return err }).RunOnce(t.Context()) // it returns the publisher's error
		}
		summaryAppend(t, s, "orders", "erased", "")
		summaryAppend(t, s, "orders", "rejected", "")
		fail(errors.New("no mailbox for ann"))
		require.Equal(t, "Publishing is failing for at least 2 messages", summaryItems(t, s, summary.PublishFailing)[0].Text)

		_, err := store.Pause(t.Context(), inbox.Pause{Name: "ord*"})
		require.NoError(t, err)
		require.Empty(t, summaryItems(t, s, summary.PublishFailing), "a paused topic is not attempted")
		_, err = store.Resume(t.Context(), "ord*")
		require.NoError(t, err)

		_, err = store.Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
		require.NoError(t, err)
		require.Equal(t, 1, outboxCount(t, s.db, "outbox_messages WHERE outage_error IS NOT NULL"), "an error can contain personal data")

		fail(outboxstore.Rejected(errors.New("too large")))
		found, err := store.FailureGroups(t.Context(), outboxstore.Filter{})
		require.NoError(t, err)
		require.Len(t, found.Groups, 1)
		require.Equal(t, []any{"too large", 1, 0}, []any{found.Groups[0].Error, found.Groups[0].Failing, found.Groups[0].Uncounted})
	})
}

func TestE11_PauseIsNotABacklog(t *testing.T) {
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			d := databases.Fresh(t, engine)
			s := storesOf(d)
			_, err := inboxstore.New(s.work).AcceptOwn(t.Context(), inboxstore.Envelope{
				Consumer: "billing", Topic: "orders", Message: message.NewMessage("m", nil),
			})
			require.NoError(t, err)

			historyAge(t, s, "inbox_stored", 3, "due_at")
			summaryAppend(t, s, "reports.daily", "plain", "")
			summaryAppend(t, s, "reports.daily", "first", "key")
			summaryAppend(t, s, "orders", "blocked", "key")

			historyAge(t, s, "outbox_messages", 2, "due_at")
			require.Equal(t, "outbox, billing", summaryItems(t, s, summary.OldBacklog)[0].Where())

			_, err = s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing"})
			require.NoError(t, err)
			_, err = s.outbox.Pause(t.Context(), inbox.Pause{Name: "reports.*"})
			require.NoError(t, err)

			for i, key := range []string{"", "other"} {
				require.Empty(t, summaryItems(t, s, summary.OldBacklog), i)
				require.NotContains(t, summaryPage(t, s, "/"), " alert", i)

				summaryAppend(t, s, "orders", fmt.Sprint("late-", i), key)
				historyAge(t, s, "outbox_messages", 1, "due_at")
				require.Equal(t, []summary.Item{{Kind: summary.OldBacklog, Text: "Backlog up to 1 d old", Outbox: true}}, summaryItems(t, s, summary.OldBacklog), i)

				_, err = s.db.Exec(`DELETE FROM outbox_messages WHERE message_id LIKE 'late-%'`)
				require.NoError(t, err)
			}
		})
	}
}

func TestE11_StoppedForwarderIsReported(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		beat := func(id, name string, report activity.Report) {
			h := activity.Heartbeat{ID: id, Name: name, Consumers: []string{name}, Report: report}
			require.NoError(t, activity.NewHeartbeatTable(s.work).Write(t.Context(), h, true))
		}
		stopped := func() bool {
			items := summaryItems(t, s, summary.NoLiveProcess)
			return len(items) > 0 && items[len(items)-1].Outbox
		}
		expire := func() { historyAge(t, s, "inbox_schema_routers", 1, "seen_at") }
		beat("other", "mailing", activity.Report{})
		expire()
		require.False(t, stopped(), "no forwarder has ever reported")

		beat("worker", "shop", activity.Report{Forwards: true})
		require.False(t, stopped())
		expire()
		beat("api", "shop", activity.Report{})
		require.True(t, stopped(), "a router without a forwarder does not replace it")

		beat("restarted", "shop", activity.Report{Forwards: true})
		require.False(t, stopped())
		expire()
		require.True(t, stopped())

		summaryAppend(t, s, "orders", "m", "")
		_, err := summaryForwarder(t, s, func() error { return nil }).RunOnce(t.Context())
		require.NoError(t, err)
		require.False(t, stopped(), "a forwarder without a heartbeat has published")
	})
}

func TestE11_ForwardersWriteHeartbeats(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		s := storesOf(databases.Fresh(t, "sqlite"))
		publish := summaryBroker(func() error { return nil })
		const oneLive = `Outbox</a></th>\s*<td[^>]*><span[^>]*>1 live`

		kill := func(stop func()) {
			stop()
			historyAge(t, s, "inbox_schema_routers", 1, "seen_at")
			require.Contains(t, summaryItems(t, s, summary.NoLiveProcess),
				summary.Item{Kind: summary.NoLiveProcess, Text: "No live forwarder seen; last heartbeat 1 d ago", Outbox: true})
		}

		r, err := router.New(router.Config{Outbox: s.outbox, Publisher: publish}, testlog.New())
		require.NoError(t, err)
		stop := runUntilCanceled(t, r)
		time.Sleep(10 * time.Second)
		require.Regexp(t, oneLive, summaryPage(t, s, "/"))

		kill(stop)

		stop = summaryRun(t, summaryForwarder(t, s, publish))
		time.Sleep(10 * time.Second)
		require.Regexp(t, oneLive, summaryPage(t, s, "/"))
		require.NotContains(t, summaryPage(t, s, "/"), "No live forwarder")

		kill(stop)
	})
}

func TestE11_TimeoutsBeforeTheHandlerAreReported(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		s := storesOf(databases.Fresh(t, "sqlite"))
		broker := historyBroker(t)
		r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On}, testlog.New())
		require.NoError(t, err)

		var slow atomic.Int64 // the number of deliveries that still wait too long
		r.AddMiddleware(wmmiddleware.Timeout(time.Second), func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if slow.Add(-1) >= 0 {
					time.Sleep(2 * time.Second)
				}
				return next(msg)
			}
		})

		r.AddConsumerHandler("billing", "orders", broker, func(*message.Message) error { return nil })
		runUntilCanceled(t, r)

		deliver := func(id string, timeouts int64) {
			slow.Store(timeouts)
			require.NoError(t, broker.Publish("orders", message.NewMessage(id, nil)))
			time.Sleep(20 * time.Second)
		}

		deliver("once", 1)
		require.Empty(t, summaryItems(t, s, summary.TimingOut))

		deliver("repeatedly", 1000)
		items := summaryItems(t, s, summary.TimingOut)
		require.Len(t, items, 1)
		require.Equal(t, []string{"billing"}, items[0].Consumers)
		require.Contains(t, items[0].Detail, "Throttle before Timeout")

		slow.Store(0)
		time.Sleep(time.Minute)
		require.Empty(t, summaryItems(t, s, summary.TimingOut))
	})
}
