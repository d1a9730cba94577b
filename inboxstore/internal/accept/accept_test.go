package accept_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

func count(t *testing.T, in *inboxfixture.Inbox, rows string) (n int) {
	t.Helper()

	require.NoError(t, in.DB.QueryRowContext(t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// storedRows describes the stored rows in order, as "ID STATE PAYLOAD". Each "reused-" ID becomes "reused".
func storedRows(t *testing.T, in *inboxfixture.Inbox) []string {
	t.Helper()

	var rows string
	require.NoError(t, in.DB.QueryRowContext(t.Context(), `SELECT coalesce(group_concat(
		iif(message_id LIKE 'reused-%', 'reused', message_id) || ' ' || state || ' ' || payload, ';' ORDER BY seq), '')
		FROM inbox_stored`).Scan(&rows))
	return strings.FieldsFunc(rows, func(r rune) bool { return r == ';' })
}

// acceptAll accepts messages in one call, and returns "accepted", "duplicate" or "conflict" for each.
func acceptAll(ctx context.Context, in *inboxfixture.Inbox, messages ...inboxfixture.Message) (verdicts []string, err error) {
	var envelopes []inboxstore.Envelope
	for _, m := range messages {
		envelopes = append(envelopes, m.Envelope())
	}

	results, err := in.Store.AcceptOwn(ctx, envelopes...)
	for _, r := range results {
		switch {
		case r.Conflict:
			verdicts = append(verdicts, "conflict")
		case r.Outcome == inboxstore.Accepted:
			verdicts = append(verdicts, "accepted")
		default:
			verdicts = append(verdicts, "duplicate")
		}
	}
	return verdicts, err
}

// compensate stores m as dead, with a dead hook that commits.
func compensate(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
	t.Helper()

	dead, details := m.Dead()
	details.NoHook = false
	details.Hook = func(context.Context, inbox.Dead) error { return nil }
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
}

func TestB1_DuplicatesAreReportedInInputOrder(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "pending", Payload: "p"})
	in.Process(inboxfixture.Message{ID: "processed"})

	verdicts, err := acceptAll(t.Context(), in,
		inboxfixture.Message{ID: "processed"},
		inboxfixture.Message{ID: "new", Payload: "n"},
		inboxfixture.Message{ID: "pending", Payload: "p"},
	)

	require.NoError(t, err)
	require.Equal(t, []string{"duplicate", "accepted", "duplicate"}, verdicts)
	require.Equal(t, []string{"pending accepted p", "new accepted n"}, storedRows(t, in))
}

func TestB1_InvalidEnvelopeStoresNothing(t *testing.T) {
	in := inboxfixture.New(t, inboxstore.MaxPayload(1))

	_, err := acceptAll(t.Context(), in, inboxfixture.Message{ID: "valid"}, inboxfixture.Message{ID: "m", Payload: "too long"})

	require.ErrorIs(t, err, outboxstore.ErrInvalid)
	require.Empty(t, storedRows(t, in))
}

func TestB11_ResendReplacesItsDeadLetter(t *testing.T) {
	in := inboxfixture.New(t)
	m := inboxfixture.Message{ID: "m", Payload: "payment"}
	in.Bury(m)

	verdicts, err := acceptAll(t.Context(), in, m, m)

	require.NoError(t, err)
	require.Equal(t, []string{"accepted", "duplicate"}, verdicts)
	require.Equal(t, []string{"m accepted payment"}, storedRows(t, in))
	require.Equal(t, 1, count(t, in, "inbox_stored WHERE must_run"), "the only copy must not be dropped as ignored")
}

func TestB11_DifferentMessageMovesTheDeadLetterToAReusedID(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "m", Payload: "first"})

	result := in.Accept(inboxfixture.Message{ID: "m", Payload: "second"})

	require.Equal(t, inboxstore.Accepted, result.Outcome)
	require.Equal(t, []string{"reused dead first", "m accepted second"}, storedRows(t, in))
	require.Zero(t, count(t, in, "inbox_stored WHERE must_run AND message_id = 'm'"))
}

func TestB4_ResendKeepsItsPlaceInTheOrderOfItsCall(t *testing.T) {
	in := inboxfixture.New(t)
	withKey := func(id string) inboxfixture.Message {
		return inboxfixture.Message{ID: id, Payload: "p", OrderingKey: "k"}
	}
	in.Bury(withKey("second"))

	verdicts, err := acceptAll(t.Context(), in, withKey("first"), withKey("second"), withKey("third"))

	require.NoError(t, err)
	require.Equal(t, []string{"accepted", "accepted", "accepted"}, verdicts)
	require.Equal(t, []string{"first accepted p", "second accepted p", "third accepted p"}, storedRows(t, in))
}

func TestB14_CompensatedMessageKeepsItsID(t *testing.T) {
	in := inboxfixture.New(t)
	m := inboxfixture.Message{ID: "m", Payload: "payment"}
	compensate(t, in, m)
	deadSeq := in.Find("m")[0].Seq

	t.Run("a resend is a duplicate", func(t *testing.T) {
		ctx, firsts := delivery.WithFirsts(t.Context())

		results, err := in.Store.AcceptOwn(ctx, m.Envelope())

		require.NoError(t, err)
		require.NotEqual(t, inboxstore.Accepted, results[0].Outcome)
		require.Equal(t, deadSeq, results[0].Seq)
		require.Equal(t, "payment", string(results[0].Envelope.Message.Payload))
		require.Equal(t, deadSeq, firsts.Of(inbox.Key{Consumer: inboxfixture.Consumer, MessageID: "m"}).DeadSeq)
	})

	t.Run("a different message is a conflict", func(t *testing.T) {
		verdicts, err := acceptAll(t.Context(), in, inboxfixture.Message{ID: "m", Payload: "different"})

		require.ErrorIs(t, err, outboxstore.ErrConflict)
		require.Equal(t, []string{"conflict"}, verdicts)
	})

	require.Equal(t, []string{"m dead payment"}, storedRows(t, in))
	require.Zero(t, count(t, in, "inbox_messages WHERE consumer = 'billing'"))
}

func TestB1_MessagesOfTheFormerNameAreKnown(t *testing.T) {
	in := inboxfixture.New(t)
	in.Process(inboxfixture.Message{ID: "processed", Payload: "p", Tenant: "acme", IdempotencyKey: "key"})
	in.Process(inboxfixture.Message{ID: "reused", Payload: "first"})
	exec(t, in, `UPDATE inbox_messages SET consumer = 'shop/billing', recorded_at = recorded_at - 1000000`)
	_, err := inboxtest.Switch(t.Context(), in.Store, inboxfixture.Consumer, "shop/billing")
	require.NoError(t, err)
	resend := inboxfixture.Message{ID: "resend", Tenant: "acme", IdempotencyKey: "key"}

	verdicts, err := acceptAll(t.Context(), in,
		resend,
		inboxfixture.Message{ID: "new", Payload: "n"},
		inboxfixture.Message{ID: "reused", Payload: "second"},
	)

	require.ErrorIs(t, err, outboxstore.ErrConflict)
	require.Equal(t, []string{"duplicate", "accepted", "conflict"}, verdicts)
	require.Equal(t, []string{"new accepted n"}, storedRows(t, in))

	original := in.Accept(resend).Envelope
	require.Equal(t, []string{"processed", "acme", "key"}, []string{original.Message.UUID, original.Tenant, original.IdempotencyKey})
}
