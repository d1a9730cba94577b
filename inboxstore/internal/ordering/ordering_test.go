package ordering_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// The first two messages of an account.
var (
	head = inboxfixture.Message{ID: "head", Payload: "opened", OrderingKey: "account"}
	next = inboxfixture.Message{ID: "next", Payload: "closed", OrderingKey: "account"}
)

// behind reports whether the inbox has kept m.
func (f fixture) behind(ctx context.Context, m inboxfixture.Message, queueing delivery.BehindOptions) (kept bool, err error) {
	details := inboxtest.BrokerDetails()
	details.Queueing = queueing
	kept, _, err = f.Protocol.Inbox.Behind(ctx, m.Postponed(), details)
	return kept, err
}

// inRouter returns the context of a router's delivery, whose calls can share a query.
func inRouter(ctx context.Context) context.Context {
	return &delivery.Delivery{Context: ctx, Handler: "handler", Subscription: ctx}
}

func TestB13_MessageWaitsOnlyBehindAnUnfinishedOneWithItsKey(t *testing.T) {
	for name, test := range map[string]struct {
		setup func(fixture)
		want  []string
	}{
		"retrying": {setup: func(f fixture) { f.Postpone(head, time.Hour) }, want: []string{"retry head accepted", "retry next accepted"}},
		"accepted": {setup: func(f fixture) { f.Accept(head) }, want: []string{"head accepted", "retry next accepted"}},
		"dead":     {setup: func(f fixture) { f.Bury(head) }, want: []string{"head dead"}},
		"another key": {want: []string{"retry head accepted"}, setup: func(f fixture) {
			f.Postpone(inboxfixture.Message{ID: head.ID, OrderingKey: "other"}, time.Hour)
		}},
		"retries that redeliveries have processed": {setup: func(f fixture) {
			for _, m := range []inboxfixture.Message{head, {ID: "second", OrderingKey: head.OrderingKey}} {
				f.Postpone(m, time.Hour)
				f.Process(m)
			}
		}},
		"retry whose ID a different message has taken": {want: []string{"retry head accepted", "retry next accepted"}, setup: func(f fixture) {
			f.Postpone(head, time.Hour)
			f.Process(inboxfixture.Message{ID: head.ID, Payload: "other"})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			kept, err := f.behind(t.Context(), next, delivery.BehindOptions{})

			require.NoError(t, err)
			require.Equal(t, test.want, f.Stored())
			require.Equal(t, slices.Contains(test.want, "retry next accepted"), kept)
		})
	}
}

func TestB13_StoredMessageIsAlreadyInOrder(t *testing.T) {
	f := newFixture(t)
	f.Accept(head)
	ctx, _ := f.Deliver(head)

	kept, err := f.behind(ctx, head, delivery.BehindOptions{})

	require.NoError(t, err)
	require.False(t, kept)
}

func TestA4_B11_OptionsDecideWhetherAnUnblockedMessageIsKept(t *testing.T) {
	corrected := payment
	corrected.Payload = "corrected"
	ifStored := delivery.BehindOptions{AckIfStored: true}
	ifUnchanged := delivery.BehindOptions{AckIfStoredUnchanged: true}

	for name, test := range map[string]struct {
		redelivered inboxfixture.Message
		queueing    delivery.BehindOptions
		want        bool
	}{
		"no option":               {redelivered: payment},
		"always":                  {redelivered: inboxfixture.Message{ID: "new"}, queueing: delivery.BehindOptions{AlwaysStore: true}, want: true},
		"if stored: corrected":    {redelivered: corrected, queueing: ifStored, want: true},
		"if stored: conflict":     {redelivered: conflict, queueing: ifStored},
		"if stored: new":          {redelivered: inboxfixture.Message{ID: "new"}, queueing: ifStored},
		"if unchanged":            {redelivered: payment, queueing: ifUnchanged, want: true},
		"if unchanged: corrected": {redelivered: corrected, queueing: ifUnchanged},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Bury(payment)

			for _, ctx := range []context.Context{inRouter(t.Context()), t.Context()} {
				kept, err := f.behind(ctx, test.redelivered, test.queueing)

				require.NoError(t, err)
				require.Equal(t, test.want, kept)
			}
		})
	}
}

func TestB11_RedeliveryIsNotAckedWhileItsRowCanStillBeDropped(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	f.Deliver(order)

	_, err := f.behind(t.Context(), order, delivery.BehindOptions{AckIfStoredUnchanged: true})

	require.ErrorIs(t, err, delivery.ErrRowLeased)
}

func TestB15_TopicWithBothKindsOfKeysSharesOneLane(t *testing.T) {
	for name, test := range map[string]struct {
		storedKey, newKey string
		want              delivery.Lane
	}{
		"application's keys": {storedKey: "account", newKey: "other", want: delivery.Lane{Key: "other"}},
		"topic's key":        {storedKey: "topic", newKey: "topic", want: delivery.Lane{Key: "topic", FirstMessageID: "head"}},
		"switch to keys":     {storedKey: "topic", newKey: "account", want: delivery.Lane{Key: "topic", FirstMessageID: "head", UsesSharedKey: true}},
		"switch from keys":   {storedKey: "account", newKey: "topic", want: delivery.Lane{Key: "topic", FirstMessageID: "head", UsesSharedKey: true}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Postpone(inboxfixture.Message{ID: "head", OrderingKey: test.storedKey}, time.Hour)
			m := inboxfixture.Message{ID: "next", OrderingKey: test.newKey}

			lane, err := f.Protocol.Lane(t.Context(), m.Postponed(), delivery.Details{TopicKey: "topic"})

			require.NoError(t, err)
			require.Equal(t, test.want, lane)
		})
	}
}

func TestB16_RecordJoinsTheLaneOfItsStoredPredecessors(t *testing.T) {
	details := delivery.Details{RecordKeys: delivery.RecordKeys{Record: "record", Partition: "partition"}}

	// The ID of each stored message is its ordering key.
	for name, test := range map[string]struct {
		stored                    []string
		fromRecord, fromPartition delivery.Lane
	}{
		"none": {fromRecord: delivery.Lane{Key: "record"}, fromPartition: delivery.Lane{Key: "partition"}},
		"record's key": {
			stored:        []string{"record"},
			fromRecord:    delivery.Lane{Key: "record", FirstMessageID: "record"},
			fromPartition: delivery.Lane{Key: "record", FirstMessageID: "record"},
		},
		"partition's key": {
			stored:        []string{"partition"},
			fromRecord:    delivery.Lane{Key: "partition", FirstMessageID: "partition", UsesSharedKey: true},
			fromPartition: delivery.Lane{Key: "partition", FirstMessageID: "partition"},
		},
		"both": {
			stored:        []string{"partition", "record"},
			fromRecord:    delivery.Lane{Key: "record", FirstMessageID: "record"},
			fromPartition: delivery.Lane{Key: "record", FirstMessageID: "record"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			for _, orderingKey := range test.stored {
				f.Postpone(inboxfixture.Message{ID: orderingKey, OrderingKey: orderingKey}, time.Hour)
			}

			for orderingKey, want := range map[string]delivery.Lane{"record": test.fromRecord, "partition": test.fromPartition} {
				m := inboxfixture.Message{ID: "next", OrderingKey: orderingKey}
				lane, err := f.Protocol.Lane(t.Context(), m.Postponed(), details)

				require.NoError(t, err)
				require.Equal(t, want, lane, orderingKey)
			}
		})
	}
}

func TestB13_SummaryListsStoredMessagesUnlessThereAreTooMany(t *testing.T) {
	f := newFixture(t)
	f.Postpone(head, time.Hour)
	f.Bury(inboxfixture.Message{ID: "dead", OrderingKey: "other"})

	summary := f.Protocol.Summarize(inRouter(t.Context()), consumer)
	require.Equal(t, delivery.Summary{Keys: map[string]bool{"account": true}, IDs: map[string]bool{"head": true, "dead": true}}, summary)

	f.Exec(`DELETE FROM inbox_stored`)
	f.Exec(`
		WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i <= 100)
		INSERT INTO inbox_stored (consumer, topic, message_id, ordering_key, payload, metadata) SELECT ?, '', i, i, x'', '{}' FROM n`, consumer)
	require.Zero(t, f.Protocol.Summarize(inRouter(t.Context()), consumer))
}

func TestB13_SubscriberWakesWhenAMessageCanRun(t *testing.T) {
	for name, test := range map[string]struct{ before, unblock func(fixture) }{
		"its predecessor is retired": {
			before: func(f fixture) {
				f.Postpone(head, time.Hour)
				_, err := f.behind(f.t.Context(), next, delivery.BehindOptions{})
				require.NoError(f.t, err)
			},
			unblock: func(f fixture) { require.NoError(f.t, f.Protocol.Retire(f.t.Context(), head.Key())) },
		},
		"its predecessor ends while it is being stored": {
			before: func(f fixture) {
				f.Postpone(head, time.Hour)
				f.Exec(`CREATE TRIGGER race AFTER INSERT ON inbox_stored BEGIN DELETE FROM inbox_stored WHERE message_id = 'head'; END`)
			},
			unblock: func(f fixture) {
				_, err := f.behind(f.t.Context(), next, delivery.BehindOptions{})
				require.NoError(f.t, err)
			},
		},
		"it is stored without a predecessor": {
			before: func(fixture) {},
			unblock: func(f fixture) {
				_, err := f.behind(f.t.Context(), next, delivery.BehindOptions{AlwaysStore: true})
				require.NoError(f.t, err)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				test.before(f)
				messages := f.Subscribe(t.Context())

				test.unblock(f)

				msg := testutil.Receive(t, "the unblocked message", messages, testutil.Within(time.Second))
				msg.Ack()
				require.Equal(t, next.ID, msg.UUID)
			})
		})
	}
}

func TestB15_ReplayDoesNotOvertakeTheOtherKindOfKey(t *testing.T) {
	replay := func(f fixture) {
		f.Bury(next)
		f.Replay()
	}
	retryWith := func(orderingKey string) func(fixture) {
		return func(f fixture) { f.Postpone(inboxfixture.Message{ID: "retry", OrderingKey: orderingKey}, time.Hour) }
	}
	handshake := &broker.Handshake{
		OnInbox:   func(string, string) {},
		InboxPlan: func() broker.InboxPlan { return broker.InboxPlan{TopicKey: "topic"} },
	}

	for name, test := range map[string]struct {
		first, second func(fixture)
		wantDelivery  bool
	}{
		"behind the topic's key": {first: retryWith("topic"), second: replay},
		"behind another key":     {first: retryWith("other"), second: replay, wantDelivery: true},
		"before the topic's key": {first: replay, second: retryWith("topic"), wantDelivery: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				test.first(f)
				test.second(f)

				messages := f.Subscribe(broker.WithHandshake(t.Context(), handshake))

				select {
				case msg := <-messages:
					msg.Ack()
					require.True(t, test.wantDelivery)
				case <-time.After(time.Second):
					require.False(t, test.wantDelivery)
				}
			})
		})
	}
}
