package storetest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// knownIDsOfAccept runs the tests of the rule for a known ID on a durable inbox.
func knownIDsOfAccept(t *testing.T, h StoredHarness) {
	run := func(name string, test func(*testing.T, *storedBench, sender)) {
		t.Run(name, func(t *testing.T) {
			b := newStoredBench(t, h.New, h.Features)
			test(t, b, accepting(b.AcceptOwn))
		})
	}

	run("DuplicateOrConflict", func(t *testing.T, _ *storedBench, send sender) { sequencesHaveTheirFates(t, send) })
	run("RepeatOfAnUnstoredMessage", func(t *testing.T, _ *storedBench, send sender) { repeatOfAnUnstoredMessageIsNotDropped(t, send) })
	run("InheritedTenant", func(t *testing.T, _ *storedBench, send sender) { inheritedTenantIsNotCompared(t, send) })
	run("Canceled", func(t *testing.T, b *storedBench, send sender) {
		canceledMessageIsAlwaysAConflict(t, send, b.StoredStore.(canceler), consumer)
	})

	run("OtherMessagesAreStored", func(t *testing.T, b *storedBench, own sender) {
		senders := map[string]sender{
			"AcceptOwn": own,
			"Accept":    b.inTransaction(t, accepting(b.Accept)),
			"AcceptTx": b.inTransaction(t, accepting(func(ctx context.Context, e ...inboxstore.Envelope) ([]inboxstore.Result, error) {
				return b.StoredStore.(TxAcceptor).AcceptTx(t.Context(), b.nativeTx(t, ctx), e...)
			})),
		}
		conflictSparesTheOtherMessages(t, senders)
	})

	run("ProcessedFromABroker", brokersMessageIsCompared)
	run("Retrying", retryIsCompared)
	run("PayloadPurged", purgedMessageIsCompared)
	run("Erased", erasedMessageIsNoConflict)
	run("Edited", editedMessageIsComparedAsItArrived)
	run("DuplicateOfADeadMessage", duplicateOfADeadMessageMustRun)
	run("IDOfADeadMessage", deadMessageMovesAside)
	run("NoDigest", rowsWithoutADigestAreComparedByPayload)
	run("NoDigestAndEdited", editedRowWithoutADigestMatchesAnything)
	run("NoDigestAndDead", deadRowWithoutADigestMovesAside)
	run("FormerName", messageOfTheFormerNameIsCompared)
	run("FinishedRowIsReplaced", newMessageInheritsNoMustRun)
}

// order returns a message with the ID "a".
func order(payload string) outboxstore.Envelope {
	return variant{id: "a", payload: payload}.envelope("")
}

// orderKey returns the key with which a broker delivers [order].
func orderKey(payload string) inbox.Key {
	key := plainKey("a")
	key.Digest = knownid.Digest("a", []byte(payload), nil)
	return key
}

// requireKnown requires that the ID "a" belongs to the order with the payload "placed".
func (send sender) requireKnown(t *testing.T) {
	t.Helper()
	send.requireFate(t, fateDuplicate, order("placed"))
	send.requireFate(t, fateConflict, order("paid"))
}

// processNext handles the next accepted message, and returns its row as it was claimed.
func (b *storedBench) processNext(t *testing.T) *delivery.Stored {
	t.Helper()

	messages, unsubscribe := subscribe(t, b.StoredStore, fastPolling())
	defer unsubscribe()

	msg := awaitDelivery(t, messages)
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveredKey(t, msg))
	msg.Ack()
	return delivery.StoredOf(msg)
}

// buryNext makes the next accepted message dead, and returns its dead letter's number.
func (b *storedBench) buryNext(t *testing.T) int64 {
	t.Helper()

	messages, unsubscribe := subscribe(t, b.StoredStore, fastPolling())
	b.bury(t, awaitDelivery(t, messages))
	unsubscribe()

	dead := b.deadRows(t)
	require.Len(t, dead, 1)
	return dead[0].Seq
}

func (b *storedBench) deadRows(t *testing.T) []inboxstore.DeadRow {
	t.Helper()
	rows, err := b.StoredStore.(DeadLetters).ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	return rows
}

// editDead gives a dead letter the payload "edited", and replays it.
func (b *storedBench) editDead(t *testing.T, seq int64) {
	t.Helper()
	changed, err := b.StoredStore.(FindingInbox).EditDead(t.Context(), seq, inbox.Edit{By: "operator", Payload: []byte("edited")})
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)
}

// update runs a statement, after giving the library's tables in it their configured names.
func (b *storedBench) update(t *testing.T, statement string) {
	t.Helper()
	b.do(t, b.work.Dialect().Rewrite(statement))
}

// clearDigests leaves the rows as an earlier release has written them.
func (b *storedBench) clearDigests(t *testing.T) {
	b.update(t, "UPDATE inbox_messages SET digest = NULL")
	b.update(t, "UPDATE inbox_stored SET digest = NULL")
}

func (b *storedBench) purgePayloads(t *testing.T) {
	t.Helper()
	require.Eventually(t, func() bool {
		purged, err := b.Purge(t.Context(), inboxstore.Retention{Stored: time.Microsecond}, 10)
		return assert.NoError(t, err) && purged > 0
	}, patience, time.Millisecond)
}

func brokersMessageIsCompared(t *testing.T, b *storedBench, send sender) {
	b.requireHandled(t, inbox.Fresh, b.StoredStore, orderKey("placed"))

	send.requireKnown(t)
	b.requireStored(t, inboxstore.Stored{})
}

func retryIsCompared(t *testing.T, b *storedBench, send sender) {
	failed := delivery.Postponed{Key: orderKey("placed"), UUID: "a", Topic: "orders", Payload: []byte("placed"), Error: "away"}
	b.postpone(t, t.Context(), failed, never)
	send.requireKnown(t)

	b.clearDigests(t)
	send.requireKnown(t)

	b.requireStored(t, inboxstore.Stored{Waiting: 1})
}

func purgedMessageIsCompared(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.processNext(t)
	b.purgePayloads(t)

	send.requireKnown(t)
}

func erasedMessageIsNoConflict(t *testing.T, b *storedBench, send sender) {
	type eraser interface {
		Erase(ctx context.Context, erasure inbox.Erasure) (inbox.EraseResult, error)
	}

	send.requireFate(t, fateStored, order("placed"))
	b.processNext(t)
	_, err := b.StoredStore.(eraser).Erase(t.Context(), inbox.Erasure{MessageID: "a"})
	require.NoError(t, err)

	send.requireFate(t, fateDuplicate, order("paid"))
}

func editedMessageIsComparedAsItArrived(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.editDead(t, b.buryNext(t))

	send.requireKnown(t)
}

func duplicateOfADeadMessageMustRun(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.buryNext(t)

	send.requireFates(t, []fate{fateStored, fateConflict}, order("placed"), order("paid"))

	assert.True(t, b.processNext(t).MustRun)
	assert.Empty(t, b.deadRows(t))
}

func deadMessageMovesAside(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.requireMovedAside(t, send, b.buryNext(t))
}

func deadRowWithoutADigestMovesAside(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	seq := b.buryNext(t)
	b.clearDigests(t)

	b.requireMovedAside(t, send, seq)
}

// requireMovedAside accepts another order with the ID of the dead letter seq. Both must be able to run.
func (b *storedBench) requireMovedAside(t *testing.T, send sender, seq int64) {
	send.requireFate(t, fateStored, order("paid"))
	assert.False(t, b.processNext(t).MustRun)

	dead := b.deadRows(t)
	require.Len(t, dead, 1)
	assert.Equal(t, seq, dead[0].Seq)
	assert.True(t, strings.HasPrefix(dead[0].Envelope.Message.UUID, "reused-"), dead[0].Envelope.Message.UUID)

	row, err := b.StoredStore.(DeadLetters).ReadDead(t.Context(), seq)
	require.NoError(t, err)
	assert.Equal(t, "placed", string(row.Envelope.Message.Payload))

	replayed, err := b.StoredStore.(DeadLetters).ReplayDead(t.Context(), seq)
	require.NoError(t, err)
	assert.Equal(t, 1, replayed.Changed)
}

func rowsWithoutADigestAreComparedByPayload(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.processNext(t)
	b.clearDigests(t)
	send.requireKnown(t)

	b.purgePayloads(t)
	send.requireFate(t, fateDuplicate, order("paid"))
}

func editedRowWithoutADigestMatchesAnything(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.editDead(t, b.buryNext(t))
	b.clearDigests(t)

	send.requireFate(t, fateDuplicate, order("placed"))
}

func messageOfTheFormerNameIsCompared(t *testing.T, b *storedBench, send sender) {
	const renamed = "shop/" + consumer

	b.requireHandled(t, inbox.Fresh, b.StoredStore, orderKey("placed"))
	send.requireFate(t, fateStored, envelope("canceled"))
	_, err := b.StoredStore.(canceler).Cancel(t.Context(), consumer, "canceled")
	require.NoError(t, err)

	// Only rows that are older than the rename count.
	b.update(t, "UPDATE inbox_messages SET recorded_at = "+b.longAgo())
	_, err = inboxtest.Switch(t.Context(), b, renamed, consumer)
	require.NoError(t, err)

	sendRenamed := accepting(func(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
		envelopes[0].Consumer = renamed
		return b.AcceptOwn(ctx, envelopes...)
	})
	sendRenamed.requireKnown(t)
	sendRenamed.requireFate(t, fateConflict, envelope("canceled"))
}

// longAgo returns the SQL for a time in 1970.
func (b *storedBench) longAgo() string {
	if b.work.Dialect().Name == dialect.Postgres.Name {
		return "'epoch'"
	}
	return "0"
}

func newMessageInheritsNoMustRun(t *testing.T, b *storedBench, send sender) {
	send.requireFate(t, fateStored, order("placed"))
	b.processNext(t)
	b.update(t, "UPDATE inbox_stored SET must_run = true")
	b.update(t, "DELETE FROM inbox_messages")

	send.requireFate(t, fateStored, order("paid"))

	stored := b.processNext(t)
	assert.False(t, stored.MustRun)
	assert.Equal(t, orderKey("paid").Digest, stored.Key.Digest)
}
