package accept_test

import (
	"cmp"
	"context"
	"maps"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// A receipt is a broker's message that an intake passes on to the fixture's consumer, its target.
type receipt struct {
	intake           string               // defaults to "capture"
	received, stored inboxfixture.Message // stored defaults to received
	metadata         message.Metadata
	options          delivery.IntakeOptions // without the fields that pass sets
}

var payment = inboxfixture.Message{ID: "m", Payload: "payment"}

// tryPass does what the handler of an intake does in its transaction. It returns why the target has skipped the message.
func tryPass(t *testing.T, in *inboxfixture.Inbox, r receipt) (skip delivery.IntakeSkip, err error) {
	key := r.received.Key()
	key.Consumer = cmp.Or(r.intake, "capture")

	opts := r.options
	opts.Target = inboxfixture.Consumer
	opts.Intake = rowformat.Intake{
		Consumer: key.Consumer, MessageID: key.MessageID, Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey, Digest: key.Digest,
	}
	opts.ScopedKey = opts.Intake.ScopedKey("", 0)
	opts.IntakeRowIsProcessed = true
	opts.Skipped = &skip

	envelope := cmp.Or(r.stored, r.received).Envelope()
	maps.Copy(envelope.Message.Metadata, r.metadata)

	err = in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		outcome, err := in.Store.TryBegin(ctx, key)
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome, "the intake itself must not skip the message")

		_, err = in.Store.Accept(delivery.WithIntake(ctx, opts), envelope)
		return err
	})
	return skip, err
}

func pass(t *testing.T, in *inboxfixture.Inbox, r receipt) delivery.IntakeSkip {
	t.Helper()

	skip, err := tryPass(t, in, r)
	require.NoError(t, err)
	return skip
}

// killAll marks the stored messages as dead, which frees their IDs and keys in the intakes and in the target.
func killAll(t *testing.T, in *inboxfixture.Inbox) {
	exec(t, in, `UPDATE inbox_stored SET state = 'dead', finished_at = 1, last_error = 'failed'; DELETE FROM inbox_messages`)
}

func hasIntakeRow(t *testing.T, in *inboxfixture.Inbox, intake string) bool {
	return count(t, in, "inbox_messages WHERE consumer = '"+intake+"'") > 0
}

// headerOf returns the intake that the last stored row names.
func headerOf(t *testing.T, in *inboxfixture.Inbox) *rowformat.Intake {
	t.Helper()

	var id, metadata string
	require.NoError(t, in.DB.QueryRow(`SELECT message_id, metadata FROM inbox_stored ORDER BY seq DESC`).Scan(&id, &metadata))
	_, origin := rowformat.Parse(inboxfixture.Consumer, id, nil, metadata)
	require.NotNil(t, origin.Intake)
	return origin.Intake
}

func TestB18_IntakeStoresItsMessageWithAHeader(t *testing.T) {
	in := inboxfixture.New(t)

	skip := pass(t, in, receipt{received: payment, metadata: message.Metadata{"binary\x00": "\xff"}})

	require.Zero(t, skip)
	require.Equal(t, []string{"m accepted payment"}, storedRows(t, in))
	require.Equal(t, &rowformat.Intake{Consumer: "capture", MessageID: "m", Digest: payment.Key().Digest}, headerOf(t, in))
	require.True(t, hasIntakeRow(t, in, "capture"))
}

func TestB18_IntakeOptionsApplyOnlyToTheTarget(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(payment)
	ctx := delivery.WithIntake(t.Context(), delivery.IntakeOptions{Target: "shipping"})

	verdicts, _ := acceptAll(ctx, in, inboxfixture.Message{ID: "m", Payload: "different"})

	require.Equal(t, []string{"conflict"}, verdicts)
	require.Equal(t, []string{"m accepted payment"}, storedRows(t, in))
}

// If the original can still die, the intake must let the message pass again.
func TestB18_IntakeKeepsItsRowOnlyForADuplicateOfAProcessedMessage(t *testing.T) {
	processAndErase := func(t *testing.T, in *inboxfixture.Inbox) {
		in.Process(payment)
		_, err := in.Store.Erase(t.Context(), inbox.Erasure{MessageID: "m"})
		require.NoError(t, err)
	}
	processWithoutDigest := func(t *testing.T, in *inboxfixture.Inbox) {
		exec(t, in, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'm')`)
	}

	for name, test := range map[string]struct {
		original             func(*testing.T, *inboxfixture.Inbox)
		idempotencyKey       string
		keepsRow, unverified bool
	}{
		"processed":                  {original: func(_ *testing.T, in *inboxfixture.Inbox) { in.Process(payment) }, keepsRow: true},
		"processed without its key":  {original: func(_ *testing.T, in *inboxfixture.Inbox) { in.Process(payment) }, idempotencyKey: "key"},
		"processed without a digest": {original: processWithoutDigest, keepsRow: true, unverified: true},
		"pending":                    {original: func(_ *testing.T, in *inboxfixture.Inbox) { in.Accept(payment) }},
		"erased":                     {original: processAndErase},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			test.original(t, in)
			before := storedRows(t, in)
			duplicate := payment
			duplicate.IdempotencyKey = test.idempotencyKey

			skip := pass(t, in, receipt{received: duplicate})

			require.Equal(t, delivery.IntakeSkip{First: delivery.First{MessageID: "m"}, Unverified: test.unverified}, skip)
			require.Equal(t, before, storedRows(t, in))
			require.Equal(t, test.keepsRow, hasIntakeRow(t, in, "capture"))
		})
	}
}

func TestB18_CollidingMessageOfAnotherIntakeBecomesADeadLetter(t *testing.T) {
	keyed := inboxfixture.Message{ID: "m", Payload: "payment", IdempotencyKey: "order"}
	otherPayload := inboxfixture.Message{ID: "m", Payload: "payout"}
	step := message.Metadata{"step": "payout"}

	for name, test := range map[string]struct {
		first      inboxfixture.Message
		firstDies  bool
		later      receipt
		isConflict bool
		rows       []string
	}{
		"the same message": {
			first: payment, later: receipt{received: payment},
			rows: []string{"m accepted payment"},
		},
		"another payload": {
			first: payment, later: receipt{received: otherPayload},
			isConflict: true, rows: []string{"m accepted payment", "reused dead payout"},
		},
		"another payload, if the handler accepts conflicts": {
			first: payment, later: receipt{received: otherPayload, options: delivery.IntakeOptions{SkipsConflicts: true}},
			isConflict: true, rows: []string{"m accepted payment"},
		},
		"other metadata": {
			first: payment, later: receipt{received: payment, metadata: step},
			isConflict: true, rows: []string{"m accepted payment", "reused dead payment"},
		},
		"another payload with the same key": {
			first: keyed, later: receipt{received: inboxfixture.Message{ID: "other", Payload: "payout", IdempotencyKey: "order"}},
			isConflict: true, rows: []string{"m accepted payment", "reused dead payout"},
		},
		"other metadata than a dead letter": {
			first: payment, firstDies: true, later: receipt{received: payment, metadata: step},
			isConflict: true, rows: []string{"m dead payment", "reused dead payment"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			pass(t, in, receipt{received: test.first})
			if test.firstDies {
				killAll(t, in)
			}
			test.later.intake = "payout"

			skip := pass(t, in, test.later)

			require.Equal(t, delivery.First{MessageID: "m", Conflict: test.isConflict}, skip.First)
			require.Equal(t, test.rows, storedRows(t, in))
			require.False(t, hasIntakeRow(t, in, "payout"))
			require.Zero(t, count(t, in, "inbox_stored WHERE message_id <> 'm' AND idempotency_key IS NOT NULL"), "a replay would be skipped")
			if len(test.rows) > 1 {
				require.False(t, headerOf(t, in).HasRow(), "a replay must not change the intake's row")
			}
		})
	}
}

func TestB18_StepsThatDifferOnlyInTheirMetadataGetSeparateDeadLetters(t *testing.T) {
	in := inboxfixture.New(t)
	pass(t, in, receipt{received: payment})

	for _, step := range []string{"payout", "refund"} {
		pass(t, in, receipt{intake: "later steps", received: payment, metadata: message.Metadata{"step": step}})
	}

	require.Equal(t, []string{"m accepted payment", "reused dead payment", "reused dead payment"}, storedRows(t, in))
}

func TestB18_ConflictIsNotStoredAgainAfterItsReplay(t *testing.T) {
	in := inboxfixture.New(t)
	pass(t, in, receipt{received: payment})
	conflict := receipt{intake: "payout", received: inboxfixture.Message{ID: "m", Payload: "payout"}}
	pass(t, in, conflict)
	_, err := in.Store.ReplayDead(t.Context(), in.Find("m")[1].Seq)
	require.NoError(t, err)

	pass(t, in, conflict)

	require.Equal(t, []string{"m accepted payment", "reused accepted payout"}, storedRows(t, in))
}

// The intake's function can build another payload in each run, as encryption does.
func TestB18_DuplicateInTheIntakeIsNoConflictInTheTarget(t *testing.T) {
	in := inboxfixture.New(t)
	pass(t, in, receipt{received: payment, stored: inboxfixture.Message{ID: "m", Payload: "ciphertext 1"}})
	exec(t, in, `DELETE FROM inbox_messages WHERE consumer = 'capture'`)

	skip := pass(t, in, receipt{received: payment, stored: inboxfixture.Message{ID: "m", Payload: "ciphertext 2"}})

	require.Equal(t, delivery.First{MessageID: "m"}, skip.First)
	require.Equal(t, []string{"m accepted ciphertext 1"}, storedRows(t, in))
}

func TestB18_IntakeReplacesOnlyTheDeadLetterOfAResend(t *testing.T) {
	encrypted := inboxfixture.Message{ID: "m", Payload: "ciphertext"}
	prefixed := inboxfixture.Message{ID: "capture/m", Payload: "payment"}
	corrected := inboxfixture.Message{ID: "m", Payload: "corrected"}
	ordered := delivery.IntakeOptions{AckIfStoredUnchanged: true}

	for name, test := range map[string]struct {
		passedNoIntake bool
		later          receipt
		rows           []string
		mustRun        int
	}{
		"a resend":                        {later: receipt{received: payment}, rows: []string{"m accepted payment"}, mustRun: 1},
		"a resend with another payload":   {later: receipt{received: payment, stored: encrypted}, rows: []string{"m accepted ciphertext"}, mustRun: 1},
		"a resend with a prefixed ID":     {later: receipt{received: payment, stored: prefixed}, rows: []string{"capture/m accepted payment"}, mustRun: 1},
		"a resend through another intake": {later: receipt{intake: "payout", received: payment}, rows: []string{"m accepted payment"}, mustRun: 1},
		"a resend of a message from before the intake": {
			passedNoIntake: true, later: receipt{received: payment, stored: encrypted}, rows: []string{"m accepted ciphertext"}, mustRun: 1,
		},
		"a different message": {later: receipt{received: corrected}, rows: []string{"reused dead payment", "m accepted corrected"}},
		"a different message than one from before the intake": {
			passedNoIntake: true, later: receipt{received: corrected}, rows: []string{"reused dead payment", "m accepted corrected"},
		},
		"another intake's message with a prefixed ID": {
			later: receipt{intake: "payout", received: payment, stored: prefixed}, rows: []string{"m dead payment", "capture/m accepted payment"},
		},
		"a redelivery that must keep the order": {
			later: receipt{received: payment, options: ordered, metadata: message.Metadata{"added": "on the way"}}, rows: []string{"m dead payment"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			if test.passedNoIntake {
				in.Bury(payment)
			} else {
				pass(t, in, receipt{received: payment})
				killAll(t, in)
			}

			pass(t, in, test.later)

			require.Equal(t, test.rows, storedRows(t, in))
			require.Equal(t, test.mustRun, count(t, in, "inbox_stored WHERE state = 'accepted' AND must_run"))
			isStored := count(t, in, "inbox_stored WHERE state = 'accepted'") > 0
			require.Equal(t, isStored, hasIntakeRow(t, in, cmp.Or(test.later.intake, "capture")))
		})
	}
}

func TestB14_IntakeSkipsTheResendOfACompensatedMessage(t *testing.T) {
	for _, intake := range []string{"capture", "payout"} {
		t.Run("through "+intake, func(t *testing.T) {
			in := inboxfixture.New(t)
			pass(t, in, receipt{received: payment})
			killAll(t, in)
			inboxtest.Outcome{Compensated: true}.Record(t, in.DB.DB, inboxfixture.Consumer, "m")

			skip := pass(t, in, receipt{intake: intake, received: payment})

			require.Equal(t, delivery.First{MessageID: "m", DeadSeq: in.Find("m")[0].Seq}, skip.First)
			require.Equal(t, []string{"m dead payment"}, storedRows(t, in))
			require.False(t, hasIntakeRow(t, in, intake))
		})
	}
}

func TestB18_HeaderRecordsThatTheIntakeHasRunTheDeadHook(t *testing.T) {
	in := inboxfixture.New(t)
	inboxtest.Outcome{Compensated: true}.Record(t, in.DB.DB, "capture", "hooked")

	for id, hooked := range map[string]bool{"hooked": true, "other": false} {
		pass(t, in, receipt{received: inboxfixture.Message{ID: id}, options: delivery.IntakeOptions{DeadHookMayHaveRun: true}})

		require.Equal(t, hooked, headerOf(t, in).Hooked, id)
	}
}

// The target's handler has not run, so the intake's success must not suppress the dead hook.
func TestB18_LeasedIntakeForgetsItsStoredSuccess(t *testing.T) {
	in := inboxfixture.New(t)
	inboxtest.Outcome{Succeeded: true}.Record(t, in.DB.DB, "capture", "m")

	pass(t, in, receipt{received: payment, options: delivery.IntakeOptions{CompletesLease: true}})

	require.Zero(t, count(t, in, "inbox_messages WHERE had_success"))
}

// A message that is on its way back to the broker would be lost if the target skipped it as a duplicate of itself.
func TestB18_IntakeWaitsForAnOriginalThatIsLeavingTheTarget(t *testing.T) {
	in := inboxfixture.New(t)
	pass(t, in, receipt{received: payment})
	exec(t, in, `UPDATE inbox_stored SET state = 'leased', lease_token = 'token', lease_owner = 'host', lease_until = 1`)

	_, err := tryPass(t, in, receipt{intake: "payout", received: payment})
	require.NoError(t, err, "the original still has its row in the intake")

	exec(t, in, `DELETE FROM inbox_messages WHERE consumer = 'capture'`)
	for _, intake := range []string{"capture", "payout"} {
		_, err := tryPass(t, in, receipt{intake: intake, received: payment})
		require.ErrorIs(t, err, delivery.ErrLastAttemptUnfinished, intake)
	}
}

func TestB18_IntakeThatChangesTheTenantReservesTheOriginalKey(t *testing.T) {
	withKey := func(id, tenant string) inboxfixture.Message {
		return inboxfixture.Message{ID: id, Payload: "p", Tenant: tenant, IdempotencyKey: "key"}
	}
	moved := receipt{received: withKey("m", "acme"), stored: withKey("m", "provider")}

	t.Run("a later duplicate is skipped, but not a message of the new tenant", func(t *testing.T) {
		in := inboxfixture.New(t)

		pass(t, in, moved)

		require.True(t, headerOf(t, in).Scoped)
		require.Equal(t, inbox.Duplicate, in.Process(withKey("resend", "acme")))
		require.Equal(t, inbox.Fresh, in.Process(withKey("unrelated", "provider")))
	})

	t.Run("an earlier message with the key is the original", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Process(withKey("earlier", "acme"))

		skip := pass(t, in, moved)

		require.Equal(t, "earlier", skip.First.MessageID)
		require.Empty(t, storedRows(t, in))
	})

	t.Run("a skipped message reserves nothing", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Accept(inboxfixture.Message{ID: "m", Payload: "p"})

		pass(t, in, moved)

		require.Equal(t, inbox.Fresh, in.Process(withKey("later", "acme")))
	})

	t.Run("the reservation is no original for another intake", func(t *testing.T) {
		in := inboxfixture.New(t)
		pass(t, in, moved)

		skip := pass(t, in, receipt{intake: "payout", received: withKey("other", "acme")})

		require.Zero(t, skip)
		require.Equal(t, []string{"m accepted p", "other accepted p"}, storedRows(t, in))
	})
}
