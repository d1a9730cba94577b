package intake_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// viaIntake returns the identity of order in an intake that has changed its tenant, and so has two reservations.
func viaIntake() rowformat.Intake {
	from := rowformat.Intake{Consumer: "intake", MessageID: "a", IdempotencyKey: "k"}
	from.Reserve(consumer, "acme")
	return from
}

func (f fixture) intakes() *intake.Rows { return f.Protocol.Intakes().(*intake.Rows) }

// restore inserts the intake's row and its reservations, and reports whether it could.
func (f fixture) restore(from *rowformat.Intake) (restored bool) {
	f.t.Helper()

	require.NoError(f.t, f.DB.Work.Do(f.t.Context(), func(ctx context.Context) (err error) {
		restored, err = f.intakes().RestoreInboxRow(ctx, from)
		return err
	}))
	return restored
}

func (f fixture) reservations() []string {
	return slices.DeleteFunc(f.InboxRows(consumer), func(id string) bool { return !rowformat.IsReservation(id) })
}

// die lets a delivery of order end as dead.
func (f fixture) die() {
	f.t.Helper()

	ctx, _ := f.Deliver(order)
	dead, details := order.Dead()
	require.NoError(f.t, f.Protocol.Inbox.Bury(ctx, dead, details))
}

func (f fixture) retain(from rowformat.Intake) error {
	return f.DB.Work.Do(f.t.Context(), func(ctx context.Context) error { return f.intakes().Retain(ctx, consumer, order.ID, from) })
}

func TestB18_MessageReservesItsIDAndKeyUnlessItIsDead(t *testing.T) {
	f := newFixture(t)
	f.AcceptFromIntake(order, viaIntake())
	require.True(t, f.restore(new(viaIntake())))
	require.Equal(t, inbox.Duplicate, f.Process(resent))

	f.die()
	require.Empty(t, f.InboxRows("intake"))
	require.Empty(t, f.reservations())

	f.Replay()
	require.Equal(t, []string{"a"}, f.InboxRows("intake"))
	require.Len(t, f.reservations(), 2)
}

func TestB18_DeathDeletesTheIntakesFailureCountUnlessARetryNeedsIt(t *testing.T) {
	for wait, want := range map[time.Duration][]string{0: nil, time.Hour: {"intake"}} {
		f := newFixture(t)
		failed := delivery.Postponed{Key: inbox.Key{Consumer: "intake", MessageID: "a"}}
		_, _, err := f.Protocol.Postpone(t.Context(), failed, func(int) time.Duration { return wait })
		require.NoError(t, err)
		f.AcceptFromIntake(order, viaIntake())

		f.die()

		require.Equal(t, want, f.Column(`SELECT consumer FROM inbox_failures`))
	}
}

func TestB18_RestoreTakesNothingIfAnotherMessageHasTheKey(t *testing.T) {
	for name, test := range map[string]struct {
		setup    func(fixture)
		wantRows []string
	}{
		"in the intake": {wantRows: []string{"b"}, setup: func(f fixture) {
			f.Exec(`INSERT INTO inbox_messages (consumer, message_id, idempotency_key) VALUES ('intake', 'b', 'k')`)
		}},
		"in the target": {setup: func(f fixture) { f.Process(resent) }},
		"in the target, beside a retained row": {wantRows: []string{"a"}, setup: func(f fixture) {
			f.Exec(`INSERT INTO inbox_messages (consumer, message_id, idempotency_key) VALUES ('intake', 'a', 'k')`)
			f.Process(resent)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			require.False(t, f.restore(new(viaIntake())))

			require.Equal(t, test.wantRows, f.InboxRows("intake"))
			require.Empty(t, f.reservations())
		})
	}
}

func TestB18_AnotherIntakesReservationIsNoObstacle(t *testing.T) {
	f := newFixture(t)
	other := viaIntake()
	other.Consumer = "other"
	require.True(t, f.restore(&other))

	require.True(t, f.restore(new(viaIntake())))
}

func TestB18_IntakeWithoutDeduplicationHasNothingToRestore(t *testing.T) {
	f := newFixture(t)

	require.True(t, f.restore(&rowformat.Intake{Consumer: "intake"}))

	require.Empty(t, f.InboxRows("intake"))
}

func TestB18_KeyOfARunningMessageCannotBeReservedYet(t *testing.T) {
	f := newFixture(t)
	f.Lease(resent)

	require.ErrorIs(t, f.retain(viaIntake()), inbox.ErrInFlight)
}

func TestB18_ReturnedMessageIsNoDuplicateInTheIntake(t *testing.T) {
	for name, test := range map[string]struct {
		publishErr    error
		change        func(fixture, *rowclaim.Claim)
		during, after []string
	}{
		"published":     {},
		"publish fails": {publishErr: context.Canceled, after: []string{"a"}},
		"lease is lost": {
			change: func(f fixture, _ *rowclaim.Claim) { f.Deliver(order) },
			during: []string{"a"}, after: []string{"a"},
		},
		"from the retry queue": {
			change: func(_ fixture, claim *rowclaim.Claim) { claim.InRetryQueue = true },
			during: []string{"a"}, after: []string{"a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.AcceptFromIntake(order, viaIntake())
			ctx, claim := f.Deliver(order)
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if test.change != nil {
				test.change(f, claim)
			}

			var published bool
			err := f.intakes().Return(ctx, claim, func() error {
				published = true
				require.Equal(t, test.during, f.InboxRows("intake"))
				cancel()
				return test.publishErr
			})

			require.ErrorIs(t, err, test.publishErr)
			require.True(t, published)
			require.Equal(t, test.after, f.InboxRows("intake"))
		})
	}
}

func TestB18_OnlyTheRetainedRowOfTheSameMessageOutlastsItsDeath(t *testing.T) {
	for name, test := range map[string]struct {
		retained rowformat.Intake
		want     []string
	}{
		"same message":   {retained: viaIntake(), want: []string{"a"}},
		"another ID":     {retained: rowformat.Intake{Consumer: "intake", MessageID: "b"}, want: []string{"b"}},
		"another intake": {retained: rowformat.Intake{Consumer: "other", MessageID: "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.AcceptFromIntake(order, viaIntake())

			require.NoError(t, f.retain(test.retained))
			f.die()

			require.Equal(t, test.want, f.InboxRows("intake"))
			require.Empty(t, f.reservations())
		})
	}
}

func TestB18_RetainRestoresTheRowOfASkippedMessage(t *testing.T) {
	f := newFixture(t)

	require.NoError(t, f.retain(viaIntake()))

	require.Equal(t, []string{"a"}, f.InboxRows("intake"))
}

func TestB18_RetainFailsWhileADeliveryHasReadTheRowWithoutTheFlag(t *testing.T) {
	for retained, want := range map[bool]error{false: delivery.ErrLastAttemptUnfinished, true: nil} {
		f := newFixture(t)
		from := viaIntake()
		from.Retained = retained
		f.AcceptFromIntake(order, from)
		f.Deliver(order)

		require.ErrorIs(t, f.retain(from), want)
	}
}

func TestB18_WriteCountChangesOnlyWithAWrite(t *testing.T) {
	f := newFixture(t)

	require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		count := func() delivery.WriteCount {
			count, err := f.intakes().CountWrites(ctx)
			require.NoError(t, err)
			return count
		}

		before := count()
		require.True(t, before.Known)
		require.Equal(t, before, count())

		_, err := f.Store.TryBegin(ctx, order.Key())
		require.Greater(t, count().Writes, before.Writes)
		return err
	}))
}
