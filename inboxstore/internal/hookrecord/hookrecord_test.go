package hookrecord_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// viaIntake is the identity of a message in an intake.
var viaIntake = rowformat.Intake{Consumer: "intake", MessageID: "received"}

func (f fixture) succeed(ctx context.Context, m inboxfixture.Message) {
	f.t.Helper()
	require.NoError(f.t, f.Protocol.StoreSuccess(ctx, m.Key()))
}

// records describes the hook records of a consumer, as in "a compensated succeeded".
func (f fixture) records(name string) []string {
	f.t.Helper()
	return f.Column(`
		SELECT message_id || iif(hook_skipped IS TRUE, '', ' compensated') || iif(had_success IS TRUE, ' succeeded', '')
		FROM inbox_messages WHERE consumer = ? ORDER BY message_id`, rowformat.DeadHookConsumer(name))
}

func (f fixture) buryWithHook(m inboxfixture.Message, hook delivery.DeadHook) error {
	dead, details := m.Dead()
	details.Hook = hook
	return f.Protocol.Inbox.Bury(f.t.Context(), dead, details)
}

func TestA15_B14_SuccessForbidsTheHookOfTheMessageAndItsDuplicates(t *testing.T) {
	f := newFixture(t)
	hook := func(context.Context, inbox.Dead) error { return nil }

	f.succeed(t.Context(), payment)

	require.ErrorIs(t, f.buryWithHook(payment, hook), delivery.ErrHadSuccess)
	require.ErrorIs(t, f.buryWithHook(resent, hook), delivery.ErrHadSuccess)
	require.NoError(t, f.buryWithHook(inboxfixture.Message{ID: "unrelated"}, hook))
}

func TestA15_SuccessMarksTheRecordsOfTheMessage(t *testing.T) {
	reused := inboxfixture.Message{ID: ident.ReusedID(order.Key())}

	for name, test := range map[string]struct {
		before    func(fixture)
		succeeded inboxfixture.Message
		want      []string
	}{
		"new":               {before: func(fixture) {}, succeeded: order, want: []string{"a succeeded"}},
		"again":             {before: func(f fixture) { f.succeed(f.t.Context(), order) }, succeeded: order, want: []string{"a succeeded"}},
		"compensated":       {before: func(f fixture) { f.Compensate(order) }, succeeded: order, want: []string{"a compensated succeeded"}},
		"dead duplicate":    {before: func(f fixture) { f.Bury(resent) }, succeeded: payment, want: []string{"a succeeded", "b succeeded"}},
		"processed":         {before: func(f fixture) { f.Process(order) }, succeeded: order},
		"reused- row":       {before: func(f fixture) { f.Bury(reused) }, succeeded: reused, want: []string{reused.ID + " succeeded"}},
		"erased reused- ID": {before: func(fixture) {}, succeeded: reused},
		"a discarded duplicate holds the key": {succeeded: resent, want: []string{"a compensated", "b succeeded"}, before: func(f fixture) {
			f.Compensate(payment)
			f.Discard()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.before(f)

			f.succeed(t.Context(), test.succeeded)

			require.Equal(t, test.want, f.records(consumer))
		})
	}
}

func TestB18_SuccessIsSharedWithTheIntakeUntilTheDiscard(t *testing.T) {
	for sibling, want := range map[bool][]string{false: {"received succeeded"}, true: nil} {
		f := newFixture(t)
		from := viaIntake
		from.Sibling = sibling
		f.AcceptFromIntake(order, from)
		ctx, _ := f.Deliver(order)

		f.succeed(ctx, order)
		require.Equal(t, want, f.records(from.Consumer))

		f.Exec(`UPDATE inbox_stored SET lease_until = 1`)
		f.GiveUp()
		f.Discard()
		require.Empty(t, f.records(from.Consumer))
	}
}

func TestA15_SuccessIsStoredWhereTheRowIs(t *testing.T) {
	source, handlers := newFixture(t), newFixture(t)
	source.Accept(order)
	ctx, _ := source.Deliver(order)

	handlers.succeed(ctx, order)

	require.Equal(t, []string{"a succeeded"}, source.records(consumer))
	require.Empty(t, handlers.records(consumer))
}

func TestA15_DiscardForgetsASuccessButNoCommittedHook(t *testing.T) {
	for name, test := range map[string]struct {
		before func(fixture)
		want   []string
	}{
		"dead":        {before: func(f fixture) { f.Bury(order) }},
		"compensated": {before: func(f fixture) { f.Compensate(order) }, want: []string{"a compensated"}},
		"another row has the ID": {want: []string{"a succeeded"}, before: func(f fixture) {
			f.Postpone(conflict, time.Hour)
			require.NoError(f.t, f.Protocol.Bury(f.t.Context(), inbox.Dead{Consumer: consumer, MessageID: order.ID}))
		}},
		"a copy is retrying": {want: []string{"a succeeded"}, before: func(f fixture) {
			f.Bury(order)
			copied := inboxfixture.Message{ID: "a#" + strings.Repeat("0", 26)}
			details := delivery.Details{Broker: true, GeneratedID: true}
			_, _, err := f.Protocol.Inbox.Postpone(f.t.Context(), copied.Postponed(), inboxfixture.AnHour, details)
			require.NoError(f.t, err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.before(f)
			f.succeed(t.Context(), order)

			f.Discard()

			require.Equal(t, test.want, f.records(consumer))
		})
	}
}

func TestA15_GiveUpMovesSuccessesOutOfTheFailureCounts(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	f.Exec(`UPDATE inbox_failures SET had_success = 1`)
	f.Postpone(resent, time.Hour)

	f.GiveUp()

	require.Equal(t, []string{"a succeeded"}, f.records(consumer))
}

func TestB14_HookCommitsOnceAlsoAcrossARename(t *testing.T) {
	f := newFixture(t)
	require.True(t, f.Compensate(payment))
	require.False(t, f.Compensate(resent))

	f.Rename("old")

	require.False(t, f.Compensate(resent))
	require.True(t, f.Compensate(inboxfixture.Message{ID: "unrelated"}))
}

func TestB14_HookSparesAnEstimatedKeyThatIsProcessed(t *testing.T) {
	for name, test := range map[string]struct {
		processed inboxfixture.Message
		renamed   bool
		wantHook  bool
	}{
		"current name": {processed: payment},
		"former name":  {processed: payment, renamed: true},
		"another key":  {processed: order, renamed: true, wantHook: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Process(test.processed)
			if test.renamed {
				f.Rename("old")
			}
			dead, details := resent.Dead()
			details.KeyConfirmed = false
			var ran bool
			details.Hook = func(context.Context, inbox.Dead) error {
				ran = true
				return nil
			}

			require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

			require.Equal(t, test.wantHook, ran)
		})
	}
}

func TestB14_RecordShowsHowAHookHasEndedItsTransaction(t *testing.T) {
	// The DELETE stands for a ROLLBACK that the driver does not notice.
	for statement, wantDead := range map[string]bool{"COMMIT; BEGIN": true, "DELETE FROM inbox_messages": false} {
		t.Run(statement, func(t *testing.T) {
			f := newFixture(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			dead, details := order.Dead()
			details.Hook = func(ctx context.Context, _ inbox.Dead) error {
				tx, err := uow.Tx[*sql.Tx](ctx)
				require.NoError(t, err)
				_, err = tx.ExecContext(ctx, statement)
				if wantDead { // the commit must be found although the caller has given up
					cancel()
				}
				return err
			}

			err := f.Protocol.Inbox.Bury(ctx, dead, details)

			var hookErr delivery.DeadHookError
			require.ErrorAs(t, err, &hookErr)
			require.Equal(t, wantDead, hookErr.Committed)
			require.Equal(t, wantDead, len(f.Stored()) == 1)
		})
	}
}

func TestB18_CompletionOfALeasedIntakeForgetsItsSuccess(t *testing.T) {
	f := newFixture(t)
	require.NoError(t, f.Protocol.StoreSuccess(t.Context(), viaIntake.Key()))

	f.AcceptAsIntake(order, delivery.IntakeOptions{Intake: viaIntake, CompletesLease: true})

	require.Empty(t, f.records(viaIntake.Consumer))
}
