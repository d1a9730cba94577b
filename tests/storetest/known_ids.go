package storetest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file tests the rule for a known ID, which Append and Accept share.

// fate is what a call has done with an envelope.
type fate string

const (
	fateStored    fate = "stored"
	fateDuplicate fate = "duplicate"
	fateConflict  fate = "conflict"
)

func fateOf(isNew, isConflict bool) fate {
	switch {
	case isConflict:
		return fateConflict
	case isNew:
		return fateStored
	}
	return fateDuplicate
}

// A sender stores envelopes through one of the methods of an outbox or an inbox. It commits after a conflict.
type sender func(ctx context.Context, envelopes ...outboxstore.Envelope) ([]fate, error)

// requireFates sends the envelopes in one call, which must return ErrConflict exactly if want has a conflict.
func (send sender) requireFates(t *testing.T, want []fate, envelopes ...outboxstore.Envelope) {
	t.Helper()

	got, err := send(t.Context(), envelopes...)
	require.Equal(t, want, got, "error: %v", err)

	if slices.Contains(want, fateConflict) {
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		return
	}
	require.NoError(t, err)
}

// requireFate is like requireFates for one envelope.
func (send sender) requireFate(t *testing.T, want fate, e outboxstore.Envelope) {
	t.Helper()
	send.requireFates(t, []fate{want}, e)
}

func appending(method func(context.Context, ...outboxstore.Envelope) ([]outboxstore.Result, error)) sender {
	return func(ctx context.Context, envelopes ...outboxstore.Envelope) (fates []fate, err error) {
		results, err := method(ctx, envelopes...)
		for _, r := range results {
			fates = append(fates, fateOf(r.Outcome == outboxstore.Enqueued, r.Conflict))
		}
		return fates, err
	}
}

func accepting(method func(context.Context, ...inboxstore.Envelope) ([]inboxstore.Result, error)) sender {
	return func(ctx context.Context, envelopes ...outboxstore.Envelope) (fates []fate, err error) {
		var addressed []inboxstore.Envelope
		for _, e := range envelopes {
			addressed = append(addressed, inboxstore.Envelope{Consumer: consumer, Envelope: e})
		}

		results, err := method(ctx, addressed...)
		for _, r := range results {
			fates = append(fates, fateOf(r.Outcome == inboxstore.Accepted, r.Conflict))
		}
		return fates, err
	}
}

// inTransaction returns a sender that calls send in a transaction, and commits that whatever send returns.
func (b *bench) inTransaction(t *testing.T, send sender) sender {
	return func(ctx context.Context, envelopes ...outboxstore.Envelope) (fates []fate, sendErr error) {
		require.NoError(t, b.work.Do(ctx, func(ctx context.Context) error {
			fates, sendErr = send(ctx, envelopes...)
			return nil
		}))
		return fates, sendErr
	}
}

// nativeTx returns the driver's transaction of ctx.
func (b *bench) nativeTx(t *testing.T, ctx context.Context) any {
	conn, err := b.work.Conn(ctx)
	require.NoError(t, err)
	return conn.Native()
}

// variant describes a message. Its zero value is a valid one.
type variant struct{ id, payload, name, trace, tenant, key string }

// envelope returns the message with prefix before its ID and idempotency key.
func (v variant) envelope(prefix string) outboxstore.Envelope {
	e := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(prefix+v.id, []byte(v.payload)), Tenant: v.tenant}
	if v.key != "" {
		e.IdempotencyKey = prefix + v.key
	}
	if v.name != "" {
		e.Message.Metadata.Set("name", v.name)
	}
	if v.trace != "" {
		e.Message.Metadata.Set("trace", v.trace)
	}
	return e
}

// sequences lists messages in the order in which they are sent, with their fates.
var sequences = []struct {
	name     string
	messages []variant
	want     []fate
}{
	{"same content", []variant{{payload: "a"}, {payload: "a"}}, []fate{fateStored, fateDuplicate}},
	{"other metadata", []variant{{trace: "1"}, {trace: "2"}}, []fate{fateStored, fateDuplicate}},
	{"other payload", []variant{{payload: "a"}, {payload: "b"}, {payload: "a"}}, []fate{fateStored, fateConflict, fateDuplicate}},
	{"other name", []variant{{name: "Placed"}, {name: "Paid"}}, []fate{fateStored, fateConflict}},
	{"other tenant", []variant{{tenant: "a"}, {tenant: "b"}}, []fate{fateStored, fateConflict}},
	{"other key", []variant{{key: "a"}, {key: "b"}}, []fate{fateStored, fateConflict}},
	{"key and tenant added", []variant{{}, {tenant: "a", key: "a"}}, []fate{fateStored, fateDuplicate}},
	{"key and tenant removed", []variant{{tenant: "a", key: "a"}, {}}, []fate{fateStored, fateDuplicate}},
	{"same key", []variant{{key: "k", payload: "a"}, {key: "k", payload: "b"}}, []fate{fateStored, fateDuplicate}},
	{"same key, other ID", []variant{{key: "k", payload: "a"}, {id: "2", key: "k", payload: "b"}}, []fate{fateStored, fateDuplicate}},
	{
		"key of one message, ID of another",
		[]variant{{id: "1", payload: "a"}, {id: "2", key: "k", payload: "b"}, {id: "1", key: "k", payload: "c"}},
		[]fate{fateStored, fateStored, fateDuplicate},
	},
}

func sequencesHaveTheirFates(t *testing.T, send sender) {
	for _, s := range sequences {
		t.Run(s.name, func(t *testing.T) {
			var page []outboxstore.Envelope
			for i, v := range s.messages {
				send.requireFate(t, s.want[i], v.envelope(s.name+", singly "))
				page = append(page, v.envelope(s.name+", together "))
			}

			send.requireFates(t, s.want, page...)
		})
	}
}

func repeatOfAnUnstoredMessageIsNotDropped(t *testing.T, send sender) {
	send.requireFate(t, fateStored, variant{id: "1", key: "a", payload: "first"}.envelope(""))

	// The second envelope has the key of one that is a conflict.
	send.requireFates(t, []fate{fateConflict, fateConflict},
		variant{id: "1", key: "b"}.envelope(""), variant{id: "2", key: "b"}.envelope(""))

	// The later envelopes have the ID of one that is a duplicate by its key.
	send.requireFates(t, []fate{fateDuplicate, fateDuplicate, fateConflict},
		variant{id: "3", key: "a"}.envelope(""), variant{id: "3"}.envelope(""), variant{id: "3", payload: "other"}.envelope(""))
}

func conflictSparesTheOtherMessages(t *testing.T, senders map[string]sender) {
	for name, send := range senders {
		t.Run(name, func(t *testing.T) {
			before := variant{id: "before"}.envelope(name)
			after := variant{id: "after"}.envelope(name)
			send.requireFate(t, fateStored, variant{id: "17", payload: "placed"}.envelope(name))

			fates, err := send(t.Context(), before, variant{id: "17", payload: "paid"}.envelope(name), after)

			require.ErrorIs(t, err, outboxstore.ErrConflict)
			assert.ErrorContains(t, err, `ID "`+name+`17"`)
			assert.ErrorContains(t, err, "give each message its own ID")
			assert.Equal(t, []fate{fateStored, fateConflict, fateStored}, fates)
			send.requireFates(t, []fate{fateDuplicate, fateDuplicate}, before, after)
		})
	}
}

func inheritedTenantIsNotCompared(t *testing.T, send sender) {
	for _, step := range []struct {
		tenant string
		want   fate
	}{{"acme", fateStored}, {"globex", fateDuplicate}} {
		fates, err := send(delivery.WithTenant(t.Context(), step.tenant), envelope("a"))
		require.NoError(t, err)
		require.Equal(t, []fate{step.want}, fates)
	}
}

// canceler is the part of an inbox or an outbox that cancels a message. name is the consumer or the topic.
type canceler interface {
	Cancel(ctx context.Context, name, messageID string) (inbox.ChangeResult, error)
}

func canceledMessageIsAlwaysAConflict(t *testing.T, send sender, store canceler, name string) {
	reminder := variant{id: "1", key: "k", payload: "January"}.envelope("")
	reminder.DueAt = time.Now().Add(time.Hour)
	send.requireFate(t, fateStored, reminder)
	_, err := store.Cancel(t.Context(), name, "1")
	require.NoError(t, err)

	for _, v := range []variant{{id: "1", key: "k", payload: "January"}, {id: "1", payload: "February"}, {id: "2", key: "k"}} {
		fates, err := send(t.Context(), v.envelope(""))
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		assert.ErrorContains(t, err, "was canceled; use a new ID")
		assert.Equal(t, []fate{fateConflict}, fates)
	}
}

// knownIDsOfAppend runs the rule's tests on an outbox.
func knownIDsOfAppend(t *testing.T, h OutboxHarness) {
	run := func(name string, test func(*testing.T, *outboxBench, sender)) {
		t.Run(name, func(t *testing.T) {
			b := newOutboxBench(t, h.New, h.Features)
			test(t, b, appending(b.AppendOwn))
		})
	}

	run("DuplicateOrConflict", func(t *testing.T, _ *outboxBench, send sender) { sequencesHaveTheirFates(t, send) })
	run("RepeatOfAnUnstoredMessage", func(t *testing.T, _ *outboxBench, send sender) { repeatOfAnUnstoredMessageIsNotDropped(t, send) })
	run("InheritedTenant", func(t *testing.T, _ *outboxBench, send sender) { inheritedTenantIsNotCompared(t, send) })
	run("Canceled", func(t *testing.T, b *outboxBench, send sender) {
		canceledMessageIsAlwaysAConflict(t, send, b.OutboxStore.(canceler), "orders")
	})
	run("KeyOnAnotherTopic", keyOnAnotherTopicIsAConflict)
	run("Edited", originalOfAnEditedRowIsADuplicate)

	run("OtherMessagesAreStored", func(t *testing.T, b *outboxBench, own sender) {
		senders := map[string]sender{
			"AppendOwn": own,
			"Append":    b.inTransaction(t, appending(b.Append)),
			"AppendTx": b.inTransaction(t, appending(func(ctx context.Context, e ...outboxstore.Envelope) ([]outboxstore.Result, error) {
				return b.OutboxStore.(TxAppender).AppendTx(t.Context(), b.nativeTx(t, ctx), e...)
			})),
		}
		conflictSparesTheOtherMessages(t, senders)
	})
}

func keyOnAnotherTopicIsAConflict(t *testing.T, _ *outboxBench, send sender) {
	order := variant{id: "1", key: "k"}.envelope("")
	audit := order
	audit.Topic = "audit"

	send.requireFates(t, []fate{fateStored, fateConflict}, order, audit)

	_, err := send(t.Context(), audit)
	require.ErrorIs(t, err, outboxstore.ErrConflict)
	assert.ErrorContains(t, err, `has the topic "orders"; give each topic its own key`)
}

func originalOfAnEditedRowIsADuplicate(t *testing.T, b *outboxBench, send sender) {
	type editor interface {
		Edit(ctx context.Context, seq int64, change inbox.Edit) (outboxstore.Changed, error)
	}

	seq := b.add(t, variant{id: "a", payload: "bad"}.envelope(""))[0].Seq
	b.makeDead(t, "a")
	changed, err := b.OutboxStore.(editor).Edit(t.Context(), seq, inbox.Edit{By: "operator", Payload: []byte("good")})
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)

	send.requireFates(t, []fate{fateDuplicate, fateDuplicate},
		variant{id: "a", payload: "bad"}.envelope(""), variant{id: "a", payload: "bad"}.envelope(""))
	send.requireFate(t, fateConflict, variant{id: "a", payload: "other"}.envelope(""))
}
