package control_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxOps has the methods that the tests of cancel, reschedule and erase use.
type outboxOps interface {
	outboxstore.Source
	Cancel(ctx context.Context, topic, id string) (inbox.ChangeResult, error)
	Reschedule(ctx context.Context, topic, id string, due time.Time) (inbox.ChangeResult, error)
	Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error)
	Append(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	AppendOwn(ctx context.Context, envelopes ...outboxstore.Envelope) ([]outboxstore.Result, error)
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
	Publisher(cfg ...outboxstore.PublisherConfig) message.Publisher
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
	List(ctx context.Context, filter outboxstore.Filter) ([]outboxstore.Row, error)
	Read(ctx context.Context, seq int64) (outboxstore.Row, error)
	Stats(ctx context.Context) (outboxstore.Stats, error)
	Requeue(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	Edit(ctx context.Context, seq int64, e inbox.Edit) (outboxstore.Changed, error)
	Purge(ctx context.Context, policy outboxstore.PurgePolicy) (int64, error)
}

var (
	outboxCanceled    = inbox.ChangeResult{InTime: true, State: inbox.StateCanceled}
	outboxRescheduled = inbox.ChangeResult{InTime: true, State: inbox.StateStaged}
	errOutboxRollback = errors.New("roll back")
)

// outboxRig drives an outbox through the states of a message. Its topic is "orders".
type outboxRig struct {
	outboxOps
	t *testing.T
}

func newOutboxRig(t *testing.T, s stores) outboxRig { return outboxRig{s.outbox.(outboxOps), t} }

func outboxEnvelope(id string) outboxstore.Envelope {
	return outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte("payload"))}
}

func (o outboxRig) add(envelopes ...outboxstore.Envelope) int64 {
	o.t.Helper()
	results, err := o.AppendOwn(o.t.Context(), envelopes...)
	require.NoError(o.t, err)
	return results[0].Seq
}

func (o outboxRig) cancel(ctx context.Context, id string) inbox.ChangeResult {
	o.t.Helper()
	result, err := o.Cancel(ctx, "orders", id)
	require.NoError(o.t, err)
	return result
}

func (o outboxRig) reschedule(ctx context.Context, id string, due time.Time) inbox.ChangeResult {
	o.t.Helper()
	result, err := o.Reschedule(ctx, "orders", id, due)
	require.NoError(o.t, err)
	return result
}

// claim leases the due rows, which must be the messages with the given IDs.
func (o outboxRig) claim(ids ...string) []outboxstore.Claimed {
	o.t.Helper()
	claimed, err := o.Claim(o.t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Hour})
	require.NoError(o.t, err)

	var got []string
	for _, c := range claimed {
		got = append(got, c.Envelope.Message.UUID)
	}

	require.Equal(o.t, ids, got)
	return claimed
}

func (o outboxRig) running(e outboxstore.Envelope) outboxstore.Lease {
	o.t.Helper()
	o.add(e)
	return o.claim(e.Message.UUID)[0].Lease
}

func (o outboxRig) published(e outboxstore.Envelope) {
	o.t.Helper()
	_, err := o.Complete(o.t.Context(), []outboxstore.Lease{o.running(e)}, true)
	require.NoError(o.t, err)
}

// rejected adds a message that is dead if allowed is 1, and otherwise retrying.
func (o outboxRig) rejected(e outboxstore.Envelope, text string, allowed int) int64 {
	o.t.Helper()
	lease := o.running(e)
	_, err := queuetest.Of(o).Reject(o.t.Context(), []storage.Rejection{{Lease: lease, Error: text, Allowed: allowed, Delay: time.Hour}})
	require.NoError(o.t, err)
	return lease.Seq
}

func (o outboxRig) find(id string) []inbox.Finding {
	o.t.Helper()
	found, err := o.Find(o.t.Context(), inbox.Lookup{MessageID: id})
	require.NoError(o.t, err)
	return found
}

func (o outboxRig) read(seq int64) outboxstore.Row {
	o.t.Helper()
	row, err := o.Read(o.t.Context(), seq)
	require.NoError(o.t, err)
	return row
}

// outboxBroker records every message that reaches it, and then returns the result of answer.
type outboxBroker struct {
	answer func(id string, earlier int) error

	mu      sync.Mutex
	reached map[string]int
}

func (b *outboxBroker) Publish(_ string, messages ...*message.Message) error {
	id := messages[0].UUID
	b.mu.Lock()
	if b.reached == nil {
		b.reached = map[string]int{}
	}

	earlier := b.reached[id]
	b.reached[id]++
	b.mu.Unlock()
	return b.answer(id, earlier)
}

func (b *outboxBroker) Close() error { return nil }

func (b *outboxBroker) count(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reached[id]
}

func outboxKeyed(key string, ids ...string) (envelopes []outboxstore.Envelope) {
	for _, id := range ids {
		e := outboxEnvelope(id)
		e.OrderingKey = key
		envelopes = append(envelopes, e)
	}
	return envelopes
}
