package retries_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// buryAccepted accepts m, unless it is stored already, and lets its delivery end as dead.
func (f fixture) buryAccepted(m inboxfixture.Message) {
	f.t.Helper()

	f.Accept(m)
	ctx, _ := f.Deliver(m)
	require.NoError(f.t, f.bury(ctx, m, nil))
}

// expireLeases lets the lease of every stored row expire.
func (f fixture) expireLeases() {
	f.Exec(`UPDATE inbox_stored SET lease_until = 1 WHERE state = 'leased'`)
}

func TestB7_ReplayProcessesNothingTwiceAndLosesNothing(t *testing.T) {
	reused := ident.ReusedID(order.Key())

	for name, test := range map[string]struct {
		setup func(fixture)
		want  []string
	}{
		"broker's message": {want: []string{"retry a accepted"}, setup: func(f fixture) { f.Bury(order) }},
		"accepted message": {want: []string{"a accepted"}, setup: func(f fixture) { f.buryAccepted(order) }},
		"processed since": {want: []string{"a dead"}, setup: func(f fixture) {
			f.Bury(order)
			f.Process(order)
		}},
		"key processed since": {want: []string{"a dead"}, setup: func(f fixture) {
			f.Bury(payment)
			f.Process(resent)
		}},
		"accepted message that a handler has leased": {want: []string{"a dead"}, setup: func(f fixture) {
			f.buryAccepted(order)
			f.Lease(order)
		}},
		"broker's message that a handler has leased": {want: []string{"retry a accepted"}, setup: func(f fixture) {
			f.Bury(order)
			f.Lease(order)
		}},
		"two accepted messages with one key": {want: []string{"a accepted", "b dead"}, setup: func(f fixture) {
			f.buryAccepted(payment)
			f.buryAccepted(resent)
		}},
		"two broker's messages with one key": {want: []string{"retry a accepted", "retry b accepted"}, setup: func(f fixture) {
			f.Bury(payment)
			f.Bury(resent)
		}},
		"estimated key is processed": {want: []string{"retry a accepted"}, setup: func(f fixture) {
			require.NoError(f.t, f.bury(f.t.Context(), payment, func(details *delivery.Details) { details.KeyConfirmed = false }))
			f.Process(resent)
		}},
		"only an estimate differs from the processed message": {want: []string{"retry a accepted"}, setup: func(f fixture) {
			require.NoError(f.t, f.bury(f.t.Context(), payment, func(details *delivery.Details) { details.KeyConfirmed = false }))
			f.Process(inboxfixture.Message{ID: payment.ID, Payload: payment.Payload, Tenant: "other"})
		}},
		"a processed message has the ID": {want: []string{reused + " accepted"}, setup: func(f fixture) {
			f.Bury(order)
			f.Process(conflict)
		}},
		"its own retry has the ID": {want: []string{"a dead", "retry a accepted"}, setup: func(f fixture) {
			f.Bury(order)
			f.Exec(`UPDATE inbox_stored SET message_id = 'hidden'`)
			f.Postpone(order, time.Hour)
			f.Exec(`UPDATE inbox_stored SET message_id = ?`, order.ID)
		}},
		"a retry has the ID": {want: []string{reused + " accepted", "retry a accepted"}, setup: func(f fixture) {
			f.Postpone(conflict, time.Hour)
			require.NoError(f.t, f.bury(f.t.Context(), order, callers["from the application"]))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			f.Replay()

			require.ElementsMatch(t, test.want, f.Stored())
		})
	}
}

func TestB7_B18_ReplayRestoresInboxRowsAndResetsTheCount(t *testing.T) {
	f := newFixture(t)
	f.AcceptFromIntake(order, viaIntake)
	f.buryAccepted(order)
	f.Postpone(order, 0)

	f.Replay()

	require.Equal(t, []string{"a"}, f.InboxRows(consumer))
	require.Equal(t, []string{"a"}, f.InboxRows(viaIntake.Consumer))
	require.Zero(t, f.FailureCount(order))
}

func TestB18_MessageStaysDeadIfItsKeyIsTakenInTheIntake(t *testing.T) {
	f := newFixture(t)
	f.AcceptFromIntake(order, rowformat.Intake{Consumer: "intake", MessageID: "a", IdempotencyKey: "k"})
	f.buryAccepted(order)
	f.Exec(`INSERT INTO inbox_messages (consumer, message_id, idempotency_key) VALUES ('intake', 'b', 'k')`)

	f.Replay()

	require.Equal(t, []string{"a dead"}, f.Stored())
	require.Empty(t, f.InboxRows(consumer))
}

func TestB7_DiscardDeletesOnlyDeadMessagesAndTheirSuccesses(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	require.NoError(t, f.Protocol.StoreSuccess(t.Context(), order.Key()))
	f.Postpone(resent, time.Hour)

	f.Discard()

	require.Equal(t, []string{"retry b accepted"}, f.Stored())
	require.True(t, f.Compensate(order))
}

func TestB7_GiveUpMarksOnlyWaitingAndAbandonedMessagesAsDead(t *testing.T) {
	f := newFixture(t)
	for _, id := range []string{"failed", "expired", "running", "new"} {
		f.AcceptFromIntake(inboxfixture.Message{ID: id}, rowformat.Intake{Consumer: "intake", MessageID: id})
	}
	ctx, _ := f.Deliver(inboxfixture.Message{ID: "failed"})
	_, err := f.postpone(ctx, inboxfixture.Message{ID: "failed"}, delivery.Details{})
	require.NoError(t, err)
	f.Deliver(inboxfixture.Message{ID: "expired"})
	f.expireLeases()
	f.Deliver(inboxfixture.Message{ID: "running"})

	f.Postpone(inboxfixture.Message{ID: "retry", OrderingKey: "account"}, time.Hour)
	_, _, err = f.Protocol.Behind(t.Context(), inboxfixture.Message{ID: "blocked", OrderingKey: "account"}.Postponed())
	require.NoError(t, err)

	f.GiveUp()

	require.Equal(t, []string{"failed dead", "expired dead", "running leased", "new accepted", "retry dead", "blocked dead"}, f.Stored())
	require.Equal(t, []string{"failed", "given up after its lease had expired", "failed", msgstate.NeverFailedText},
		f.Column(`SELECT last_error FROM inbox_stored WHERE state = 'dead' ORDER BY seq`))
	require.Equal(t, []string{"new", "running"}, f.InboxRows(consumer))
	require.Equal(t, []string{"new", "running"}, f.InboxRows("intake"))
	require.Empty(t, f.Column(`SELECT message_id FROM inbox_failures`))
}

func TestB7_GiveUpComparesARetryWithOtherDeliveries(t *testing.T) {
	for name, test := range map[string]struct {
		other func(fixture)
		want  []string
	}{
		"processed":          {other: func(f fixture) { f.Process(payment) }, want: []string{"retry a accepted"}},
		"key is processed":   {other: func(f fixture) { f.Process(resent) }, want: []string{"retry a accepted"}},
		"key is leased":      {other: func(f fixture) { f.Lease(resent) }, want: []string{"retry a accepted"}},
		"retry with its key": {other: func(f fixture) { f.Postpone(resent, time.Hour) }, want: []string{"a dead", "b dead"}},
		"a processed message has the ID": {
			other: func(f fixture) { f.Process(conflict) },
			want:  []string{ident.ReusedID(payment.Key()) + " dead"},
		},
		"a dead message has the ID": {
			other: func(f fixture) {
				require.NoError(f.t, f.bury(f.t.Context(), conflict, callers["from the application"]))
			},
			want: []string{"a dead", ident.ReusedID(conflict.Key()) + " dead"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Postpone(payment, time.Hour)
			test.other(f)
			inboxRows := f.InboxRows(consumer)

			f.GiveUp()

			require.Equal(t, test.want, f.Stored())
			require.Equal(t, inboxRows, f.InboxRows(consumer))
		})
	}
}

func TestB7_GiveUpOfAcceptedMessageDeletesItsRedundantRetry(t *testing.T) {
	f := newFixture(t)
	f.besideRetry(order)
	f.Deliver(order)
	f.expireLeases()

	f.GiveUp()

	require.Equal(t, []string{"a dead"}, f.Stored())
	require.Empty(t, f.Column(`SELECT message_id FROM inbox_messages`))
	require.Zero(t, f.FailureCount(order))
}

func TestA15_GiveUpRetainsTheSuccessOfAnEarlierRelease(t *testing.T) {
	f := newFixture(t)
	f.Postpone(order, time.Hour)
	f.Exec(`UPDATE inbox_failures SET had_success = 1`)

	f.GiveUp()

	require.True(t, f.Find(order.ID)[0].Succeeded)
}

func TestD1_UndecodableRetryBecomesDeadWithItsMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Postpone(order, time.Second)
		f.Exec(`UPDATE inbox_stored SET metadata = '[1]'`)
		f.Exec(`UPDATE inbox_failures SET had_success = 1`)

		f.Subscribe(t.Context())
		time.Sleep(5 * time.Second)

		require.Equal(t, []string{"a dead"}, f.Stored())
		require.Equal(t, []string{"[1]"}, f.Column(`SELECT metadata FROM inbox_stored`))
		require.Zero(t, f.FailureCount(order))
		require.Len(t, f.History(order), 2)
		require.True(t, f.Find(order.ID)[0].Succeeded)
	})
}

func TestB7_PageOfGiveUpsHandlesFreeAndTakenIDs(t *testing.T) {
	f := newFixture(t)
	details := inboxtest.BrokerDetails()
	details.Invalid = "no ID"
	_, err := f.postpone(t.Context(), resent, details)
	require.NoError(t, err)
	f.Postpone(order, time.Hour)
	f.Exec(`UPDATE inbox_stored SET digest = NULL`)
	f.Process(conflict)

	f.GiveUp()

	require.Equal(t, []string{"b dead", ident.ReusedID(order.Key()) + " dead"}, f.Stored())
	stored, err := f.Protocol.ReadCopy(t.Context(), resent.Key())
	require.NoError(t, err)
	require.Equal(t, inboxtest.BrokerDetails().Origin, stored.Origin)
}

func TestB7_DuplicateIsReplayedIfTheFirstMessageLosesARace(t *testing.T) {
	f := newFixture(t)
	f.AcceptFromIntake(payment, viaIntake)
	f.buryAccepted(payment)
	f.buryAccepted(resent)
	f.Exec(`CREATE TRIGGER race BEFORE INSERT ON inbox_messages WHEN NEW.consumer = 'billing' AND NEW.message_id = 'a'
		BEGIN SELECT RAISE(IGNORE); END`)

	f.Replay()

	require.Equal(t, []string{"a dead", "b accepted"}, f.Stored())
	require.Empty(t, f.InboxRows(viaIntake.Consumer))
}

func TestB7_ReplayHidesASupersededRowOfAnEarlierRelease(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	f.Exec(`UPDATE inbox_stored SET digest = NULL`)
	f.Process(order)

	f.Replay()

	require.Equal(t, []string{"a dead"}, f.Stored())
	dead, err := f.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Empty(t, dead)
}

func TestA28_ReplayDoesNotCountAsAMessageThatHasOnlyWaited(t *testing.T) {
	for name, test := range map[string]struct {
		store func(fixture)
		want  bool
	}{
		"waiting": {want: true, store: func(f fixture) { f.wait(order.Postponed()) }},
		"replay": {store: func(f fixture) {
			f.Bury(order)
			f.Replay()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				test.store(f)
				msg := <-f.Subscribe(t.Context())
				defer msg.Ack()

				onlyWaited, err := delivery.StoredOf(msg).OnlyWaited()

				require.NoError(t, err)
				require.Equal(t, test.want, onlyWaited)
			})
		})
	}
}

func TestB7_ExpiredDeliveryWhoseIDIsTakenIsGivenUpWithAReason(t *testing.T) {
	f := newFixture(t)
	f.wait(order.Postponed())
	f.Deliver(order)
	f.expireLeases()
	f.Process(conflict)

	f.GiveUp()

	require.Equal(t, []string{ident.ReusedID(order.Key()) + " dead"}, f.Stored())
	require.Contains(t, f.Column(`SELECT last_error FROM inbox_stored`)[0], "its lease had expired")
}

func TestD1_UndecodableRetryOfAProcessedMessageIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Postpone(order, time.Second)
		f.Exec(`UPDATE inbox_stored SET metadata = '[1]'`)
		f.Process(order)

		f.Subscribe(t.Context())
		time.Sleep(5 * time.Second)

		require.Empty(t, f.Stored())
	})
}
