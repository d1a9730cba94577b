package subscriber_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestB12_DeliveryDescribesItsRow(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		m := inboxfixture.Message{ID: "m", Payload: "payment", Tenant: "acme", IdempotencyKey: "key", OrderingKey: "k"}
		s.store(m, asRetry)
		s.start(inboxstore.SubscriberConfig{})

		msg := s.receive("m")
		defer msg.Ack()

		state := delivery.FromContext(msg.Context())
		key := state.Stored.Key
		assert.Equal(t, asRetry, key.Claim == nil, "only an accepted message has an inbox row to fence")
		key.Claim = nil
		assert.Equal(t, m.Key(), key)
		assert.Equal(t, "k", state.Stored.OrderingKey)
		assert.Equal(t, asRetry, state.Stored.IsRetry)
		assert.Equal(t, asRetry, state.Stored.HasFailed)
		assert.Equal(t, asRetry, state.Stored.Broker)
		assert.Equal(t, asRetry, state.Stored.Deadline.IsZero())

		published := outboxstore.FromMessage("invoices", msg)
		assert.Equal(t, "invoices", published.Topic)
		assert.Equal(t, !asRetry, published.OrderingKey == "k", "a broker's message had no envelope")

		clear(msg.Payload)
		msg.Metadata.Set("changed", "by a middleware")
		assert.Equal(t, "payment", string(state.Original.Payload))
		assert.Len(t, state.Original.Metadata, len(msg.Metadata)-1)
	})
}

func TestB4_AckFinishesAMessageAccordingToItsOutcome(t *testing.T) {
	conclude := func(outcome delivery.Outcome) func(*delivery.Delivery) {
		return func(d *delivery.Delivery) { d.Conclude(outcome, errors.New("no rate")) }
	}
	handled := []inbox.State{inbox.StateHandled}
	dead := []inbox.State{inbox.StateDead}

	for name, test := range map[string]struct {
		asRetry   bool
		handle    func(*delivery.Delivery)
		states    []inbox.State
		inboxRows int
	}{
		"without the middlewares": {handle: conclude(delivery.Unknown), states: handled, inboxRows: 1},
		"filtered":                {handle: conclude(delivery.Filtered), states: handled},
		"ignored":                 {handle: conclude(delivery.Ignored)},
		"failed":                  {handle: conclude(delivery.Failed), states: dead},
		"a filtered retry":        {asRetry: true, handle: conclude(delivery.Filtered)},
		"a duplicate retry":       {asRetry: true, handle: conclude(delivery.Duplicate)},
		"a failed retry":          {asRetry: true, handle: conclude(delivery.Failed), states: dead},
		"a retry to delete":       {asRetry: true, handle: func(d *delivery.Delivery) { d.Stored.MustDelete.Store(true) }},
		"a retry that a decorator has dropped": {
			asRetry: true, handle: func(d *delivery.Delivery) { d.Stored.Decorated = true }, states: dead,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				s.store(inboxfixture.Message{ID: "m", Payload: "payment"}, test.asRetry)
				_, err := s.Protocol.Fail(t.Context(), delivery.Failure{Consumer: inboxfixture.Consumer, MessageID: "m", Error: "failed"})
				require.NoError(t, err)
				s.start(inboxstore.SubscriberConfig{})
				msg := s.receive("m")

				test.handle(delivery.FromContext(msg.Context()))
				msg.Ack()

				s.requireNone(5 * time.Second)
				require.Equal(t, test.states, s.States("m"))
				require.Equal(t, test.inboxRows, s.count("inbox_messages"))
				require.Zero(t, s.count("inbox_stored WHERE state = 'dead' AND CAST(payload AS TEXT) <> 'payment'"))
				require.False(t, s.log.Has("error"), s.log)
			})
		})
	}
}

// beginInHandler runs a handler's transaction for msg, which ends with the given error.
func (s *subscription) beginInHandler(msg *message.Message, result error) {
	err := s.DB.Work.Do(msg.Context(), func(ctx context.Context) error {
		_, err := s.Store.TryBegin(ctx, delivery.StoredOf(msg).Key)
		return cmp.Or(err, result)
	})
	require.ErrorIs(s.t, err, result)
}

func TestA3_TransactionOfTheHandlerDecidesOverItsAckOrNack(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.start(inboxstore.SubscriberConfig{})

		s.Accept(inboxfixture.Message{ID: "committed"})
		msg := s.receive("committed")
		s.beginInHandler(msg, nil)
		msg.Nack()

		s.Accept(inboxfixture.Message{ID: "rolled back"})
		msg = s.receive("rolled back")
		s.beginInHandler(msg, errors.New("no rate"))
		msg.Ack()

		s.requireNone(time.Minute)
		require.Equal(t, []inbox.State{inbox.StateHandled}, s.States("committed"))
		require.Equal(t, []inbox.State{inbox.StateDead}, s.States("rolled back"))
	})
}

// hookedHandler is a router's handler whose dead hook counts its runs.
type hookedHandler struct{ runs int }

func (*hookedHandler) SpareConnections() int         { return 0 }
func (*hookedHandler) Isolation() sql.IsolationLevel { return sql.LevelDefault }

func (h *hookedHandler) DeadHook() delivery.DeadHook {
	return func(context.Context, inbox.Dead) error {
		h.runs++
		return nil
	}
}

func TestB14_AckedFailureRunsTheDeadHookOnlyWithoutADoubt(t *testing.T) {
	for name, test := range map[string]struct {
		swallowed, succeeded bool
		runs                 int
	}{
		"no doubt":          {runs: 1},
		"a swallowed error": {swallowed: true},
		"a stored success":  {succeeded: true},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				s.Postpone(inboxfixture.Message{ID: "m"}, time.Second)
				inboxtest.Outcome{Succeeded: test.succeeded}.Record(t, s.DB.DB, inboxfixture.Consumer, "m")
				s.start(inboxstore.SubscriberConfig{})
				msg := s.receive("m")
				handler := new(hookedHandler)
				state := delivery.Begin(msg, delivery.Pipeline{Handler: handler})

				state.Stored.Decorated = true
				if test.swallowed {
					state.Conclude(delivery.Failed, errors.New("no rate"))
				}
				msg.Ack()

				settle()
				require.Equal(t, []inbox.State{inbox.StateDead}, s.States("m"))
				require.Equal(t, test.runs, handler.runs)
			})
		})
	}
}

func TestB6_NackedMessageBacksOff(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		s.store(inboxfixture.Message{ID: "m"}, asRetry)
		s.start(inboxstore.SubscriberConfig{Poll: time.Second, MinRetry: 10 * time.Second, MaxRetry: 10 * time.Second})

		s.receive("m").Nack()

		s.requireNone(4 * time.Second)
		require.Equal(t, 1, s.Find("m")[0].Attempts, "a nack counts for an accepted message, and only Postpone for a retry")
		msg := s.receive("m")
		require.True(t, delivery.StoredOf(msg).IsRetry)
		msg.Ack()
	})
}

func TestB6_StoredFailureSurvivesTheAck(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Postpone(inboxfixture.Message{ID: "m", OrderingKey: "k"}, time.Second)
		s.Postpone(inboxfixture.Message{ID: "later", OrderingKey: "k"}, time.Second)
		s.start(inboxstore.SubscriberConfig{})
		msg := s.receive("m")

		failed := inboxfixture.Message{ID: "m", OrderingKey: "k"}.Postponed()
		_, _, err := s.Protocol.Postpone(msg.Context(), failed, func(int) time.Duration { return time.Minute })
		require.NoError(t, err)
		msg.Ack()

		s.requireNone(55 * time.Second)
		s.receive("m").Ack()
		s.receive("later").Ack()
		require.False(t, s.log.Has("error"), s.log)
	})
}

func TestB11_OrderingKeySpansBothQueues(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		s.store(inboxfixture.Message{ID: "first", OrderingKey: "k"}, asRetry)
		s.store(inboxfixture.Message{ID: "second", OrderingKey: "k"}, !asRetry)
		s.start(inboxstore.SubscriberConfig{})

		first := s.receive("first")
		s.requireNone(time.Second)
		first.Ack()

		s.receive("second").Ack()
	})
}

func TestB12_SubscriptionReceivesOnlyTheRetriesOfItsTopic(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Postpone(inboxfixture.Message{ID: "of another topic"}, time.Second)
		s.exec(`UPDATE inbox_stored SET topic = 'refunds'`)

		s.start(inboxstore.SubscriberConfig{})

		s.requireNone(time.Minute)
	})
}

func TestB12_RetryWithAnEscapedTopicIsDelivered(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		const topic = "aufträge"
		s.Postpone(inboxfixture.Message{ID: "m"}, time.Second)
		s.exec(`UPDATE inbox_stored SET topic = ?`, storage.EscapeASCII(topic))
		s.start(inboxstore.SubscriberConfig{})

		messages, err := s.subscriber.Subscribe(t.Context(), topic)

		require.NoError(t, err)
		testutil.Receive(t, "the retry", messages).Ack()
	})
}

func TestB6_OnlyARetryThatHasNeverFailedHasOnlyWaited(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		want := map[string]bool{"waited": true, "replayed": false, "failed": false}
		for id := range want {
			s.Postpone(inboxfixture.Message{ID: id}, time.Second)
		}
		s.exec(`UPDATE inbox_stored SET rejections = 0 WHERE message_id <> 'failed';
			UPDATE inbox_stored SET last_error = NULL WHERE message_id = 'waited'`)
		s.start(inboxstore.SubscriberConfig{})

		for range want {
			msg := testutil.Receive(t, "a retry", s.messages)
			onlyWaited, err := delivery.StoredOf(msg).OnlyWaited()
			msg.Ack()

			require.NoError(t, err)
			require.Equal(t, want[msg.UUID], onlyWaited, msg.UUID)
		}
	})
}

func TestD1_UndecodableMessageBecomesDead(t *testing.T) {
	forEachQueue(t, func(t *testing.T, s *subscription, asRetry bool) {
		s.store(inboxfixture.Message{ID: "m"}, asRetry)
		s.exec(`UPDATE inbox_stored SET metadata = '[1]'`)

		s.start(inboxstore.SubscriberConfig{})

		s.requireNone(time.Minute)
		require.Equal(t, []inbox.State{inbox.StateDead}, s.States("m"))
		require.Zero(t, s.count("inbox_messages"), "the ID is free again")
	})
}

func TestB12_DeliveryIsCanceledAtItsTimeLimit(t *testing.T) {
	const handleTimeout = time.Minute

	for name, test := range map[string]struct {
		asRetry            bool
		ackDeadline, limit time.Duration
	}{
		"an accepted message":           {limit: handleTimeout},
		"a retry":                       {asRetry: true},
		"a retry with a short deadline": {asRetry: true, ackDeadline: time.Second, limit: handleTimeout},
		"a retry with a long deadline":  {asRetry: true, ackDeadline: 2 * time.Minute, limit: 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				m := inboxfixture.Message{ID: "m"}
				if test.asRetry {
					details := inboxtest.BrokerDetails()
					details.AckDeadlineMillis = test.ackDeadline.Milliseconds()
					_, _, err := s.Protocol.Inbox.Postpone(t.Context(), m.Postponed(), func(int) time.Duration { return time.Second }, details)
					require.NoError(t, err)
				} else {
					s.Accept(m)
				}
				s.start(inboxstore.SubscriberConfig{HandleTimeout: handleTimeout})
				msg := s.receive("m")
				start := time.Now()

				var canceledAfter time.Duration
				select {
				case <-msg.Context().Done():
					canceledAfter = time.Since(start)
				case <-time.After(3 * time.Minute):
				}

				require.Equal(t, test.limit, canceledAfter.Round(time.Second))
				require.Equal(t, test.limit > 0, delivery.StoredOf(msg).TimedOut())
				msg.Ack()
				settle()
				require.Equal(t, 1, s.log.Count("error", "longer than HandleTimeout"), s.log)
			})
		})
	}
}

func TestB6_TimeoutAfterALongWaitIsNotTheHandlersFailure(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "m"})
		s.start(inboxstore.SubscriberConfig{HandleTimeout: time.Minute})
		msg := s.receive("m")
		defer msg.Ack()
		stored := delivery.StoredOf(msg)

		stored.InFlightWait.Store(int64(6 * time.Second))
		<-msg.Context().Done()

		require.False(t, stored.TimedOut())
	})
}

func TestE11_OverdueRunIsShownWhileItLasts(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Postpone(inboxfixture.Message{ID: "m"}, time.Second)
		s.start(inboxstore.SubscriberConfig{HandleTimeout: time.Minute})
		msg := s.receive("m")

		synctest.Sleep(61 * time.Second)
		require.Equal(t, 1, s.count("inbox_stored_overruns WHERE consumer = 'billing'"))

		msg.Ack()
		settle()
		require.Zero(t, s.count("inbox_stored_overruns"))
	})
}

func TestB18_MessageThatLeavesUnprocessedFreesItsIDInTheIntake(t *testing.T) {
	for name, leave := range map[string]func(*testing.T, *delivery.Delivery){
		"filtered": func(_ *testing.T, d *delivery.Delivery) { d.Conclude(delivery.Filtered, nil) },
		"returned to a broker": func(t *testing.T, d *delivery.Delivery) {
			require.NoError(t, d.Stored.Claim.(delivery.IntakeClaim).Return(d, func() error { return nil }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				intake := delivery.IntakeOptions{Target: inboxfixture.Consumer, Intake: rowformat.Intake{Consumer: "intake", MessageID: "m"}}
				s.exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('intake', 'm')`)
				_, err := s.Store.AcceptOwn(delivery.WithIntake(t.Context(), intake), inboxfixture.Message{ID: "m"}.Envelope())
				require.NoError(t, err)
				s.start(inboxstore.SubscriberConfig{})
				msg := s.receive("m")

				leave(t, delivery.FromContext(msg.Context()))
				msg.Ack()

				settle()
				require.Zero(t, s.count("inbox_messages WHERE consumer = 'intake'"))
			})
		})
	}
}
