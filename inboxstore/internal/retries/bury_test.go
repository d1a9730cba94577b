package retries_test

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// viaIntake is the identity of order in an intake.
var viaIntake = rowformat.Intake{Consumer: "intake", MessageID: "a"}

// bury stores m as dead. change, which may be nil, adjusts the details of a broker's message.
func (f fixture) bury(ctx context.Context, m inboxfixture.Message, change func(*delivery.Details)) error {
	dead, details := m.Dead()
	if change != nil {
		change(&details)
	}
	return f.Protocol.Inbox.Bury(ctx, dead, details)
}

// buryWithHook is like bury with a dead hook, and reports whether that hook ran.
func (f fixture) buryWithHook(m inboxfixture.Message, change func(*delivery.Details)) (ran bool, err error) {
	err = f.bury(f.t.Context(), m, func(details *delivery.Details) {
		details.Hook = func(context.Context, inbox.Dead) error {
			ran = true
			return nil
		}
		if change != nil {
			change(details)
		}
	})
	return ran, err
}

// The two ways in which a message that no subscriber delivers reaches Bury.
var callers = map[string]func(*delivery.Details){
	"from a broker":        nil,
	"from the application": func(details *delivery.Details) { details.Origin = rowformat.Origin{} },
}

func TestB6_DeadMessageReplacesItsRetryAndFailureCount(t *testing.T) {
	for name, caller := range callers {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Postpone(order, time.Hour)

			require.NoError(t, f.bury(t.Context(), order, caller))
			require.NoError(t, f.bury(t.Context(), order, caller))

			require.Equal(t, []string{"a dead"}, f.Stored())
			require.Zero(t, f.FailureCount(order))
			require.Len(t, f.History(order), 3)
			require.Equal(t, inbox.Fresh, f.Process(order))
		})
	}
}

func TestB6_HandledMessageDoesNotBecomeDead(t *testing.T) {
	for name, caller := range callers {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Process(payment)

			err := f.bury(t.Context(), resent, caller)
			require.ErrorIs(t, err, delivery.ErrDuplicate)
			require.NotErrorIs(t, err, delivery.ErrConflict)

			require.ErrorIs(t, f.bury(t.Context(), conflict, caller), delivery.ErrConflict)
			require.Empty(t, f.Stored())
		})
	}
}

func TestB4_OnlyTheCurrentLeaseBuriesAStoredMessage(t *testing.T) {
	for name, test := range storedOrders {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.store(f)
			lost, _ := f.Deliver(order)
			current, claim := f.Deliver(order)

			require.ErrorIs(t, f.bury(lost, order, nil), inbox.ErrInFlight)
			require.Equal(t, []string{test.leased}, f.Stored())

			require.NoError(t, f.bury(current, order, nil))
			require.Equal(t, []string{"a dead"}, f.Stored())
			require.Empty(t, f.InboxRows(consumer))
			require.True(t, claim.IsFailureStored())
		})
	}
}

// besideRetry stores retry, and then accepts order from an intake as if that had not seen the retry.
func (f fixture) besideRetry(retry inboxfixture.Message) {
	f.Postpone(retry, time.Hour)
	f.Exec(`UPDATE inbox_stored SET message_id = 'hidden'`)
	f.AcceptFromIntake(order, viaIntake)
	f.Exec(`UPDATE inbox_stored SET message_id = ? WHERE message_id = 'hidden'`, retry.ID)
}

func TestB11_B18_DeathOfAcceptedMessageDeletesOnlyItsOwnRows(t *testing.T) {
	for retry, want := range map[inboxfixture.Message][]string{order: {"a dead"}, conflict: {"retry a accepted", "a dead"}} {
		f := newFixture(t)
		f.besideRetry(retry)
		ctx, _ := f.Deliver(order)

		require.NoError(t, f.bury(ctx, order, nil))

		require.Equal(t, want, f.Stored())
		require.Empty(t, f.InboxRows(viaIntake.Consumer))
	}
}

func TestA15_BuryReleasesTheLeaseOfItsHandler(t *testing.T) {
	f := newFixture(t)
	lease := f.Lease(order)

	require.ErrorIs(t, f.bury(t.Context(), order, nil), inbox.ErrInFlight)
	require.NoError(t, f.bury(t.Context(), order, func(details *delivery.Details) { details.Lease = lease }))

	require.Empty(t, f.InboxRows(consumer))
}

func TestA15_BuryInAnotherStoreCleansUpTheHandlersStore(t *testing.T) {
	source, handlers := newFixture(t), newFixture(t)
	source.Accept(order)
	ctx, _ := source.Deliver(order)
	lease := handlers.Lease(order)
	handlers.Fail(ctx, order, delivery.Details{})

	require.NoError(t, handlers.bury(ctx, order, func(details *delivery.Details) {
		details.Lease = lease
		details.Hook = func(context.Context, inbox.Dead) error { return nil }
	}))

	require.Empty(t, handlers.InboxRows(consumer))
	require.Zero(t, handlers.FailureCount(order))
}

func TestA1_DifferentDeadMessageMovesAsideUnlessItIsCompensated(t *testing.T) {
	f := newFixture(t)
	f.Bury(order)
	require.NoError(t, f.bury(t.Context(), conflict, callers["from the application"]))
	require.Equal(t, []string{ident.ReusedID(order.Key()) + " dead", "a dead"}, f.Stored())

	f = newFixture(t)
	f.Compensate(order)
	require.ErrorIs(t, f.bury(t.Context(), conflict, callers["from the application"]), delivery.ErrConflict)
	require.Equal(t, []string{"order"}, f.Column(`SELECT payload FROM inbox_stored`))
}

func TestB11_DeadRowReplacesTheRowThatItHasMovedFrom(t *testing.T) {
	f := newFixture(t)
	moved := inboxfixture.Message{ID: "moved", Payload: order.Payload}
	fromOrder := func(details *delivery.Details) { details.MovedFrom = order.ID }

	require.ErrorIs(t, f.bury(t.Context(), moved, fromOrder), inbox.ErrInFlight, "the row may have been erased")

	f.Postpone(order, time.Hour)
	require.NoError(t, f.bury(t.Context(), moved, fromOrder))
	require.Equal(t, []string{"moved dead"}, f.Stored())
}

func TestF5_ConflictWithErasedMessageIsNotStored(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	letter := inboxfixture.Message{ID: ident.ReusedID(conflict.Key()), Payload: conflict.Payload}
	ofOrder := func(details *delivery.Details) { details.ConflictsWith = order.ID }
	require.NoError(t, f.bury(t.Context(), letter, ofOrder))

	f.Erase(order.ID)

	require.ErrorIs(t, f.bury(t.Context(), letter, ofOrder), delivery.ErrDuplicate)
	require.Equal(t, []string{"a canceled"}, f.Stored())
}

func TestB14_HookRunsOnlyIfItCannotRepeatOrUndoOtherWork(t *testing.T) {
	compensated := func(f fixture) { f.Compensate(payment) }
	estimate := func(details *delivery.Details) { details.KeyConfirmed = false }
	compensatedByEstimate := func(keysStable bool) func(fixture) {
		return func(f fixture) {
			_, err := f.buryWithHook(payment, func(details *delivery.Details) {
				estimate(details)
				details.KeysStable = keysStable
			})
			require.NoError(f.t, err)
		}
	}
	compensatedInIntake := func(f fixture) {
		f.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES (?, 'a')`, rowformat.DeadHookConsumer("intake"))
	}
	from := func(in rowformat.Intake) func(*delivery.Details) {
		in.Consumer = "intake"
		in.MessageID = "a"
		return func(details *delivery.Details) { details.Intake = &in }
	}

	for name, test := range map[string]struct {
		before  func(fixture)
		dead    inboxfixture.Message
		details func(*delivery.Details)
		want    bool
	}{
		"first death":                 {dead: payment, want: true},
		"second death":                {before: compensated, dead: payment},
		"duplicate by key":            {before: compensated, dead: resent},
		"reused- row":                 {dead: inboxfixture.Message{ID: ident.ReusedID(order.Key())}},
		"former ID":                   {before: compensated, dead: inboxfixture.Message{ID: "c"}, details: func(d *delivery.Details) { d.FormerID = "a" }},
		"unused estimate":             {dead: resent, details: estimate, want: true},
		"processed estimate":          {before: func(f fixture) { f.Process(payment) }, dead: resent, details: estimate},
		"compensated estimate":        {before: compensated, dead: resent, details: estimate},
		"after a trusted estimate":    {before: compensatedByEstimate(true), dead: resent},
		"after an untrusted estimate": {before: compensatedByEstimate(false), dead: resent, want: true},
		"after an estimate from the message alone": {dead: resent, before: func(f fixture) {
			_, err := f.buryWithHook(payment, func(details *delivery.Details) {
				estimate(details)
				details.KeyFromMessage = true
			})
			require.NoError(f.t, err)
		}},
		"sibling of a delivery that has succeeded": {
			before: func(f fixture) { require.NoError(f.t, f.Protocol.StoreSuccess(f.t.Context(), viaIntake.Key())) },
			dead:   order, details: from(rowformat.Intake{Sibling: true}), want: true,
		},
		"after a suppressed hook": {dead: payment, want: true, before: func(f fixture) {
			f.Process(payment)
			_, err := f.buryWithHook(resent, func(details *delivery.Details) {
				estimate(details)
				details.KeysStable = true
			})
			require.NoError(f.t, err)
			f.Exec(`DELETE FROM inbox_messages WHERE consumer = ?`, consumer)
		}},
		"compensated copy of an earlier release": {dead: order, before: func(f fixture) {
			copied := inboxfixture.Message{ID: "a#" + strings.Repeat("0", 26)}
			_, err := f.buryWithHook(copied, func(details *delivery.Details) { details.GeneratedID = true })
			require.NoError(f.t, err)
		}},
		"compensated in the intake":         {before: compensatedInIntake, dead: order, details: from(rowformat.Intake{})},
		"purged record of the intake":       {dead: order, details: from(rowformat.Intake{Hooked: true})},
		"sibling of a compensated delivery": {before: compensatedInIntake, dead: order, details: from(rowformat.Intake{Sibling: true}), want: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			if test.before != nil {
				test.before(f)
			}

			ran, err := f.buryWithHook(test.dead, test.details)

			require.NoError(t, err)
			require.Equal(t, test.want, ran)
			require.Contains(t, f.Stored(), test.dead.ID+" dead")
		})
	}
}

func TestB14_CopyOfAProcessedMessageRunsNoHook(t *testing.T) {
	f := newFixture(t)
	f.Process(order)

	ran, err := f.buryWithHook(inboxfixture.Message{ID: "a#copy"}, func(details *delivery.Details) { details.MessageID = order.ID })

	require.ErrorIs(t, err, delivery.ErrDuplicate)
	require.False(t, ran)
}

func TestB14_HookCommitsTogetherWithTheDeath(t *testing.T) {
	end := func(ctx context.Context, statement string) {
		tx, err := uow.Tx[*sql.Tx](ctx)
		require.NoError(t, err)
		_, err = tx.ExecContext(ctx, statement)
		require.NoError(t, err)
	}

	for name, test := range map[string]struct {
		hook     func(context.Context) error
		wantDead bool
	}{
		"fails":  {hook: func(context.Context) error { return assert.AnError }},
		"panics": {hook: func(context.Context) error { panic("bug") }},
		"rolls back": {hook: func(ctx context.Context) error {
			end(ctx, "ROLLBACK; BEGIN")
			return nil
		}},
		"commits and then fails": {wantDead: true, hook: func(ctx context.Context) error {
			end(ctx, "COMMIT; BEGIN")
			return assert.AnError
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)

			err := f.bury(t.Context(), order, func(details *delivery.Details) {
				details.Hook = func(ctx context.Context, _ inbox.Dead) error { return test.hook(ctx) }
			})

			var hookErr delivery.DeadHookError
			require.ErrorAs(t, err, &hookErr)
			require.Equal(t, test.wantDead, hookErr.Committed)
			require.Equal(t, test.wantDead, slices.Contains(f.Stored(), "a dead"))
			require.Equal(t, !test.wantDead, f.Compensate(order))
		})
	}
}

func TestB14_HookGetsACopyOfTheMessageWithItsOriginalKey(t *testing.T) {
	f := newFixture(t)
	dead, details := payment.Dead()
	dead.Metadata = map[string]string{"trace": "1"}
	details.Intake = &rowformat.Intake{Consumer: "intake", MessageID: "a", IdempotencyKey: "original", Scoped: true}
	var key string
	details.Hook = func(_ context.Context, dead inbox.Dead) error {
		key = dead.IdempotencyKey
		clear(dead.Payload)
		clear(dead.Metadata)
		return nil
	}

	require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

	require.Equal(t, "original", key)
	require.Equal(t, payment.Payload, string(dead.Payload))
	require.NotEmpty(t, dead.Metadata)
}

func TestA15_B14_StoredSuccessForbidsTheHookAndOutlastsTheDeath(t *testing.T) {
	for name, succeed := range map[string]func(fixture){
		"hook record": func(f fixture) { require.NoError(f.t, f.Protocol.StoreSuccess(f.t.Context(), order.Key())) },
		"hook record of the intake": func(f fixture) {
			require.NoError(f.t, f.Protocol.StoreSuccess(f.t.Context(), viaIntake.Key()))
		},
		"failure count of an earlier release": func(f fixture) {
			f.Postpone(order, 0)
			f.Exec(`UPDATE inbox_failures SET had_success = 1`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			succeed(f)
			fromIntake := func(details *delivery.Details) { details.Intake = &viaIntake }

			ran, err := f.buryWithHook(order, fromIntake)
			require.ErrorIs(t, err, delivery.ErrHadSuccess)
			require.False(t, ran)

			require.NoError(t, f.bury(t.Context(), order, fromIntake))
			require.True(t, f.Find(order.ID)[0].Succeeded)
		})
	}
}

func TestA15_SuccessInTheHandlersStoreForbidsTheHook(t *testing.T) {
	source, handlers := newFixture(t), newFixture(t)
	source.Accept(order)
	ctx, _ := source.Deliver(order)
	handlers.Postpone(order, 0)
	handlers.Exec(`UPDATE inbox_failures SET had_success = 1`)

	err := handlers.bury(ctx, order, func(details *delivery.Details) {
		details.Hook = func(context.Context, inbox.Dead) error { return nil }
	})

	require.ErrorIs(t, err, delivery.ErrHadSuccess)
	require.NoError(t, handlers.bury(ctx, order, nil))
}

func TestB14_HookThatIsRunningElsewhereKeepsTheMessageAlive(t *testing.T) {
	f := newFixture(t)
	f.Lease(order)
	f.Exec(`UPDATE inbox_messages SET consumer = ?`, rowformat.DeadHookConsumer(consumer))

	ran, err := f.buryWithHook(order, nil)

	require.ErrorIs(t, err, inbox.ErrInFlight)
	require.NotErrorAs(t, err, new(delivery.DeadHookError))
	require.False(t, ran)
	require.Empty(t, f.Stored())
}

func TestA30_OnlyADeathWithAHookCountsTowardThePoolLimit(t *testing.T) {
	f := newFixture(t)
	var limited int
	limit := func(details *delivery.Details) {
		details.LimitHook = func(ctx context.Context) context.Context {
			limited++
			return ctx
		}
	}

	require.NoError(t, f.bury(t.Context(), order, limit))
	require.Zero(t, limited)

	_, err := f.buryWithHook(order, limit)
	require.NoError(t, err)
	require.Equal(t, 1, limited)
}

func TestB7_DeadMessageLosesTheMarkThatSkipsItsHandler(t *testing.T) {
	f := newFixture(t)

	require.NoError(t, f.bury(t.Context(), order, func(details *delivery.Details) { details.Invalid = "no ID" }))

	stored, err := f.Protocol.ReadCopy(t.Context(), order.Key())
	require.NoError(t, err)
	require.Equal(t, inboxtest.BrokerDetails().Origin, stored.Origin)
}

func TestB18_F5_ConflictInAnIntakeIsStoredUnlessTheFormerNameHasErasedTheID(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	letter := inboxfixture.Message{ID: ident.ReusedID(conflict.Key()), Payload: conflict.Payload}

	f.AcceptAsIntake(conflict, delivery.IntakeOptions{Intake: viaIntake})
	require.Equal(t, []string{"a accepted", letter.ID + " dead"}, f.Stored())
	require.Len(t, f.History(letter), 1)

	f.Erase(order.ID)
	f.Rename("old")
	err := f.bury(t.Context(), letter, func(details *delivery.Details) { details.ConflictsWith = order.ID })
	require.ErrorIs(t, err, delivery.ErrDuplicate)
}
