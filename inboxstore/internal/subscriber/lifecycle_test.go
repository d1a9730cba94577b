package subscriber_test

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tests when deliveries start, and how they end without a result.

// startInRouter subscribes as a router does.
func (s *subscription) startInRouter(router *broker.Handshake, cfg inboxstore.SubscriberConfig) {
	router.OnInbox = func(_, _ string) {}
	s.startIn(broker.WithHandshake(s.t.Context(), router), cfg)
}

// startLate subscribes as a router does whose handler has an in-flight limit.
func (s *subscription) startLate() {
	plan := func() broker.InboxPlan { return broker.InboxPlan{StartsLate: true} }
	s.startInRouter(&broker.Handshake{InboxPlan: plan}, inboxstore.SubscriberConfig{})
}

// takeOver gives the leases of all messages to another subscriber.
func (s *subscription) takeOver() {
	s.exec(`UPDATE inbox_stored SET lease_token = 'other', lease_until = lease_until * 2 WHERE state = 'leased'`)
}

func TestF3_CancelIsInTimeUntilTheDeliveryStarts(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		s.store(inboxfixture.Message{ID: "started"}, asRetry)
		s.store(inboxfixture.Message{ID: "claimed"}, asRetry)
		s.start(inboxstore.SubscriberConfig{Workers: 1})
		msg := s.receive("started")
		require.Equal(t, []inbox.State{inbox.StateRunning}, s.States("claimed"))

		require.False(t, s.cancel("started"))
		require.True(t, s.cancel("claimed"))
		msg.Ack()

		s.requireNone(time.Minute)
		require.False(t, s.log.Has("error"), s.log)
	})
}

func TestF3_MessageThatWaitsForTheInFlightLimitHasNotStarted(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.startLate()

		s.Accept(inboxfixture.Message{ID: "canceled"})
		msg := s.receive("canceled")
		require.True(t, s.cancel("canceled"))
		require.ErrorIs(t, delivery.StoredOf(msg).RecordStart(), context.Canceled)
		msg.Nack()

		s.Accept(inboxfixture.Message{ID: "started"})
		msg = s.receive("started")
		require.NoError(t, delivery.StoredOf(msg).RecordStart())
		require.False(t, s.cancel("started"))
		msg.Ack()

		s.requireNone(time.Minute)
		require.False(t, s.log.Has("error"), s.log)
	})
}

// The first statement of the handler's transaction then checks the lease, and locks the row.
func TestF3_StartIsLeftOnlyToAHandlerWithTheInboxMiddlewares(t *testing.T) {
	for name, hasInbox := range map[string]bool{"with": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				s.Accept(inboxfixture.Message{ID: "first"})
				s.start(inboxstore.SubscriberConfig{})
				msg := s.receive("first")
				delivery.Begin(msg, delivery.Pipeline{HasInbox: hasInbox})
				s.beginInHandler(msg, nil)
				msg.Ack()
				settle()

				s.Accept(inboxfixture.Message{ID: "second"})
				defer s.receive("second").Nack()
				require.Equal(t, hasInbox, s.cancel("second"))

				// The start of a message that may have caused a crash is always recorded.
				s.exec(`CREATE TRIGGER crashed AFTER INSERT ON inbox_stored BEGIN UPDATE inbox_stored SET attempt = 1 WHERE seq = NEW.seq; END`)
				s.Accept(inboxfixture.Message{ID: "suspect"})
				defer s.receive("suspect").Ack()
				require.False(t, s.cancel("suspect"))
			})
		})
	}
}

func TestA15_LeasedHandlerStartsOnlyWithItsLease(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(*subscription)
		want      inbox.Outcome
	}{
		"nothing happens": {meanwhile: func(*subscription) {}, want: inbox.Fresh},
		"a cancellation":  {meanwhile: func(s *subscription) { s.cancel("m") }, want: inbox.Duplicate},
		"a takeover":      {meanwhile: func(s *subscription) { s.takeOver() }, want: inbox.InFlight},
		"another delivery processes it": {
			meanwhile: func(s *subscription) {
				s.takeOver()
				s.exec(`UPDATE inbox_messages SET state = 'p'`)
			},
			want: inbox.Duplicate,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				s.Accept(inboxfixture.Message{ID: "m"})
				s.startLate()
				msg := s.receive("m")
				defer msg.Nack()
				test.meanwhile(s)

				outcome, err := delivery.StoredOf(msg).Claim.(delivery.LeaseStarter).Start(t.Context())

				require.NoError(t, err)
				require.Equal(t, test.want, outcome)
			})
		})
	}
}

// The ack ends the lease, but no handler has seen the message.
func TestA15_LeasedHandlerStartsAfterAnEarlyAck(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		s.store(inboxfixture.Message{ID: "m"}, asRetry)
		s.startLate()
		msg := s.receive("m")
		msg.Ack()
		settle()

		outcome, err := delivery.StoredOf(msg).Claim.(delivery.LeaseStarter).Start(t.Context())

		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
	})
}

func TestB4_AckAfterATakeoverChangesNothing(t *testing.T) {
	for _, outcome := range []delivery.Outcome{delivery.Unknown, delivery.Filtered} {
		withSubscription(t, func(t *testing.T, s *subscription) {
			s.Accept(inboxfixture.Message{ID: "m"})
			s.start(inboxstore.SubscriberConfig{})
			msg := s.receive("m")
			s.takeOver()

			delivery.FromContext(msg.Context()).Conclude(outcome, nil)
			msg.Ack()

			settle()
			require.Equal(t, []inbox.State{inbox.StateRunning}, s.States("m"))
			require.Equal(t, 1, s.count("inbox_messages WHERE state = 'a'"))
			require.True(t, s.log.Has("error", "lease"), s.log)
		})
	}
}

func TestF1_NoMessageStartsDuringAPause(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "running"})
		s.Accept(inboxfixture.Message{ID: "claimed"})
		s.start(inboxstore.SubscriberConfig{Workers: 1})
		msg := s.receive("running")

		_, err := s.Store.Pause(t.Context(), inbox.Pause{Name: inboxfixture.Consumer, Until: time.Now().Add(time.Minute)})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		delivery.FromContext(msg.Context()).NackedForPause.Store(true)
		msg.Nack()
		settle()
		s.Accept(inboxfixture.Message{ID: "accepted during the pause"})

		s.requireNone(50 * time.Second)
		require.Equal(t, 3, s.count("inbox_stored WHERE state = 'accepted' AND rejections = 0"))
		s.receive("running").Ack()
		s.receive("claimed").Ack()
		s.receive("accepted during the pause").Ack()
	})
}

func TestB13_ReplayDoesNotOvertakeAnEarlierMessageOfAnOrderedTopic(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		const topicKey = "all of the topic"
		s.Postpone(inboxfixture.Message{ID: "earlier", OrderingKey: topicKey}, 20*time.Second)
		s.Bury(inboxfixture.Message{ID: "replayed", OrderingKey: "k"})
		_, err := s.Store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)

		plan := func() broker.InboxPlan { return broker.InboxPlan{TopicKey: topicKey} }
		s.startInRouter(&broker.Handshake{InboxPlan: plan}, inboxstore.SubscriberConfig{})

		s.requireNone(15 * time.Second)
		s.receive("earlier").Ack()
		s.receive("replayed").Ack()
	})
}

// closedGate is a throttle that lets no message start.
type closedGate struct{ claims atomic.Int64 }

func (*closedGate) Pace() storage.ClaimTiming { return storage.ClaimTiming{} }

func (g *closedGate) Claim(context.Context, storage.GateClaim) ([]int64, error) {
	g.claims.Add(1)
	return nil, nil
}

func TestB18_ThrottledSubscriptionClaimsOnlyThroughItsGate(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "accepted"})
		s.Postpone(inboxfixture.Message{ID: "retry"}, time.Millisecond)
		subscriber, err := inboxstore.NewSubscriber(s.Store, inboxstore.SubscriberConfig{})
		require.NoError(t, err)
		defer subscriber.Close()
		gate := new(closedGate)
		started := make(chan struct{})

		s.messages, err = backend.Of(subscriber).SubscribeGated(t.Context(), inboxfixture.Consumer, inboxstore.SubscriberConfig{}, started,
			func(string) storage.Gate { return gate })

		require.NoError(t, err)
		s.requireNone(time.Second)
		require.Zero(t, gate.claims.Load())

		close(started)
		s.requireNone(time.Second)
		require.Positive(t, gate.claims.Load())
	})
}

func TestB6_WorkersAreSharedByBothQueues(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "accepted"})
		s.Postpone(inboxfixture.Message{ID: "retry"}, time.Second)
		s.start(inboxstore.SubscriberConfig{Workers: 1})

		msg := s.receive("accepted")
		s.requireNone(5 * time.Second)
		msg.Ack()

		s.receive("retry").Ack()
	})
}

func TestA20_ShutdownWaitsForARunningHandler(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "m"})
		s.start(inboxstore.SubscriberConfig{CloseTimeout: time.Minute})
		msg := s.receive("m")
		time.AfterFunc(50*time.Second, func() { msg.Ack() })

		require.NoError(t, s.subscriber.Close())

		require.Equal(t, []inbox.State{inbox.StateHandled}, s.States("m"))
		_, isOpen := <-s.messages
		require.False(t, isOpen)
		_, err := s.subscriber.Subscribe(t.Context(), inboxfixture.Topic)
		require.ErrorIs(t, err, inboxstore.ErrClosed)
	})
}

func TestA20_InterruptedMessageGoesBehindTheBacklogWithoutAnAttempt(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "hung"})
		s.Accept(inboxfixture.Message{ID: "claimed"})
		s.start(inboxstore.SubscriberConfig{Workers: 1, CloseTimeout: time.Minute})
		s.receive("hung")

		require.NoError(t, s.subscriber.Close())

		require.Equal(t, 2, s.count("inbox_stored WHERE state = 'accepted' AND rejections = 0"))
		require.Greater(t, s.Find("hung")[0].At, s.Find("claimed")[0].At)
	})
}

func TestA20_RouterEndsTheSubscription(t *testing.T) {
	t.Run("a nack while it is ending counts no attempt", func(t *testing.T) {
		withSubscription(t, func(t *testing.T, s *subscription) {
			ending := make(chan struct{})
			s.Accept(inboxfixture.Message{ID: "m"})
			s.startInRouter(&broker.Handshake{
				Ending:   func() <-chan struct{} { return ending },
				IsEnding: func() func() bool { return func() bool { return true } },
			}, inboxstore.SubscriberConfig{})

			s.receive("m").Nack()
			synctest.Wait()
			close(ending)

			for msg := range s.messages {
				msg.Nack()
			}
			require.Equal(t, 1, s.count("inbox_stored WHERE state = 'accepted' AND rejections = 0"))
		})
	})

	t.Run("its interrupt leaves no grace period", func(t *testing.T) {
		withSubscription(t, func(t *testing.T, s *subscription) {
			interrupted, interrupt := context.WithCancel(t.Context())
			s.Accept(inboxfixture.Message{ID: "m"})
			handshake := &broker.Handshake{Interrupt: func() context.Context { return interrupted }}
			s.startInRouter(handshake, inboxstore.SubscriberConfig{CloseTimeout: time.Hour})
			s.receive("m")
			settle()
			interruptedAt := time.Now()

			interrupt()

			_, isOpen := <-s.messages
			require.False(t, isOpen)
			require.Less(t, time.Since(interruptedAt), time.Second)
			require.Equal(t, 1, s.count("inbox_stored WHERE state = 'accepted' AND rejections = 0"))
			require.WithinDuration(t, interruptedAt, s.Find("m")[0].At, time.Second/2, "it goes behind the backlog")
		})
	})
}

func TestC14_PollFindsTheMessagesOfAnotherProcess(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.start(inboxstore.SubscriberConfig{Poll: 5 * time.Second})
		otherProcess := inboxstore.New(uow.New(uow.SQL(s.DB.DB), dialect.SQLite))
		time.Sleep(time.Minute)

		for i := range 5 { // more often than a queue claims regardless of the poll
			id := strconv.Itoa(i)
			_, err := otherProcess.AcceptOwn(t.Context(), inboxfixture.Message{ID: id}.Envelope())
			require.NoError(t, err)

			testutil.Receive(t, "message "+id, s.messages, testutil.Within(5*time.Second+time.Millisecond)).Ack()
			settle()
		}
	})
}

// crash leaves every stored message with an expired lease of the given owner, after some earlier expired leases.
func (s *subscription) crash(owner string, earlier int) {
	s.exec(`UPDATE inbox_stored SET state = 'leased', lease_token = 'token', lease_until = 1, lease_owner = ?1,
		expired_leases = nullif(?2, 0), attempt = rejections + 2 * ?2 + 1`, owner, earlier)
}

func TestB17_MessageBacksOffAfterACrashAndBlocksItsKey(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "crashed", OrderingKey: "k"})
		s.Accept(inboxfixture.Message{ID: "later", OrderingKey: "k"})
		s.crash("host", 0)

		s.start(inboxstore.SubscriberConfig{MinRetry: 10 * time.Second, MaxRetry: 10 * time.Second})

		s.requireNone(4 * time.Second)
		require.Equal(t, 1, s.count("inbox_stored WHERE expired_leases = 1"))
		require.True(t, s.log.Has("info", "Leases expired"), s.log)
		s.receive("crashed").Ack()
		s.receive("later").Ack()
	})
}

func TestB17_ExpiredLeaseCountsOnlyIfItsDeliveryMayHaveStarted(t *testing.T) {
	const started, claimed = "host", "host" + rowformat.ClaimedSuffix

	for name, test := range map[string]struct {
		asRetry       bool
		owner         string
		earlier, want int
	}{
		"a started retry":                        {asRetry: true, owner: started, want: 1},
		"a claimed retry":                        {asRetry: true, owner: claimed},
		"the first claim of an accepted message": {owner: claimed, want: 1},
		"a later claim of an accepted message":   {owner: claimed, earlier: 1, want: 1},
		"a later start of an accepted message":   {owner: started, earlier: 1, want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				s.store(inboxfixture.Message{ID: "m"}, test.asRetry)
				s.crash(test.owner, test.earlier)

				s.start(inboxstore.SubscriberConfig{})

				defer s.receive("m").Ack()
				require.Equal(t, 1, s.count(fmt.Sprint("inbox_stored WHERE coalesce(expired_leases, 0) = ", test.want)))
			})
		})
	}
}

func TestB17_SuspectsOfACrashRunOneAtATime(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "a"})
		s.Accept(inboxfixture.Message{ID: "b"})
		s.crash("host", 2)
		s.start(inboxstore.SubscriberConfig{Poll: time.Second, MaxRetry: time.Second})

		first := testutil.Receive(t, "a suspect", s.messages)

		require.Equal(t, 3, delivery.StoredOf(first).ExpiredLeases)
		s.requireNone(5 * time.Second)
		first.Ack()
		testutil.Receive(t, "the other suspect", s.messages).Ack()
	})
}
