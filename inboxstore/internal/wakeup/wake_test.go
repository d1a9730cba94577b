package wakeup_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// subscribe subscribes to a topic of the fixture's consumer. Only wake-ups make the subscriber claim messages.
func subscribe(ctx context.Context, t *testing.T, in *inboxfixture.Inbox, topic string, log *testlog.Logger) <-chan *message.Message {
	t.Helper()

	cfg := inboxstore.SubscriberConfig{Consumer: inboxfixture.Consumer, Poll: 1000 * time.Hour, MinRetry: time.Minute, Logger: log}
	subscriber, err := inboxstore.NewSubscriber(in.Store, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, subscriber.Close()) })

	messages, err := subscriber.Subscribe(ctx, topic)
	require.NoError(t, err)
	synctest.Wait()
	return messages
}

// A watched inbox has a subscriber, on a fake clock.
type watched struct {
	*inboxfixture.Inbox
	t        *testing.T
	log      *testlog.Logger
	messages <-chan *message.Message
}

func withWatched(t *testing.T, test func(*testing.T, watched)) {
	synctest.Test(t, func(t *testing.T) {
		in := watched{Inbox: inboxfixture.New(t), t: t, log: testlog.New()}
		in.messages = subscribe(t.Context(), t, in.Inbox, inboxfixture.Topic, in.log)
		test(t, in)
	})
}

// receive returns the next message, which must have the given ID and arrive about wait from now.
func (in watched) receive(id string, wait time.Duration) *message.Message {
	in.t.Helper()

	due := time.Now().Add(wait)
	msg := testutil.Receive(in.t, "message "+id, in.messages, testutil.Within(wait+time.Second))
	require.Equal(in.t, id, msg.UUID)
	require.WithinDuration(in.t, due, time.Now(), time.Second)
	return msg
}

// forEachQueue runs test with a running message "m", which is accepted or a retry. It has the ordering key "k".
func forEachQueue(t *testing.T, test func(t *testing.T, in watched, m inboxfixture.Message, running *message.Message)) {
	m := inboxfixture.Message{ID: "m", OrderingKey: "k"}

	for name, store := range map[string]func(watched){
		"accepted": func(in watched) { in.Accept(m) },
		"retry":    func(in watched) { in.Postpone(m, time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			withWatched(t, func(t *testing.T, in watched) {
				store(in)
				test(t, in, m, in.receive("m", 0))
			})
		})
	}
}

func TestB6_StoredMessageThatFailsRunsAgainWhenDue(t *testing.T) {
	forEachQueue(t, func(t *testing.T, in watched, m inboxfixture.Message, running *message.Message) {
		failed := m.Postponed()
		failed.Key = delivery.StoredOf(running).Key

		_, _, err := in.Protocol.Postpone(running.Context(), failed, func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
		running.Ack()

		in.receive("m", time.Hour).Ack()
		require.False(t, in.log.Has("error"), in.log)
	})
}

func TestB4_DeathOfAStoredMessageUnblocksItsKey(t *testing.T) {
	forEachQueue(t, func(t *testing.T, in watched, m inboxfixture.Message, running *message.Message) {
		in.Postpone(inboxfixture.Message{ID: "later", OrderingKey: "k"}, time.Millisecond)
		synctest.Sleep(time.Second)
		dead, details := m.Dead()

		require.NoError(t, in.Protocol.Inbox.Bury(running.Context(), dead, details))
		running.Ack()

		in.receive("later", 0).Ack()
		require.False(t, in.log.Has("error"), in.log)
	})
}

func TestB4_DeathOfARedeliveryUnblocksTheKeyOfItsRetry(t *testing.T) {
	withWatched(t, func(t *testing.T, in watched) {
		head := inboxfixture.Message{ID: "head", OrderingKey: "k"}
		in.Postpone(head, time.Hour)
		in.Accept(inboxfixture.Message{ID: "blocked", OrderingKey: "k"})
		synctest.Sleep(time.Second)

		in.Bury(head)

		in.receive("blocked", 0).Ack()
	})
}

// The subscriber remembers that the retry queue has no ordering keys, and must forget that when it gets one.
func TestB11_FinishedAcceptedMessageWakesTheRetryBehindIt(t *testing.T) {
	withWatched(t, func(t *testing.T, in watched) {
		finish := func(msg *message.Message) {
			msg.Ack()
			synctest.Sleep(time.Second)
		}
		in.Accept(inboxfixture.Message{ID: "without retries", OrderingKey: "other"})
		finish(in.receive("without retries", 0))

		in.Accept(inboxfixture.Message{ID: "head", OrderingKey: "k"})
		head := in.receive("head", 0)
		in.Postpone(inboxfixture.Message{ID: "blocked", OrderingKey: "k"}, 10*time.Second)

		// A retry that is not due yet does not end the checks.
		in.Accept(inboxfixture.Message{ID: "before the retry is due", OrderingKey: "other"})
		finish(in.receive("before the retry is due", 0))
		synctest.Sleep(time.Minute)
		head.Ack()

		in.receive("blocked", 0).Ack()
	})
}

func TestB17_MessageRunsAgainAfterTheBackoffOfAnExpiredLease(t *testing.T) {
	for _, queue := range []string{inboxfixture.Consumer, rowformat.RetryQueue(inboxfixture.Consumer)} {
		synctest.Test(t, func(t *testing.T) {
			in := inboxfixture.New(t)
			_, err := in.DB.Exec(`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, lease_owner, lease_token, lease_until)
				VALUES (?, 'orders', 'm', x'', '{}', 'leased', 'host', 'token', 1)`, queue)
			require.NoError(t, err)

			messages := subscribe(t.Context(), t, in, inboxfixture.Topic, testlog.New())

			testutil.Receive(t, "the message in "+queue, messages, testutil.Within(2*time.Minute+time.Second)).Ack()
		})
	}
}

func TestF3_RescheduleWakesTheSubscriberAtItsCommit(t *testing.T) {
	withWatched(t, func(t *testing.T, in watched) {
		in.Postpone(inboxfixture.Message{ID: "m"}, time.Hour)
		synctest.Sleep(time.Second)

		_, err := in.Store.Reschedule(t.Context(), inboxfixture.Consumer, "m", time.Now())

		require.NoError(t, err)
		in.receive("m", 0).Ack()
	})
}

func TestB12_FailedMessageWithoutASubscriptionIsReportedOnce(t *testing.T) {
	const warning = "no inbox subscriber of this process has its topic"
	m := inboxfixture.Message{ID: "m"}
	postponeTwo := func(_ *testing.T, in *inboxfixture.Inbox) {
		in.Postpone(m, time.Hour)
		in.Postpone(inboxfixture.Message{ID: "other"}, time.Hour)
	}
	buryForAnyTopic := func(t *testing.T, in *inboxfixture.Inbox) {
		dead, _ := m.Dead()
		require.NoError(t, in.Protocol.Bury(t.Context(), dead))
	}

	for name, test := range map[string]struct {
		topics, endedTopics []string
		fail                func(*testing.T, *inboxfixture.Inbox)
		warnings            int
	}{
		"retries":                     {topics: []string{"refunds", "returns"}, fail: postponeTwo, warnings: 1},
		"a dead message":              {topics: []string{"refunds"}, fail: func(_ *testing.T, in *inboxfixture.Inbox) { in.Bury(m) }, warnings: 1},
		"a dead message of any topic": {topics: []string{"refunds"}, fail: buryForAnyTopic},
		"its topic is subscribed":     {topics: []string{"refunds", "orders"}, fail: postponeTwo},
		"all topics are subscribed":   {topics: []string{""}, fail: postponeTwo},
		"its subscription has ended":  {topics: []string{"refunds"}, endedTopics: []string{"orders"}, fail: postponeTwo, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := inboxfixture.New(t)
				log := testlog.New()
				for _, topic := range test.topics {
					subscribe(t.Context(), t, in, topic, log)
				}
				for _, topic := range test.endedTopics {
					ctx, cancel := context.WithCancel(t.Context())
					subscribe(ctx, t, in, topic, log)
					cancel()
					synctest.Wait()
				}

				test.fail(t, in)

				require.Equal(t, test.warnings, strings.Count(log.String(), warning), log)
			})
		})
	}
}
