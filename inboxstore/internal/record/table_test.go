package record_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// buryFromApplication stores m as dead in the main queue, without passing through the retry queue.
func (f fixture) buryFromApplication(m inboxfixture.Message) {
	f.t.Helper()

	dead, details := m.Dead()
	details.Origin = rowformat.Origin{}
	require.NoError(f.t, f.Protocol.Inbox.Bury(f.t.Context(), dead, details))
}

func TestB11_DeadRowHoldsTheWholeMessage(t *testing.T) {
	f := newFixture(t)
	dead, details := payment.Dead()
	dead.Metadata = map[string]string{"trace": "1"}
	details.Origin = rowformat.Origin{Invalid: "no ID"}
	details.OrderingKey = "account"
	details.ContentType = "text/plain"
	details.Source = "shop"
	details.OccurredAt = time.UnixMicro(42)

	require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

	require.Equal(t, []string{"orders payment acme k account text/plain shop 42 failed 1"}, f.Column(`
		SELECT concat_ws(' ', topic, payload, tenant_id, idempotency_key, ordering_key, content_type, source, occurred_at, last_error, rejections)
		FROM inbox_stored`))

	stored, err := f.Protocol.ReadCopy(t.Context(), payment.Key())
	require.NoError(t, err)
	require.Equal(t, payment.Key(), stored.Key)
	require.Equal(t, message.Metadata{"trace": "1"}, stored.Message.Metadata)
	require.Empty(t, stored.Invalid)
}

func TestB11_LookupFindsARetryOrElseADeadRow(t *testing.T) {
	for name, test := range map[string]struct {
		setup func(fixture)
		want  inbox.Key
	}{
		"accepted":      {setup: func(f fixture) { f.Accept(order) }},
		"empty payload": {setup: func(f fixture) { f.Bury(inboxfixture.Message{ID: "a"}) }, want: inboxfixture.Message{ID: "a"}.Key()},
		"both": {want: order.Key(), setup: func(f fixture) {
			f.Postpone(order, time.Hour)
			f.buryFromApplication(conflict)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			stored, err := f.Protocol.ReadCopy(t.Context(), order.Key())

			require.NoError(t, err)
			require.Equal(t, test.want, stored.Key)
			require.Equal(t, test.want.MessageID != "", stored.Message != nil)
		})
	}
}

func TestB6_HandlerWithoutRetriesCountsOnlyTheCopyOfADueRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Postpone(order, time.Hour)
		details := inboxtest.BrokerDetails()
		details.BrokerMessage = new(order.Postponed())
		details.SkipsStored = true

		_, err := f.Protocol.Inbox.Fail(t.Context(), inboxfixture.FailureOf(order), details)
		require.ErrorIs(t, err, delivery.ErrAlreadyStored)

		time.Sleep(time.Hour)
		require.Equal(t, 2, f.Fail(t.Context(), order, details))
	})
}

func TestB4_RowIsLockedOnlyWithItsCurrentLease(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	lost, _ := f.Deliver(order)
	current, _ := f.Deliver(order)
	dead, details := order.Dead()

	f.GiveUp()
	require.ErrorIs(t, f.Protocol.Inbox.Bury(lost, dead, details), inbox.ErrInFlight)
	require.Equal(t, []string{"retry a leased"}, f.Stored())

	require.NoError(t, f.Protocol.Inbox.Bury(current, dead, details))
}

func TestB7_EarlierRowOfAPageComesFirst(t *testing.T) {
	f := newFixture(t)
	f.buryFromApplication(resent)
	f.buryFromApplication(payment)
	seqs := f.Seqs()

	_, err := f.Store.ReplayDead(t.Context(), seqs[1], seqs[0])

	require.NoError(t, err)
	require.ElementsMatch(t, []string{"b accepted", "a dead"}, f.Stored())
}

func TestA1_MessageHasOneReusedRow(t *testing.T) {
	reused := ident.ReusedID(order.Key())

	for state, change := range map[string]func(fixture){
		"dead": func(fixture) {},
		"accepted": func(f fixture) {
			_, err := f.Store.ReplayDead(f.t.Context(), f.Seqs()[0])
			require.NoError(f.t, err)
		},
	} {
		t.Run(state, func(t *testing.T) {
			f := newFixture(t)
			f.buryFromApplication(order)
			f.buryFromApplication(conflict)
			change(f)

			f.Exec(`DELETE FROM inbox_stored WHERE message_id = 'a'`)
			f.buryFromApplication(order)
			f.buryFromApplication(conflict)

			require.Equal(t, []string{reused + " " + state, "a dead"}, f.Stored())
			require.Equal(t, []string{"order", "refund"}, f.Column(`SELECT payload FROM inbox_stored ORDER BY seq`))
		})
	}
}

func TestB11_DeadRowReplacesTheRowThatItHasMovedFrom(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	dead, details := inboxfixture.Message{ID: "moved"}.Dead()
	details.MovedFrom = order.ID

	require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

	require.Equal(t, []string{"moved dead"}, f.Stored())
}

func TestB14_OnlyAGeneratedIDMakesARowTheCopyOfAMessage(t *testing.T) {
	for generated, wantHook := range map[bool]bool{true: false, false: true} {
		f := newFixture(t)
		dead, details := inboxfixture.Message{ID: "a#" + strings.Repeat("0", 26)}.Dead()
		details.GeneratedID = generated
		details.Hook = func(context.Context, inbox.Dead) error { return nil }
		require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

		require.Equal(t, wantHook, f.Compensate(order))
	}
}

func TestB8_RowWithoutADigestIsComparedByItsContent(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	f.Exec(`UPDATE inbox_stored SET digest = NULL`)

	f.Process(conflict)

	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateDead}, f.States(order.ID))
}

func TestF3_CanceledRowWithoutADigestGetsOne(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	f.Exec(`UPDATE inbox_stored SET digest = NULL`)
	f.Exec(`UPDATE inbox_messages SET digest = NULL`)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := f.Store.Cancel(ctx, consumer, order.ID)
		return err
	}))

	require.Equal(t, []string{strconv.FormatInt(order.Key().Digest, 10)}, f.Column(`SELECT digest FROM inbox_stored`))
}

func TestF5_ErasedMessageWithoutARowGetsAnEmptyOne(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, 0)

	f.Erase(order.ID)

	require.Equal(t, []string{"a canceled"}, f.Stored())
}

func TestB18_RelabeledRowKeepsItsError(t *testing.T) {
	f := newFixture(t)
	from := rowformat.Intake{Consumer: "intake", MessageID: "a"}
	f.AcceptFromIntake(order, from)
	f.Exec(`UPDATE inbox_stored SET last_error = 'declined'`)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		return f.Protocol.Intakes().Retain(ctx, consumer, order.ID, from)
	}))

	require.Equal(t, []string{"declined"}, f.Column(`SELECT last_error FROM inbox_stored WHERE metadata LIKE '%retained%'`))
}

func TestB7_F1_HandlersFailureMakesARowRunAndLeaveItsBacklog(t *testing.T) {
	f := newFixture(t)
	m := inboxfixture.Message{ID: "a", OrderingKey: rowformat.BacklogKey(inboxfixture.Topic)}
	f.Postpone(m, time.Hour)
	ctx, _ := f.Deliver(m)

	f.Fail(ctx, m, delivery.Details{FailedInHandler: true})

	require.Equal(t, []string{"a"}, f.Column(`SELECT message_id FROM inbox_stored WHERE must_run AND ordering_key IS NULL`))
}

func TestB7_LockedPageKnowsTheOriginOfItsRows(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)

	f.Replay()

	require.Equal(t, []string{"retry a accepted"}, f.Stored())
}
