package storetest

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// failedIdentity checks the retrying, blocked and dead rows of messages that share an ID.
func failedIdentity(t *testing.T, h StoredHarness) {
	tests := []struct {
		name string
		run  func(*testing.T, *storedBench)
	}{
		{name: "ConflictWithAProcessedOrAcceptedID", run: conflictWithAProcessedOrAcceptedID},
		{name: "EstimatedKeyLeavesTheConflictToTheRetry", run: estimatedKeyLeavesTheConflictToTheRetry},
		{name: "DifferentMessageReplacesNoRow", run: differentMessageReplacesNoRow},
		{name: "DifferentMessageSpendsNoAttempt", run: differentMessageSpendsNoAttempt},
		{name: "DifferentMessageIsNotAckedAsStored", run: differentMessageIsNotAckedAsStored},
		{name: "RetryOutlivesADifferentMessage", run: retryOutlivesADifferentMessage},
		{name: "DeathsUnderOneIDAreBothStored", run: deathsUnderOneIDAreBothStored},
		{name: "DeadRowIsHiddenOnlyByItsDuplicate", run: deadRowIsHiddenOnlyByItsDuplicate},
		{name: "ReplayOfATakenIDRunsUnderAReusedID", run: replayOfATakenIDRunsUnderAReusedID},
		{name: "ReplayPreservesTheDigest", run: replayPreservesTheDigest},
		{name: "MustRunFollowsItsMessage", run: mustRunFollowsItsMessage},
		{name: "StoredMessageMustRunAfterFail", run: storedMessageMustRunAfterFail},
		{name: "ConflictWithAnErasedIDIsNotStored", run: conflictWithAnErasedIDIsNotStored},
		{name: "GiveUpOfATakenIDUsesAReusedID", run: giveUpOfATakenIDUsesAReusedID},
		{name: "RowWithoutADigestIsJudgedByItsPayload", run: rowWithoutADigestIsJudgedByItsPayload},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) { test.run(t, newStoredBench(t, h.New, h.Features)) })
	}
}

// deliveryWith returns a broker's delivery with its digest.
func deliveryWith(id, payload string) delivery.Postponed {
	p := failedDelivery(id)
	p.Payload = []byte(payload)
	p.Key.Digest = knownid.Digest(id, p.Payload, nil)
	return p
}

// detailsOf returns what the stages pass for p, if it has failed outside its handler.
func detailsOf(p delivery.Postponed) delivery.Details {
	details := inboxtest.BrokerDetails()
	details.UUID = p.UUID
	details.Tenant = p.Key.Tenant
	details.Digest = p.Key.Digest
	details.ProtectOtherPayload = true
	return details
}

func (b *storedBench) tryPostpone(ctx context.Context, p delivery.Postponed) error {
	_, _, err := inboxtest.Protocol(b).Inbox.Postpone(ctx, p, retryAfter(never), detailsOf(p))
	return err
}

func (b *storedBench) postponeWithEstimatedKey(t *testing.T, p delivery.Postponed) {
	t.Helper()

	details := detailsOf(p)
	details.KeyConfirmed = false
	_, _, err := inboxtest.Protocol(b).Inbox.Postpone(t.Context(), p, retryAfter(moment), details)
	require.NoError(t, err)
}

func (b *storedBench) tryBlock(ctx context.Context, p delivery.Postponed) error {
	details := detailsOf(p)
	details.Queueing.AlwaysStore = true
	_, _, err := inboxtest.Protocol(b).Inbox.Behind(ctx, p, details)
	return err
}

func (b *storedBench) tryBury(ctx context.Context, p delivery.Postponed) error {
	return inboxtest.Protocol(b).Inbox.Bury(ctx, deadLetterOf(p), detailsOf(p))
}

// writes returns the three ways to store a broker's message.
func (b *storedBench) writes() map[string]func(context.Context, delivery.Postponed) error {
	return map[string]func(context.Context, delivery.Postponed) error{
		"Postpone": b.tryPostpone,
		"Behind":   b.tryBlock,
		"Bury":     b.tryBury,
	}
}

func deadLetterOf(p delivery.Postponed) inbox.Dead {
	return inbox.Dead{
		Consumer:       p.Key.Consumer,
		MessageID:      p.Key.MessageID,
		Tenant:         p.Key.Tenant,
		IdempotencyKey: p.Key.IdempotencyKey,
		Topic:          p.Topic,
		Payload:        p.Payload,
		Metadata:       p.Metadata,
		Error:          p.Error,
	}
}

func (b *storedBench) countFailureOf(t *testing.T, ctx context.Context, p delivery.Postponed, inHandler bool) int {
	t.Helper()

	details := detailsOf(p)
	details.FailedInHandler = inHandler
	failure := delivery.Failure{Consumer: consumer, MessageID: p.Key.MessageID, Error: p.Error}

	attempts, err := inboxtest.Protocol(b).Inbox.Fail(ctx, failure, details)
	require.NoError(t, err)
	return attempts
}

func (b *storedBench) acceptDelivery(t *testing.T, p delivery.Postponed) {
	t.Helper()

	e := inboxEnvelope(p.UUID)
	e.Message = message.NewMessage(p.UUID, p.Payload)
	require.Equal(t, inboxstore.Accepted, b.accept(t, e)[0].Outcome)
}

// deadPayloads returns the payloads of the listed dead messages by ID, and their row numbers.
func (b *storedBench) deadPayloads(t *testing.T) (payloads map[string]string, seqs []int64) {
	t.Helper()

	letters := b.StoredStore.(DeadLetters)
	rows, err := letters.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	payloads = map[string]string{}
	for _, listed := range rows {
		row, err := letters.ReadDead(t.Context(), listed.Seq)
		require.NoError(t, err)

		payloads[row.Envelope.Message.UUID] = string(row.Envelope.Message.Payload)
		seqs = append(seqs, row.Seq)
	}

	return payloads, seqs
}

func (b *storedBench) requireDeadPayloads(t *testing.T, want map[string]string) {
	t.Helper()
	payloads, _ := b.deadPayloads(t)
	require.Equal(t, want, payloads)
}

// replayListed replays all listed dead messages by their numbers.
func (b *storedBench) replayListed(t *testing.T) (changed int) {
	t.Helper()

	_, seqs := b.deadPayloads(t)
	result, err := b.StoredStore.(DeadLetters).ReplayDead(t.Context(), seqs...)
	require.NoError(t, err)
	return result.Changed
}

func storedRowOf(msg *message.Message) *delivery.Stored {
	return delivery.FromContext(msg.Context()).Stored
}

func conflictWithAProcessedOrAcceptedID(t *testing.T, b *storedBench) {
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("processed", "first").Key)
	b.acceptDelivery(t, deliveryWith("accepted", "first"))

	for _, id := range []string{"processed", "accepted"} {
		for name, write := range b.writes() {
			err := write(t.Context(), deliveryWith(id, "second"))
			require.ErrorIs(t, err, delivery.ErrConflict, "%s of other content, %s", name, id)

			err = write(t.Context(), deliveryWith(id, "first"))
			require.NotErrorIs(t, err, delivery.ErrConflict, "%s of a duplicate, %s", name, id)
		}
	}

	b.requireStored(t, inboxstore.Stored{Accepted: 1})
}

func estimatedKeyLeavesTheConflictToTheRetry(t *testing.T, b *storedBench) {
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("a", "first").Key)

	b.postponeWithEstimatedKey(t, deliveryWith("a", "second"))

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	require.Equal(t, "second", string(msg.Payload))
	msg.Ack()
}

func differentMessageReplacesNoRow(t *testing.T, b *storedBench) {
	changes := map[string]func(*delivery.Postponed){
		"payload": func(p *delivery.Postponed) { p.Payload = []byte("second") },
		"name":    func(p *delivery.Postponed) { p.Metadata = map[string]string{knownid.NameEntry: "OrderPaid"} },
		"tenant":  func(p *delivery.Postponed) { p.Key.Tenant = "south" },
	}

	for id, store := range b.writes() {
		first := deliveryWith(id, "first")
		first.Key.Tenant = "north"
		require.NoError(t, store(t.Context(), first))

		for difference, change := range changes {
			second := first
			change(&second)
			second.Key.Digest = knownid.Digest(id, second.Payload, second.Metadata)

			for name, write := range b.writes() {
				err := write(t.Context(), second)
				require.ErrorIs(t, err, delivery.ErrIDTaken, "%s after %s, with another %s", name, id, difference)
			}
		}
	}

	b.requireDeadPayloads(t, map[string]string{"Bury": "first"})
}

func differentMessageSpendsNoAttempt(t *testing.T, b *storedBench) {
	first := deliveryWith("a", "first")
	require.NoError(t, b.tryPostpone(t.Context(), first))

	const inHandler = true
	require.Equal(t, 1, b.countFailureOf(t, t.Context(), deliveryWith("a", "second"), inHandler))
	require.Equal(t, 2, b.countFailureOf(t, t.Context(), first, inHandler))
}

func differentMessageIsNotAckedAsStored(t *testing.T, b *storedBench) {
	require.NoError(t, b.tryBury(t.Context(), deliveryWith("a", "first")))

	for payload, wantAck := range map[string]bool{"first": true, "second": false} {
		p := deliveryWith("a", payload)
		details := detailsOf(p)
		details.Queueing.AckIfStored = true

		acked, _, err := inboxtest.Protocol(b).Inbox.Behind(t.Context(), p, details)
		require.NoError(t, err)
		require.Equal(t, wantAck, acked, payload)
	}
}

func retryOutlivesADifferentMessage(t *testing.T, b *storedBench) {
	first := deliveryWith("a", "first")
	first.OrderingKey = "order"
	require.NoError(t, b.tryPostpone(t.Context(), first))

	second := deliveryWith("a", "second")
	b.requireHandled(t, inbox.Fresh, b.StoredStore, second.Key)
	require.NoError(t, inboxtest.Protocol(b).Retire(t.Context(), second.Key))

	later := deliveryWith("b", "later")
	later.OrderingKey = first.OrderingKey
	blocked, _, err := inboxtest.Protocol(b).Behind(t.Context(), later)
	require.NoError(t, err)
	require.True(t, blocked, "the retry is still the head of its key")

	failing, err := b.StoredStore.(DeadLetters).Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, failing, 1)
	require.Len(t, b.waiting(t, inboxstore.DeadFilter{}), 2)
}

// An accepted message dies beside the retry of a different message, which then dies too.
func deathsUnderOneIDAreBothStored(t *testing.T, b *storedBench) {
	accepted := deliveryWith("a", "accepted")
	b.acceptDelivery(t, accepted)
	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	running := awaitDelivery(t, messages)

	retried := deliveryWith("a", "retried")
	b.postponeWithEstimatedKey(t, retried)
	b.bury(t, running)

	retry := awaitDelivery(t, messages)
	require.NoError(t, b.tryBury(retry.Context(), retried))
	retry.Ack()

	b.requireDeadPayloads(t, map[string]string{"a": "retried", ident.ReusedID(accepted.Key): "accepted"})
}

func deadRowIsHiddenOnlyByItsDuplicate(t *testing.T, b *storedBench) {
	require.NoError(t, b.tryBury(t.Context(), deliveryWith("resent", "first")))
	require.NoError(t, b.tryBury(t.Context(), deliveryWith("taken", "first")))

	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("resent", "first").Key)
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("taken", "second").Key)

	b.requireDeadPayloads(t, map[string]string{"taken": "first"})
}

func replayOfATakenIDRunsUnderAReusedID(t *testing.T, b *storedBench) {
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for _, ids := range [][]string{{"single"}, {"a", "b"}} {
		var want []string
		for _, id := range ids {
			dead := deliveryWith(id, "first")
			require.NoError(t, b.tryBury(t.Context(), dead))
			b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith(id, "second").Key)
			want = append(want, ident.ReusedID(dead.Key))
		}

		require.Equal(t, len(ids), b.replayListed(t))

		var got []string
		for range ids {
			msg := awaitDelivery(t, messages)
			require.Contains(t, ids, msg.UUID)
			require.Equal(t, "first", string(msg.Payload))
			require.True(t, storedRowOf(msg).MustRun)

			got = append(got, storedRowOf(msg).Key.MessageID)
			b.handleAndAck(t, msg)
		}
		require.ElementsMatch(t, want, got)
	}
}

func replayPreservesTheDigest(t *testing.T, b *storedBench) {
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for _, ids := range [][]string{{"single"}, {"a", "b"}} {
		for _, id := range ids {
			b.acceptDelivery(t, deliveryWith(id, "first"))
			b.bury(t, awaitDelivery(t, messages))
		}

		require.Equal(t, len(ids), b.replayListed(t))

		for range ids {
			msg := awaitDelivery(t, messages)
			require.Equal(t, deliveryWith(msg.UUID, "first").Key.Digest, storedRowOf(msg).Key.Digest)
			require.True(t, storedRowOf(msg).MustRun)

			b.handleAndAck(t, msg)
			require.ErrorIs(t, b.tryBury(t.Context(), deliveryWith(msg.UUID, "second")), delivery.ErrConflict)
		}
	}
}

func mustRunFollowsItsMessage(t *testing.T, b *storedBench) {
	const inHandler = true
	b.countFailureOf(t, t.Context(), deliveryWith("counted in a middleware", "p"), !inHandler)
	b.countFailureOf(t, t.Context(), deliveryWith("counted in the handler", "p"), inHandler)
	require.NoError(t, b.tryBury(t.Context(), deliveryWith("dead", "p")))

	want := map[string]bool{"new": false, "counted in a middleware": false, "counted in the handler": true, "dead": true}
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	for id, mustRun := range want {
		p := deliveryWith(id, "p")
		b.postpone(t, t.Context(), p, moment)

		// A further failure in a middleware changes nothing.
		msg := awaitDelivery(t, messages)
		b.postpone(t, msg.Context(), p, moment)
		msg.Ack()

		msg = awaitDelivery(t, messages)
		require.Equal(t, mustRun, storedRowOf(msg).MustRun, id)
		require.Equal(t, p.Key.Digest, storedRowOf(msg).Key.Digest, id)
		b.handleAndAck(t, msg)
	}
}

func storedMessageMustRunAfterFail(t *testing.T, b *storedBench) {
	p := deliveryWith("a", "p")
	b.acceptDelivery(t, p)
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	msg := awaitDelivery(t, messages)
	require.False(t, storedRowOf(msg).MustRun)

	const inHandler = true
	b.countFailureOf(t, msg.Context(), p, inHandler)
	msg.Nack()

	msg = awaitDelivery(t, messages)
	require.True(t, storedRowOf(msg).MustRun)
	b.handleAndAck(t, msg)
}

func conflictWithAnErasedIDIsNotStored(t *testing.T, b *storedBench) {
	type eraser interface {
		Erase(context.Context, inbox.Erasure) (inbox.EraseResult, error)
	}
	buryConflict := func(p delivery.Postponed) error {
		letter := deadLetterOf(p)
		letter.MessageID = ident.ReusedID(p.Key)
		details := delivery.Details{UUID: p.UUID, Digest: p.Key.Digest, ConflictsWith: p.Key.MessageID, NoHook: true}
		return inboxtest.Protocol(b).Inbox.Bury(t.Context(), letter, details)
	}

	b.acceptDelivery(t, deliveryWith("erased", "first"))
	b.acceptDelivery(t, deliveryWith("retained", "first"))
	_, err := b.StoredStore.(eraser).Erase(t.Context(), inbox.Erasure{MessageID: "erased"})
	require.NoError(t, err)

	require.ErrorIs(t, buryConflict(deliveryWith("erased", "second")), delivery.ErrDuplicate)

	retained := deliveryWith("retained", "second")
	require.NoError(t, buryConflict(retained))
	require.NoError(t, buryConflict(retained))
	b.requireDeadPayloads(t, map[string]string{ident.ReusedID(retained.Key): "second"})
}

func giveUpOfATakenIDUsesAReusedID(t *testing.T, b *storedBench) {
	want := map[string]string{}

	for _, ids := range [][]string{{"single"}, {"a", "b"}} {
		for _, id := range ids {
			retry := deliveryWith(id, "first")
			require.NoError(t, b.tryPostpone(t.Context(), retry))
			b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith(id, "second").Key)
			want[ident.ReusedID(retry.Key)] = "first"
		}

		changed, err := b.StoredStore.(retryQueueOperator).GiveUpAll(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Equal(t, len(ids), changed.Changed)
		b.requireDeadPayloads(t, want)
	}
}

// Earlier releases store no digest.
func rowWithoutADigestIsJudgedByItsPayload(t *testing.T, b *storedBench) {
	for _, id := range []string{"resent", "taken"} {
		former := deliveryWith(id, "first")
		former.Key.Digest = 0
		require.NoError(t, b.tryBury(t.Context(), former))
	}

	require.ErrorIs(t, b.tryPostpone(t.Context(), deliveryWith("taken", "second")), delivery.ErrIDTaken)

	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("resent", "first").Key)
	b.requireHandled(t, inbox.Fresh, b.StoredStore, deliveryWith("taken", "second").Key)

	require.Equal(t, 1, b.replayListed(t))
	b.requireDeadPayloads(t, map[string]string{})
}
