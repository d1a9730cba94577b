package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// This file tests what operators see and do if different messages have one ID, and what becomes of digests.

// operatedInbox is a [FindingInbox] with the commands that change a message by its ID.
type operatedInbox interface {
	FindingInbox
	Cancel(ctx context.Context, consumer, messageID string) (inbox.ChangeResult, error)
	Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error)
}

func runDigestCases(t *testing.T, h FindHarness) {
	cases := map[string]func(*testing.T, digestBench){
		"DisplacedDeadMessageStaysVisible":        displacedDeadMessageStaysVisible,
		"DisplacedRetryStaysVisible":              displacedRetryStaysVisible,
		"DisplacedMessageIsReplayedOnlyByNumber":  displacedMessageIsReplayedOnlyByNumber,
		"DisplacedMessageIsEdited":                displacedMessageIsEdited,
		"CancellationSparesADisplacedRetry":       cancellationSparesADisplacedRetry,
		"CancellationSparesADisplacedDeadMessage": cancellationSparesADisplacedDeadMessage,
		"CancellationKeepsTheDigest":              cancellationKeepsTheDigest,
		"EditKeepsTheDigest":                      editKeepsTheDigest,
		"ErasureRemovesEveryDigest":               erasureRemovesEveryDigest,
		"ErasureByTenantSparesTheOtherMessage":    erasureByTenantSparesTheOtherMessage,
		"ErasureDeletesIDsWithAHash":              erasureDeletesIDsWithAHash,
		"ErasureKeepsAReusedRowThatIsNeeded":      erasureKeepsAReusedRowThatIsNeeded,
		"ErasureReachesTheFormerName":             erasureReachesTheFormerName,
		"ErasureReachesTheIntake":                 erasureReachesTheIntake,
		"PurgeSuppliesMissingDigests":             purgeSuppliesMissingDigests,
	}

	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			in, _ := h.New(t)
			test(t, digestBench{store: in.(operatedInbox)})
		})
	}
}

// digestBench puts messages into the states that the cases need.
type digestBench struct{ store operatedInbox }

// sent is a message as its producer has sent it.
type sent struct{ id, payload, tenant string }

var (
	placed = sent{id: "17", payload: "placed"}
	paid   = sent{id: "17", payload: "paid"}
)

func (m sent) of(tenant string) sent {
	m.tenant = tenant
	return m
}

func (m sent) withID(id string) sent {
	m.id = id
	return m
}

func (m sent) key() inbox.Key {
	return inbox.Key{Consumer: consumer, MessageID: m.id, Tenant: m.tenant, Digest: knownid.Digest(m.id, []byte(m.payload), nil)}
}

func (m sent) dead() inbox.Dead {
	return inbox.Dead{
		Consumer:  consumer,
		MessageID: m.id,
		Tenant:    m.tenant,
		Topic:     "orders",
		Payload:   []byte(m.payload),
		Error:     "no rate",
		Attempts:  1,
	}
}

func (m sent) details() delivery.Details {
	details := inboxtest.BrokerDetails()
	details.UUID = m.id
	details.Digest = m.key().Digest
	details.ProtectOtherPayload = true
	return details
}

func (b digestBench) bury(t *testing.T, m sent) {
	t.Helper()
	require.NoError(t, storeapi.InboxOf(b.store).Bury(t.Context(), m.dead(), m.details()))
}

// buryAsConflict stores m as a delivery does that has found a different message with its ID.
func (b digestBench) buryAsConflict(ctx context.Context, m sent) error {
	dead := m.dead()
	dead.MessageID = ident.ReusedID(m.key())
	details := delivery.Details{UUID: m.id, Digest: m.key().Digest, ConflictsWith: m.id, NoHook: true}
	return storeapi.InboxOf(b.store).Bury(ctx, dead, details)
}

func (b digestBench) postpone(t *testing.T, m sent) {
	t.Helper()
	b.postponeWith(t, m, m.details())
}

// postponeBesideOther stores the retry of m although a different message has its ID. That happens if m fails in a
// middleware, so that its key is only an estimate, and the handler accepts reused IDs.
func (b digestBench) postponeBesideOther(t *testing.T, m sent) {
	t.Helper()
	details := m.details()
	details.KeyConfirmed = false
	details.ProtectOtherPayload = false
	b.postponeWith(t, m, details)
}

func (b digestBench) postponeWith(t *testing.T, m sent, details delivery.Details) {
	t.Helper()
	p := delivery.Postponed{Key: m.key(), UUID: m.id, Topic: "orders", Payload: []byte(m.payload), Error: "no rate"}
	_, _, err := storeapi.InboxOf(b.store).Postpone(t.Context(), p, retryAfter(time.Hour), details)
	require.NoError(t, err)
}

func (b digestBench) accept(t *testing.T, m sent) {
	t.Helper()
	e := inboxEnvelope(m.id)
	e.Tenant = m.tenant
	e.Message = message.NewMessage(m.id, []byte(m.payload))
	_, err := b.store.AcceptOwn(t.Context(), e)
	require.NoError(t, err)
}

// buryBesideRetry leaves a dead message and a different, retrying one with the same ID.
func (b digestBench) buryBesideRetry(t *testing.T, dead, retrying sent) {
	t.Helper()
	b.accept(t, dead)
	b.postponeBesideOther(t, retrying)

	messages, _ := subscribe(t, b.store, fastPolling())
	msg := awaitDelivery(t, messages)
	defer msg.Ack()
	require.NoError(t, inboxtest.Protocol(b.store).Bury(msg.Context(), dead.dead()))
}

func (b digestBench) process(t *testing.T, key inbox.Key) {
	t.Helper()
	require.NoError(t, b.store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		outcome, err := b.store.TryBegin(ctx, key)
		require.Equal(t, inbox.Fresh, outcome)
		return err
	}))
}

func (b digestBench) cancel(t *testing.T, id string) inbox.ChangeResult {
	t.Helper()
	result, err := b.store.Cancel(t.Context(), consumer, id)
	require.NoError(t, err)
	return result
}

// isConflict reports whether key differs from the message with its ID, which must have an inbox row.
func (b digestBench) isConflict(t *testing.T, key inbox.Key) bool {
	t.Helper()
	var firsts delivery.Firsts
	require.NoError(t, b.store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		outcomes, err := storeapi.InboxOf(b.store).TryBeginBatch(ctx, []inbox.Key{key}, delivery.BeginOptions{Firsts: &firsts})
		require.Equal(t, []inbox.Outcome{inbox.Duplicate}, outcomes, "%+v", key)
		return err
	}))
	return firsts.Of(key).Conflict
}

func (b digestBench) states(t *testing.T, id string) (states []inbox.State) {
	t.Helper()
	found, err := b.store.Find(t.Context(), inbox.Lookup{MessageID: id})
	require.NoError(t, err)

	for _, f := range found {
		states = append(states, f.State)
	}
	return states
}

func (b digestBench) listDead(t *testing.T) []inboxstore.DeadRow {
	t.Helper()
	rows, err := b.store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	return rows
}

func (b digestBench) deadPayloads(t *testing.T) (payloads []string) {
	t.Helper()
	for _, listed := range b.listDead(t) {
		row, err := b.store.ReadDead(t.Context(), listed.Seq)
		require.NoError(t, err)
		payloads = append(payloads, string(row.Envelope.Message.Payload))
	}
	return payloads
}

// removeStoredDigests makes the stored rows look like those of an earlier release.
func (b digestBench) removeStoredDigests(t *testing.T) {
	t.Helper()

	work := b.store.UnitOfWork()
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err != nil {
			return err
		}
		_, err = conn.Exec(ctx, "UPDATE "+work.Dialect().Names().Stored+" SET digest = NULL WHERE seq > 0")
		return err
	}))
}

// idsWithDigest returns the ID of each row that has a digest.
func (b digestBench) idsWithDigest(t *testing.T) (ids []string) {
	t.Helper()
	work := b.store.UnitOfWork()
	names := work.Dialect().Names()
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) (err error) {
		ids, err = query[string](ctx, work, "SELECT message_id FROM "+names.Inbox+" WHERE digest IS NOT NULL"+
			" UNION ALL SELECT message_id FROM "+names.Stored+" WHERE digest IS NOT NULL")
		return err
	}))
	return ids
}

func (b digestBench) requireFailures(t *testing.T, want int) {
	t.Helper()
	failures, err := b.store.FailureGroups(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	got := 0
	for _, group := range failures.Groups {
		got += group.Dead + group.Failing
	}
	require.Equal(t, want, got)
}

func displacedDeadMessageStaysVisible(t *testing.T, b digestBench) {
	superseded := placed.withID("18")
	b.bury(t, placed)
	b.bury(t, superseded)

	b.process(t, paid.key())
	b.process(t, superseded.key())

	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateDead}, b.states(t, placed.id))
	require.Equal(t, []inbox.State{inbox.StateHandled}, b.states(t, superseded.id))
	require.Equal(t, []string{"placed"}, b.deadPayloads(t))
	b.requireFailures(t, 1)

	stored, err := b.store.Stored(t.Context(), consumer)
	require.NoError(t, err)
	require.EqualValues(t, 1, stored.Dead)

	changed, err := b.store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)
	require.Equal(t, []inbox.State{inbox.StateHandled}, b.states(t, placed.id))
}

func displacedRetryStaysVisible(t *testing.T, b digestBench) {
	superseded := placed.withID("18")
	b.postpone(t, placed)
	b.postpone(t, superseded)

	b.process(t, paid.key())
	b.process(t, superseded.key())

	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateWaiting}, b.states(t, placed.id))
	require.Equal(t, []inbox.State{inbox.StateHandled}, b.states(t, superseded.id))
	b.requireFailures(t, 1)

	// The caller may mean the processed message, so it must not be told that it was in time.
	require.Equal(t, inbox.ChangeResult{State: inbox.StateHandled}, b.cancel(t, placed.id))
	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateWaiting}, b.states(t, placed.id))
}

func displacedMessageIsReplayedOnlyByNumber(t *testing.T, b digestBench) {
	b.bury(t, placed)
	b.bury(t, placed.withID("18"))
	b.process(t, paid.key())

	changed, err := b.store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1, Skipped: 1}, changed)

	changed, err = b.store.ReplayDead(t.Context(), b.listDead(t)[0].Seq)
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)
	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateAccepted}, b.states(t, placed.id))
}

func displacedMessageIsEdited(t *testing.T, b digestBench) {
	b.bury(t, placed)
	b.process(t, paid.key())

	changed, err := b.store.EditDead(t.Context(), b.listDead(t)[0].Seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)
	require.ElementsMatch(t, []inbox.State{inbox.StateHandled, inbox.StateEdited, inbox.StateAccepted}, b.states(t, placed.id))

	messages, _ := subscribe(t, b.store, fastPolling())
	msg := awaitDelivery(t, messages)
	defer msg.Ack()
	require.Equal(t, "corrected", string(msg.Payload))
}

func cancellationSparesADisplacedRetry(t *testing.T, b digestBench) {
	b.accept(t, paid)
	b.postponeBesideOther(t, placed)

	require.True(t, b.cancel(t, paid.id).InTime)

	require.Equal(t, []inbox.State{inbox.StateCanceled, inbox.StateWaiting}, b.states(t, paid.id))
	require.True(t, b.isConflict(t, placed.key()))
}

func cancellationSparesADisplacedDeadMessage(t *testing.T, b digestBench) {
	b.buryBesideRetry(t, placed, paid)

	changed, err := b.store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Skipped: 1}, changed)

	require.True(t, b.cancel(t, paid.id).InTime)

	require.Equal(t, []inbox.State{inbox.StateCanceled, inbox.StateDead}, b.states(t, paid.id))
	require.Equal(t, []string{"placed"}, b.deadPayloads(t))
}

func cancellationKeepsTheDigest(t *testing.T, b digestBench) {
	b.postpone(t, placed.withID("earlier release"))
	b.removeStoredDigests(t)
	b.postpone(t, placed.withID("retrying"))
	b.accept(t, placed.withID("accepted"))

	for _, id := range []string{"earlier release", "retrying", "accepted"} {
		require.True(t, b.cancel(t, id).InTime, id)

		require.False(t, b.isConflict(t, placed.withID(id).key()), id)
		require.True(t, b.isConflict(t, paid.withID(id).key()), id)
	}
}

func editKeepsTheDigest(t *testing.T, b digestBench) {
	b.bury(t, placed.withID("earlier release"))
	b.removeStoredDigests(t)
	b.bury(t, placed.withID("current"))

	for _, row := range b.listDead(t) {
		id := row.Envelope.Message.UUID
		_, err := b.store.EditDead(t.Context(), row.Seq, inbox.Edit{Payload: []byte(paid.payload), By: "ann"})
		require.NoError(t, err)

		// The cancellation copies the row's digest to an inbox row.
		require.True(t, b.cancel(t, id).InTime, id)
		require.False(t, b.isConflict(t, placed.withID(id).key()), id)
		require.True(t, b.isConflict(t, paid.withID(id).key()), id)
	}
}

func erasureRemovesEveryDigest(t *testing.T, b digestBench) {
	states := map[string]func(sent){
		"processed": func(m sent) { b.process(t, m.key()) },
		"accepted":  func(m sent) { b.accept(t, m) },
		"retrying":  func(m sent) { b.postpone(t, m) },
		"dead":      func(m sent) { b.bury(t, m) },
		"canceled": func(m sent) {
			b.accept(t, m)
			b.cancel(t, m.id)
		},
		"edited": func(m sent) {
			b.bury(t, m)
			_, err := b.store.EditDead(t.Context(), b.listDead(t)[0].Seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})
			require.NoError(t, err)
		},
		"displaced": func(m sent) {
			b.bury(t, paid.withID(m.id).of(m.tenant))
			b.process(t, m.key())
		},
		"reused": func(m sent) {
			b.process(t, m.key())
			require.NoError(t, b.buryAsConflict(t.Context(), paid.withID(m.id).of(m.tenant)))
		},
		"with a hook's record": func(m sent) {
			hook := m.key()
			hook.Consumer = rowformat.DeadHookConsumer(consumer)
			hook.Tenant = ""
			b.process(t, m.key())
			b.process(t, hook)
		},
	}
	erasures := map[string]func(sent) inbox.Erasure{
		"ID":                  func(m sent) inbox.Erasure { return inbox.Erasure{MessageID: m.id} },
		"ID and consumer":     func(m sent) inbox.Erasure { return inbox.Erasure{MessageID: m.id, Consumer: consumer} },
		"tenant":              func(m sent) inbox.Erasure { return inbox.Erasure{Tenant: m.tenant} },
		"tenant and consumer": func(m sent) inbox.Erasure { return inbox.Erasure{Tenant: m.tenant, Consumer: consumer} },
	}

	bystander := placed.of("bystander")
	b.process(t, bystander.key())

	for state, prepare := range states {
		for selection, erasureOf := range erasures {
			m := placed.withID(state + ", erased by " + selection).of("customer")
			prepare(m)

			_, err := b.store.Erase(t.Context(), erasureOf(m))
			require.NoError(t, err, m.id)

			require.Equal(t, []string{bystander.id}, b.idsWithDigest(t), m.id)

			resent := sent{id: m.id, payload: "encoded differently", tenant: m.tenant}
			require.False(t, b.isConflict(t, resent.key()), m.id)
			require.ErrorIs(t, b.buryAsConflict(t.Context(), resent.of("another")), delivery.ErrDuplicate, m.id)
			require.Empty(t, b.listDead(t), m.id)
		}
	}

	require.True(t, b.isConflict(t, paid.of("bystander").key()))
}

func erasureByTenantSparesTheOtherMessage(t *testing.T, b digestBench) {
	erase := func(t *testing.T) inbox.EraseResult {
		result, err := b.store.Erase(t.Context(), inbox.Erasure{Tenant: "customer"})
		require.NoError(t, err)
		return result
	}

	t.Run("the displaced message is erased", func(t *testing.T) {
		erased := placed.withID("a").of("customer")
		other := paid.withID("a").of("other")
		b.bury(t, erased)
		b.process(t, other.key())

		require.Equal(t, 1, erase(t).Messages)

		requireFound(t, b.store, inbox.Lookup{MessageID: "a"}, "processed by consumer billing at T; a redelivery is skipped")
		require.True(t, b.isConflict(t, erased.of("other").key()), "the other message has its digest")
		require.ErrorIs(t, b.buryAsConflict(t.Context(), erased), delivery.ErrDuplicate)
	})

	t.Run("the message that has the ID is erased", func(t *testing.T) {
		erased := placed.withID("b").of("customer")
		b.bury(t, paid.withID("b").of("other"))
		b.process(t, erased.key())

		erase(t)

		require.ErrorIs(t, b.buryAsConflict(t.Context(), erased), delivery.ErrDuplicate)
		require.Equal(t, []string{"paid"}, b.deadPayloads(t))
	})

	t.Run("another tenant's retry stays", func(t *testing.T) {
		b.accept(t, placed.withID("c").of("customer"))
		b.postponeBesideOther(t, paid.withID("c").of("other"))

		require.Equal(t, 1, erase(t).Canceled)

		require.Equal(t, []inbox.State{inbox.StateCanceled, inbox.StateWaiting}, b.states(t, "c"))
	})
}

// requireNoTrace checks that no table has a row with the ID, also not as the original of an edit.
func (b digestBench) requireNoTrace(t *testing.T, id string) {
	t.Helper()
	require.Empty(t, b.states(t, id), id)

	work := b.store.UnitOfWork()
	names := work.Dialect().Names()
	for _, table := range []string{names.Inbox, names.Stored, names.Failures, names.Version + "_attempts"} {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			ids, err := query[string](ctx, work, "SELECT message_id FROM "+table)
			require.NotContains(t, ids, id, table)
			return err
		}))
	}
}

func erasureDeletesIDsWithAHash(t *testing.T, b digestBench) {
	// Each function stores m beside the message that has its ID, and returns the ID of its row.
	states := map[string]func(m sent) string{
		"dead": func(m sent) string {
			require.NoError(t, b.buryAsConflict(t.Context(), m))
			return ident.ReusedID(m.key())
		},
		"edited": func(m sent) string {
			require.NoError(t, b.buryAsConflict(t.Context(), m))
			_, err := b.store.EditDead(t.Context(), b.listDead(t)[0].Seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})
			require.NoError(t, err)
			return ident.ReusedID(m.key())
		},
		"retrying in a separate row": func(m sent) string {
			details := m.details()
			details.GeneratedID = true
			details.DeliveredID = m.id
			details.KeyConfirmed = false

			row := m.withID(m.id + "#0123456789ABCDEFGHIJKLMNOP")
			b.postponeWith(t, row, details)
			return row.id
		},
	}

	for state, store := range states {
		for _, selection := range []string{"ID", "tenant"} {
			first := placed.withID(state + ", erased by " + selection).of("customer")
			second := paid.withID(first.id).of("customer")
			b.process(t, first.key())
			rowID := store(second)

			erasure := inbox.Erasure{MessageID: first.id}
			if selection == "tenant" {
				erasure = inbox.Erasure{Tenant: first.tenant}
			}

			_, err := b.store.Erase(t.Context(), erasure)
			require.NoError(t, err)

			require.ErrorIs(t, b.buryAsConflict(t.Context(), second), delivery.ErrDuplicate)
			b.requireNoTrace(t, rowID)
		}
	}

	t.Run("a replay of which only the inbox row is left", func(t *testing.T) {
		replay := paid.key()
		replay.MessageID = ident.ReusedID(paid.key())
		b.process(t, replay)

		_, err := b.store.Erase(t.Context(), inbox.Erasure{MessageID: paid.id})
		require.NoError(t, err)

		b.requireNoTrace(t, replay.MessageID)
	})
}

func erasureKeepsAReusedRowThatIsNeeded(t *testing.T, b digestBench) {
	t.Run("another tenant has the original ID", func(t *testing.T) {
		erased := paid.of("customer")
		b.process(t, placed.of("other").key())
		require.NoError(t, b.buryAsConflict(t.Context(), erased))

		_, err := b.store.Erase(t.Context(), inbox.Erasure{Tenant: erased.tenant})
		require.NoError(t, err)

		require.ErrorIs(t, b.buryAsConflict(t.Context(), erased), delivery.ErrDuplicate)
	})

	t.Run("its replay has reserved an idempotency key", func(t *testing.T) {
		replay := paid.withID("18").key()
		replay.IdempotencyKey = "payment-1"
		replay.MessageID = ident.ReusedID(replay)
		b.process(t, replay)

		_, err := b.store.Erase(t.Context(), inbox.Erasure{MessageID: "18"})
		require.NoError(t, err)

		require.False(t, b.isConflict(t, inbox.Key{Consumer: consumer, MessageID: "19", IdempotencyKey: "payment-1"}))
	})
}

func erasureReachesTheFormerName(t *testing.T, b digestBench) {
	const renamed = "shop/" + consumer
	b.process(t, placed.withID("a").key())
	b.process(t, placed.withID("b").of("customer").key())
	time.Sleep(2 * time.Millisecond) // the rows must precede the rename, and SQLite's clock counts milliseconds

	_, err := inboxtest.Switch(t.Context(), b.store, renamed, consumer)
	require.NoError(t, err)

	for _, e := range []inbox.Erasure{{Consumer: renamed, MessageID: "a"}, {Consumer: renamed, Tenant: "customer"}} {
		_, err := b.store.Erase(t.Context(), e)
		require.NoError(t, err)
	}

	require.Empty(t, b.idsWithDigest(t))
	for _, id := range []string{"a", "b"} {
		requireFound(t, b.store, inbox.Lookup{MessageID: id},
			"processed by consumer billing at T; a redelivery is skipped; its data was erased")
	}
}

func erasureReachesTheIntake(t *testing.T, b digestBench) {
	// The message has another ID and no tenant in its intake.
	inIntake := placed.withID("from the broker").key()
	inIntake.Consumer = "intake"
	b.process(t, inIntake)

	m := placed.of("customer")
	details := delivery.Details{UUID: m.id, Digest: m.key().Digest, NoHook: true,
		Intake: &rowformat.Intake{Consumer: inIntake.Consumer, MessageID: inIntake.MessageID, Retained: true}}
	require.NoError(t, storeapi.InboxOf(b.store).Bury(t.Context(), m.dead(), details))

	_, err := b.store.Erase(t.Context(), inbox.Erasure{Tenant: m.tenant})
	require.NoError(t, err)

	require.Empty(t, b.idsWithDigest(t))
	requireFound(t, b.store, inbox.Lookup{MessageID: inIntake.MessageID},
		"processed by consumer intake at T; a redelivery is skipped; its data was erased")
}

func purgeSuppliesMissingDigests(t *testing.T, b digestBench) {
	dead := []sent{placed.withID("a"), placed.withID("b"), placed.withID("c")}
	retrying := []sent{placed.withID("d"), placed.withID("e"), placed.withID("f")}
	for i := range dead {
		b.bury(t, dead[i])
		b.postpone(t, retrying[i])
	}
	b.bury(t, placed)
	b.removeStoredDigests(t)

	b.process(t, paid.key())
	for _, m := range append(dead, retrying...) {
		b.process(t, m.key())
		require.Equal(t, []inbox.State{inbox.StateHandled}, b.states(t, m.id))
	}

	const pageSize = 2
	_, err := b.store.Purge(t.Context(), inboxstore.Retention{}, pageSize)
	require.NoError(t, err)

	require.Equal(t, []string{"placed"}, b.deadPayloads(t))
	b.requireFailures(t, 1)
}
