package ignored_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// postponeAfterHandler stores a retry of a message whose handler has failed.
func (f fixture) postponeAfterHandler(m inboxfixture.Message) {
	f.t.Helper()

	details := inboxtest.BrokerDetails()
	details.FailedInHandler = true
	_, _, err := f.Protocol.Inbox.Postpone(f.t.Context(), m.Postponed(), inboxfixture.AnHour, details)
	require.NoError(f.t, err)
}

func TestB7_HistorySaysWhetherThisMessageMustRun(t *testing.T) {
	failInHandler := func(f fixture) { f.Fail(f.t.Context(), payment, delivery.Details{FailedInHandler: true}) }
	otherContent := payment
	otherContent.Payload = "other"
	otherTenant := payment
	otherTenant.Tenant = "other"

	for name, test := range map[string]struct {
		setup func(fixture)
		want  delivery.History
	}{
		"new":                       {setup: func(fixture) {}},
		"failed in its handler":     {setup: failInHandler, want: delivery.History{MustRun: true, HasCount: true}},
		"failed before its handler": {setup: func(f fixture) { f.Postpone(payment, time.Hour) }, want: delivery.History{HasCount: true}},
		"dead":                      {setup: func(f fixture) { f.Bury(payment) }, want: delivery.History{MustRun: true}},
		"dead, and then failed before its handler": {want: delivery.History{MustRun: true, HasCount: true}, setup: func(f fixture) {
			f.Bury(payment)
			f.Postpone(payment, 0)
		}},
		"dead without a digest": {want: delivery.History{MustRun: true}, setup: func(f fixture) {
			f.Bury(payment)
			f.Exec(`UPDATE inbox_stored SET digest = NULL`)
		}},
		"other content is retrying":  {setup: func(f fixture) { f.postponeAfterHandler(otherContent) }},
		"another tenant is retrying": {setup: func(f fixture) { f.postponeAfterHandler(otherTenant) }},
		"other content is dead without a digest": {setup: func(f fixture) {
			f.Bury(otherContent)
			f.Exec(`UPDATE inbox_stored SET digest = NULL`)
		}},
		"failed beside other dead content": {want: delivery.History{MustRun: true, HasCount: true}, setup: func(f fixture) {
			f.Bury(otherContent)
			failInHandler(f)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			history, err := f.Protocol.ReadHistory(t.Context(), payment.Key())

			require.NoError(t, err)
			require.Equal(t, test.want, history)
		})
	}
}

func TestD4_HistoryIsReadOnTheConnectionOfTheTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.DB.SetMaxOpenConns(1)
		f.Bury(order)

		require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
			history, err := f.Protocol.ReadHistory(ctx, order.Key())
			require.True(t, history.MustRun)
			return err
		}))
	})
}

func TestB7_DroppedMessagesLeaveNoRecord(t *testing.T) {
	f := newFixture(t)
	fresh := inboxfixture.Message{ID: "fresh"}
	handled := inboxfixture.Message{ID: "handled"}
	failed := inboxfixture.Message{ID: "failed"}
	f.postponeAfterHandler(failed)
	f.AcceptFromIntake(order, rowformat.Intake{Consumer: "intake", MessageID: "a"})
	_, accepted := f.Deliver(order)
	ignored := []inbox.Key{fresh.Key(), accepted.Stored.Key, failed.Key()}

	var histories []delivery.History
	err := f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := f.Protocol.TryBeginBatch(ctx, append(ignored, handled.Key()))
		require.NoError(t, err)

		const anyHandlerRan = true
		histories, err = f.Protocol.DropIgnored(ctx, ignored, anyHandlerRan)
		return err
	})

	require.NoError(t, err)
	require.Equal(t, []delivery.History{{}, {}, {MustRun: true, HasCount: true}}, histories)
	require.Equal(t, []string{"handled"}, f.Column(`SELECT message_id FROM inbox_messages`))
	require.Equal(t, []string{"retry failed accepted"}, f.Stored())
}
