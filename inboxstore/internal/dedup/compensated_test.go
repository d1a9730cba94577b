package dedup_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// withDeadHook returns the context of a delivery whose handler has a dead hook.
func withDeadHook(ctx context.Context) context.Context {
	d := delivery.FromContext(ctx)
	if d == nil {
		d = &delivery.Delivery{Context: ctx}
	}
	d.CheckHookRecords(consumer)
	return d
}

// findCompensated returns the ID of the compensated message that m duplicates, or "".
func (f fixture) findCompensated(m inboxfixture.Message) string {
	f.t.Helper()

	dead, err := f.Protocol.FindCompensated(f.t.Context(), m.Key())
	require.NoError(f.t, err)
	if dead == nil {
		return ""
	}
	return dead.Key.MessageID
}

func TestB14_DuplicatesOfCompensatedMessageAreSkipped(t *testing.T) {
	for name, change := range map[string]func(fixture){
		"current row":          func(fixture) {},
		"row without a digest": func(f fixture) { f.Exec(`UPDATE inbox_stored SET digest = NULL`) },
		"row of a former name": func(f fixture) { f.Rename("old") },
	} {
		t.Run(name, func(t *testing.T) {
			aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
				f.Compensate(payment)
				change(f)
				seq := f.Seqs()[0]

				for _, m := range []inboxfixture.Message{payment, resent, conflict} {
					first := begin.expect(withDeadHook(t.Context()), t, m.Key(), inbox.Duplicate)

					require.Equal(t, delivery.First{MessageID: "a", DeadSeq: seq, Conflict: m == conflict}, first)
					require.NotContains(t, f.InboxRows(consumer), m.ID)
					require.Equal(t, "a", f.findCompensated(m))
				}

				begin.expect(withDeadHook(t.Context()), t, inboxfixture.Message{ID: "new"}.Key(), inbox.Fresh)
			})
		})
	}
}

func TestB14_MessageRunsUnlessItHasBothAHookRecordAndADeadLetter(t *testing.T) {
	for name, setup := range map[string]func(fixture){
		"no hook has run": func(f fixture) { f.Bury(payment) },
		"the letter is discarded": func(f fixture) {
			f.Compensate(payment)
			f.Discard()
		},
		"a different message is dead under the record's ID": func(f fixture) {
			f.Compensate(payment)
			f.Discard()
			f.Bury(conflict)
		},
	} {
		t.Run(name, func(t *testing.T) {
			aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
				setup(f)

				require.Empty(t, f.findCompensated(resent))
				begin.expect(withDeadHook(t.Context()), t, resent.Key(), inbox.Fresh)
			})
		})
	}
}

func TestB7_OnlyAReplayRunsBesideACompensatedDuplicate(t *testing.T) {
	for name, test := range map[string]struct {
		store func(fixture)
		want  inbox.Outcome
	}{
		"replay": {want: inbox.Fresh, store: func(f fixture) {
			f.Bury(resent)
			f.Replay()
		}},
		"retry": {want: inbox.Duplicate, store: func(f fixture) { f.Postpone(resent, time.Hour) }},
		"message that has only waited": {want: inbox.Duplicate, store: func(f fixture) {
			f.Postpone(resent, time.Hour)
			f.Exec(`UPDATE inbox_stored SET rejections = 0, last_error = NULL`)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.store(f)
			f.Compensate(payment)
			ctx, claim := f.Deliver(resent)

			dead, err := f.Protocol.FindCompensated(ctx, resent.Key())
			require.NoError(t, err)
			require.Equal(t, test.want == inbox.Duplicate, dead != nil)

			opts := delivery.BeginOptions{Claims: map[string]inbox.Claim{resent.ID: claim}}
			outcomes, err := f.beginBatch(withDeadHook(t.Context()), opts, resent.Key())
			require.NoError(t, err)
			require.Equal(t, []inbox.Outcome{test.want}, outcomes)
		})
	}
}

func TestB14_AcceptedDuplicateFindsTheCompensatedMessage(t *testing.T) {
	f := newFixture(t)
	f.Compensate(payment)
	f.Accept(resent)
	ctx, claim := f.Deliver(resent)

	dead, err := f.Protocol.FindCompensated(ctx, claim.Stored.Key)

	require.NoError(t, err)
	require.Equal(t, &ident.Compensated{Seq: f.Seqs()[0], Key: payment.Key(), Payload: []byte(payment.Payload)}, dead)
}

func TestA15_SuccessIsFoundAlthoughADiscardedMessageHoldsItsKey(t *testing.T) {
	f := newFixture(t)
	third := inboxfixture.Message{ID: "c", Tenant: payment.Tenant, IdempotencyKey: payment.IdempotencyKey}
	f.Compensate(payment)
	f.Discard()
	f.Bury(resent)
	require.Empty(t, f.findCompensated(third))

	require.NoError(t, f.Protocol.StoreSuccess(t.Context(), resent.Key()))

	require.Equal(t, "b", f.findCompensated(third))
}

func TestB7_DeadLettersSayWhetherTheyAreCompensatedOrHaveSucceeded(t *testing.T) {
	f := newFixture(t)
	succeeded := inboxfixture.Message{ID: "succeeded"}
	f.Bury(order)
	f.Compensate(inboxfixture.Message{ID: "compensated"})
	f.Bury(succeeded)
	require.NoError(t, f.Protocol.StoreSuccess(t.Context(), succeeded.Key()))

	for _, id := range []string{order.ID, "compensated", "succeeded"} {
		found := f.Find(id)[0]
		require.Equal(t, id == "compensated", found.Compensated, id)
		require.Equal(t, id == "succeeded", found.Succeeded, id)
	}
}

func TestB14_DuplicateOfEitherOfTwoDeadMessagesWithOneIDIsNoConflict(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Compensate(order)
		dead, details := conflict.Dead()
		dead.MessageID = "a#" + strings.Repeat("0", 26)
		details.GeneratedID = true
		require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

		for i, m := range []inboxfixture.Message{order, conflict} {
			first := begin.expect(withDeadHook(t.Context()), t, m.Key(), inbox.Duplicate)
			require.Equal(t, delivery.First{MessageID: "a", DeadSeq: f.Seqs()[i]}, first)
		}
	})
}

func TestA15_SuccessOfAnotherConsumerSkipsNothing(t *testing.T) {
	f := newFixture(t)
	f.Compensate(payment)
	f.Discard()
	f.Bury(resent)
	require.NoError(t, f.Protocol.StoreSuccess(t.Context(), resent.Key()))

	f.Exec(`UPDATE inbox_stored SET consumer = 'shipping'`)
	f.Bury(inboxfixture.Message{ID: resent.ID})

	require.Empty(t, f.findCompensated(payment))
}
