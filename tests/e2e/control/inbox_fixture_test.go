package control_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// inboxFixture puts one consumer's messages into each state. Their data contains the text secret.
type inboxFixture struct {
	stores
	t                        *testing.T
	store                    *inboxstore.Store
	consumer, tenant, secret string
}

func newInboxFixture(t *testing.T, s stores) inboxFixture {
	return inboxFixture{stores: s, t: t, store: s.inbox.(*inboxstore.Store), consumer: "billing", tenant: "acme", secret: "MARKER-4711"}
}

func (f inboxFixture) key(id string) inbox.Key {
	return inbox.Key{Consumer: f.consumer, MessageID: id, Tenant: f.tenant, IdempotencyKey: "key-" + id}
}

func (f inboxFixture) envelope(id, orderingKey string, due time.Time) inboxstore.Envelope {
	msg := message.NewMessage(id, []byte(f.secret))
	msg.Metadata.Set("email", f.secret)
	return inboxstore.Envelope{Consumer: f.consumer,
		Message: msg, Tenant: f.tenant, IdempotencyKey: "key-" + id, OrderingKey: orderingKey, ContentType: f.secret, Source: f.secret, DueAt: due}
}

func (f inboxFixture) accept(id, orderingKey string, delay time.Duration) inboxstore.Result {
	f.t.Helper()
	var due time.Time
	if delay != 0 {
		due = time.Now().Add(delay)
	}
	results, err := f.store.AcceptOwn(f.t.Context(), f.envelope(id, orderingKey, due))
	require.NoError(f.t, err)
	return results[0]
}

// postpone stores a broker's message for a retry in an hour.
func (f inboxFixture) postpone(id, orderingKey string) {
	f.t.Helper()
	_, _, err := inboxtest.Protocol(f.store).Postpone(f.t.Context(), delivery.Postponed{
		Key: f.key(id), UUID: id, Topic: "orders", Payload: []byte(f.secret), Metadata: map[string]string{"email": f.secret}, OrderingKey: orderingKey, Error: f.secret,
	}, func(int) time.Duration { return time.Hour })
	require.NoError(f.t, err)
}

func (f inboxFixture) fail(id string) {
	f.t.Helper()
	_, err := inboxtest.Protocol(f.store).Fail(f.t.Context(), delivery.Failure{Consumer: f.consumer, MessageID: id, Topic: "orders", Error: f.secret})
	require.NoError(f.t, err)
}

func (f inboxFixture) bury(id string) {
	f.t.Helper()
	require.NoError(f.t, inboxtest.Protocol(f.store).Bury(f.t.Context(), inbox.Dead{
		Consumer: f.consumer, MessageID: id, Tenant: f.tenant, IdempotencyKey: "key-" + id, Topic: "orders",
		Payload: []byte(f.secret), Metadata: map[string]string{"email": f.secret}, Error: f.secret, Attempts: 3,
	}))
}

// deliver runs a delivery with the given key in a transaction, and calls handle unless it is skipped.
func (f inboxFixture) deliver(ctx context.Context, key inbox.Key, handle func(context.Context) error) (outcome inbox.Outcome, err error) {
	err = f.work.Do(ctx, func(ctx context.Context) error {
		if outcome, err = f.store.TryBegin(ctx, key); err != nil || outcome != inbox.Fresh || handle == nil {
			return err
		}
		return handle(ctx)
	})
	return outcome, err
}

// redeliver processes a message as a broker would deliver it, without its idempotency key.
func (f inboxFixture) redeliver(id string) inbox.Outcome {
	f.t.Helper()
	outcome, err := f.deliver(f.t.Context(), inbox.Key{Consumer: f.consumer, MessageID: id, Tenant: f.tenant}, nil)
	require.NoError(f.t, err)
	return outcome
}

// subscribe returns the consumer's stored messages. The subscriber polls too rarely to hide a
// missing wake-up.
func (f inboxFixture) subscribe() (messages <-chan *message.Message, stop func()) {
	f.t.Helper()
	subscriber, err := inboxstore.NewSubscriber(f.store, inboxstore.SubscriberConfig{Poll: time.Hour, Batch: 4, CloseTimeout: time.Millisecond})
	require.NoError(f.t, err)
	messages, err = subscriber.Subscribe(f.t.Context(), f.consumer)
	require.NoError(f.t, err)
	stop = func() { require.NoError(f.t, subscriber.Close()) }
	f.t.Cleanup(stop)
	return messages, stop
}

func (f inboxFixture) receive(messages <-chan *message.Message, id string) *message.Message {
	f.t.Helper()

	msg := testutil.Receive(f.t, "the delivery of "+id, messages, testutil.Within(30*time.Second))
	require.Equal(f.t, id, msg.UUID)
	return msg
}

// handle finishes the delivery of a stored message.
func (f inboxFixture) handle(msg *message.Message, handle func(context.Context) error) (inbox.Outcome, error) {
	defer msg.Ack()
	key, _ := delivery.KeyFrom(msg.Context(), f.consumer, msg.UUID)
	return f.deliver(msg.Context(), key, handle)
}

func (f inboxFixture) process(messages <-chan *message.Message, id string) {
	f.t.Helper()
	outcome, err := f.handle(f.receive(messages, id), nil)
	require.NoError(f.t, err)
	require.Equal(f.t, inbox.Fresh, outcome)
}

func (f inboxFixture) find(id string) []inbox.Finding {
	f.t.Helper()
	found, err := f.store.Find(f.t.Context(), inbox.Lookup{Consumer: f.consumer, MessageID: id})
	require.NoError(f.t, err)
	return found
}

// finding returns the only finding of a message, which must have the given state.
func (f inboxFixture) finding(id string, state inbox.State) inbox.Finding {
	f.t.Helper()
	found := f.find(id)
	require.Len(f.t, found, 1, id)
	require.Equal(f.t, state, found[0].State, id)
	return found[0]
}

func (f inboxFixture) cancel(ctx context.Context, id string, inTime bool, state inbox.State) {
	f.t.Helper()
	result, err := f.store.Cancel(ctx, f.consumer, id)
	require.NoError(f.t, err)
	require.Equal(f.t, inbox.ChangeResult{InTime: inTime, State: state}, result, id)
}

func (f inboxFixture) reschedule(ctx context.Context, id string, due time.Time, inTime bool, state inbox.State) {
	f.t.Helper()
	result, err := f.store.Reschedule(ctx, f.consumer, id, due)
	require.NoError(f.t, err)
	require.Equal(f.t, inbox.ChangeResult{InTime: inTime, State: state}, result, id)
}

// erase runs a dry run and then the erasure. Both must return the counts of want, and list the same unfinished
// messages, which erase returns. Only messages of unknown tenant may make the erasure incomplete.
func (f inboxFixture) erase(e inbox.Erasure, want inbox.EraseResult) []inbox.UnfinishedMessage {
	f.t.Helper()

	e.DryRun = true
	predicted, err := f.store.Erase(f.t.Context(), e)
	require.NoError(f.t, err)

	e.DryRun = false
	result, err := f.store.Erase(f.t.Context(), e)
	if want.Unattributed > 0 {
		require.ErrorIs(f.t, err, inbox.ErrErasureIncomplete)
	} else {
		require.NoError(f.t, err)
	}

	require.Equal(f.t, want, withoutList(result), "%+v", e)
	require.Equal(f.t, result, predicted, "the dry run of %+v", e)
	require.Len(f.t, result.Unfinished, min(want.Canceled+want.Spared, 100))
	return result.Unfinished
}

// withoutList returns only the counts of result.
func withoutList(result inbox.EraseResult) inbox.EraseResult {
	result.Unfinished = nil
	return result
}

func (f inboxFixture) exec(query string) {
	f.t.Helper()
	_, err := f.db.ExecContext(f.t.Context(), query)
	require.NoError(f.t, err)
}

func (f inboxFixture) count(table string) (n int) {
	f.t.Helper()
	require.NoError(f.t, f.db.QueryRowContext(f.t.Context(), "SELECT count(*) FROM "+table).Scan(&n))
	return n
}

// errorCount returns the number of error texts that are stored apart from their messages.
func (f inboxFixture) errorCount(failures int, condition string) int {
	return failures + f.count("inbox_schema_attempts WHERE box = 'inbox' AND "+condition)
}
