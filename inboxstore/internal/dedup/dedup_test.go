package dedup_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// begin deduplicates key in a transaction that commits.
type begin func(ctx context.Context, key inbox.Key) (inbox.Outcome, delivery.First, error)

// aloneAndInBatch runs a test with TryBegin and with a batch of one, which must have the same results.
func aloneAndInBatch(t *testing.T, test func(t *testing.T, f fixture, begin begin)) {
	t.Run("alone", func(t *testing.T) {
		f := newFixture(t)
		test(t, f, func(ctx context.Context, key inbox.Key) (outcome inbox.Outcome, first delivery.First, err error) {
			ctx, firsts := delivery.WithFirsts(ctx)
			err = f.DB.Work.Do(ctx, func(ctx context.Context) (err error) {
				outcome, err = f.Store.TryBegin(ctx, key)
				return err
			})
			return outcome, firsts.Of(key), err
		})
	})

	t.Run("in a batch", func(t *testing.T) {
		f := newFixture(t)
		test(t, f, func(ctx context.Context, key inbox.Key) (inbox.Outcome, delivery.First, error) {
			firsts := new(delivery.Firsts)
			outcomes, err := f.beginBatch(ctx, delivery.BeginOptions{Firsts: firsts}, key)
			if err != nil {
				return inbox.InFlight, delivery.First{}, err
			}
			return outcomes[0], firsts.Of(key), nil
		})
	})
}

// expect checks the outcome of a delivery, and returns the original of a duplicate.
func (b begin) expect(ctx context.Context, t *testing.T, key inbox.Key, want inbox.Outcome) delivery.First {
	t.Helper()

	outcome, first, err := b(ctx, key)
	require.NoError(t, err)
	require.Equal(t, want, outcome)
	return first
}

func TestA1_A2_LaterDeliveryIsComparedWithTheFirst(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, _ fixture, begin begin) {
		begin.expect(t.Context(), t, payment.Key(), inbox.Fresh)

		for name, test := range map[string]struct {
			later inboxfixture.Message
			want  inbox.Outcome
			first delivery.First
		}{
			"redelivery":           {later: payment, want: inbox.Duplicate, first: delivery.First{MessageID: "a"}},
			"same key":             {later: resent, want: inbox.Duplicate, first: delivery.First{MessageID: "a"}},
			"same ID":              {later: conflict, want: inbox.Duplicate, first: delivery.First{MessageID: "a", Conflict: true}},
			"ID in another case":   {later: inboxfixture.Message{ID: "A"}, want: inbox.Fresh},
			"another tenant's key": {later: inboxfixture.Message{ID: "c", Tenant: "other", IdempotencyKey: "k"}, want: inbox.Fresh},
		} {
			t.Run(name, func(t *testing.T) {
				require.Equal(t, test.first, begin.expect(t.Context(), t, test.later.Key(), test.want))
			})
		}
	})
}

func TestB4_BrokerDeliveryOfAcceptedMessageIsSkipped(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Accept(order)

		first := begin.expect(t.Context(), t, order.Key(), inbox.Duplicate)

		require.Equal(t, delivery.First{MessageID: "a", Accepted: true}, first)
		require.Equal(t, []string{"a accepted"}, f.Stored())
	})
}

func TestA6_LeasedMessageIsInFlight(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Lease(payment)

		begin.expect(t.Context(), t, payment.Key(), inbox.InFlight)
		begin.expect(t.Context(), t, resent.Key(), inbox.InFlight)
	})
}

func TestA15_LeaseIsTakenOverOnlyAfterItHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Lease(payment)
		time.Sleep(time.Minute)

		require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
			_, denied, err := f.Protocol.TakeLease(ctx, resent.Key(), time.Hour)
			require.Equal(t, delivery.Lease{Left: 59 * time.Minute}, denied)
			return err
		}))

		time.Sleep(time.Hour)
		require.Equal(t, inbox.Fresh, f.Process(resent))
		require.Equal(t, []string{"b"}, f.InboxRows(consumer))
	})
}

func TestB4_OnlyTheCurrentLeaseProcessesAnAcceptedMessage(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Accept(order)
		_, lost := f.Deliver(order)
		_, current := f.Deliver(order)

		begin.expect(t.Context(), t, lost.Stored.Key, inbox.InFlight)
		require.True(t, lost.RolledBack())
		require.Equal(t, []string{"a leased"}, f.Stored())

		begin.expect(t.Context(), t, current.Stored.Key, inbox.Fresh)
		require.True(t, current.HasNothingToWrite())
		require.Equal(t, []string{"a processed"}, f.Stored())

		begin.expect(t.Context(), t, lost.Stored.Key, inbox.Duplicate)
		require.True(t, lost.HasNothingToWrite())
	})
}

func TestA5_FenceSuspendsRenewalUntilItsRollback(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	_, claim := f.Deliver(order)

	err := f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := f.Store.TryBegin(ctx, claim.Stored.Key)
		require.NoError(t, err)

		_, renew := claim.RenewalState()
		require.False(t, renew)
		return assert.AnError
	})

	require.ErrorIs(t, err, assert.AnError)
	require.True(t, claim.RolledBack())
	require.Equal(t, []string{"a leased"}, f.Stored())
}

func TestB4_DeliveryByAnotherUnitOfWorkIsNoDuplicate(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Accept(order)
		_, claim := f.Deliver(order)
		claim.Store = newFixture(t).Protocol.Inbox

		_, _, err := begin(t.Context(), claim.Stored.Key)

		require.ErrorContains(t, err, "another unit of work")
	})
}

func TestB4_RetryRunsOnlyUnderItsCurrentLease(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Postpone(order, time.Hour)
		stale, _ := f.Deliver(order)
		current, _ := f.Deliver(order)

		begin.expect(stale, t, order.Key(), inbox.InFlight)
		require.Empty(t, f.InboxRows(consumer))

		begin.expect(current, t, order.Key(), inbox.Fresh)
	})
}

func TestA28_RetryWithoutItsRowIsNotAlwaysStale(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *rowclaim.Claim){
		"an early ack has deleted the row": func(_ *testing.T, claim *rowclaim.Claim) {
			acked := make(chan struct{})
			close(acked)
			claim.Acked = acked
		},
		"the row is in another store": func(t *testing.T, claim *rowclaim.Claim) {
			claim.Store = newFixture(t).Protocol.Inbox
		},
	} {
		t.Run(name, func(t *testing.T) {
			aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
				f.Postpone(order, time.Hour)
				ctx, claim := f.Deliver(order)
				f.Exec(`DELETE FROM inbox_stored`)
				change(t, claim)

				begin.expect(ctx, t, order.Key(), inbox.Fresh)
			})
		})
	}
}

func TestA4_SeenReportsOnlyProcessedAndAcceptedMessages(t *testing.T) {
	f := newFixture(t)
	f.Process(payment)
	f.Accept(inboxfixture.Message{ID: "accepted"})
	f.Lease(inboxfixture.Message{ID: "leased"})
	f.Bury(inboxfixture.Message{ID: "dead"})

	for m, want := range map[inboxfixture.Message]delivery.First{
		resent:           {MessageID: "a"},
		conflict:         {MessageID: "a", Conflict: true},
		{ID: "accepted"}: {MessageID: "accepted", Accepted: true},
		{ID: "leased"}:   {},
		{ID: "dead"}:     {},
		{ID: "new"}:      {},
	} {
		firsts := new(delivery.Firsts)
		seen, err := f.Protocol.Inbox.Seen(t.Context(), m.Key(), firsts)

		require.NoError(t, err)
		require.Equal(t, want.MessageID != "", seen, m.ID)
		require.Equal(t, want, firsts.Of(m.Key()), m.ID)
	}
}

func TestA9_AbandonRecognizesOnlyTheCommitOfTheSameMessage(t *testing.T) {
	f := newFixture(t)
	f.Process(payment)
	f.Accept(inboxfixture.Message{ID: "accepted"})

	for m, want := range map[inboxfixture.Message]bool{payment: false, resent: true, conflict: true, {ID: "accepted"}: true} {
		runsAgain, err := f.Store.Abandon(t.Context(), m.Key())

		require.NoError(t, err)
		require.Equal(t, want, runsAgain, m)
	}
}

func TestB6_OnlyAnUnhandledMessageBecomesDead(t *testing.T) {
	f := newFixture(t)
	f.Process(payment)
	f.Lease(inboxfixture.Message{ID: "leased"})
	bury := func(m inboxfixture.Message) error {
		dead, details := m.Dead()
		return f.Protocol.Inbox.Bury(t.Context(), dead, details)
	}

	require.ErrorIs(t, bury(conflict), delivery.ErrConflict)
	require.ErrorIs(t, bury(resent), delivery.ErrDuplicate)
	require.ErrorIs(t, bury(inboxfixture.Message{ID: "leased"}), inbox.ErrInFlight)
	require.NoError(t, bury(inboxfixture.Message{ID: "new"}))

	require.Equal(t, []string{"new dead"}, f.Stored())
	require.Equal(t, []string{"a", "leased"}, f.InboxRows(consumer))
}

func TestF3_CanceledMessageIsSkipped(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := f.Store.Cancel(ctx, consumer, order.ID)
		return err
	}))

	require.Equal(t, []string{dedup.Processed}, f.Column(`SELECT state FROM inbox_messages`))
	require.Equal(t, inbox.Duplicate, f.Process(order))
}

func TestA6_FailedInsertIsNeverFresh(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Exec(`CREATE TRIGGER skipped BEFORE INSERT ON inbox_messages BEGIN SELECT RAISE(IGNORE); END`)
		begin.expect(t.Context(), t, order.Key(), inbox.InFlight)

		f.Exec(`DROP TRIGGER skipped`)
		f.Exec(`CREATE TRIGGER broken BEFORE INSERT ON inbox_messages BEGIN SELECT RAISE(ABORT, 'broken table'); END`)
		_, _, err := begin(t.Context(), order.Key())
		require.ErrorContains(t, err, "broken table")
	})
}

// transactionsOnly is a driver that cannot query without a transaction.
type transactionsOnly struct{ uow.Beginner }

func TestA4_DriverWithoutPlainQueriesStillFindsRowsOfTheFormerName(t *testing.T) {
	f := newFixture(t)
	f.Process(order)
	f.Rename("old")
	limited := inboxtest.Protocol(inboxstore.New(uow.New(transactionsOnly{uow.SQL(f.DB.DB)}, dialect.SQLite)))

	_, err := limited.Seen(t.Context(), order.Key())
	require.NoError(t, err)

	seen, err := limited.SeenFormerly(t.Context(), order.Key(), "old", nil)
	require.NoError(t, err)
	require.True(t, seen)
}

func TestB4_ProcessedMessageIsADuplicateWhicheverStoreDeliversIt(t *testing.T) {
	aloneAndInBatch(t, func(t *testing.T, f fixture, begin begin) {
		f.Process(order)
		key := order.Key()
		key.Claim = &rowclaim.Claim{Store: newFixture(t).Protocol.Inbox}

		begin.expect(t.Context(), t, key, inbox.Duplicate)
	})
}
