package failures_test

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
)

func TestB6_EachFailureCountsUntilTheCountIsReset(t *testing.T) {
	f := newFixture(t)

	require.Equal(t, 1, f.Fail(t.Context(), order, delivery.Details{}))
	require.Equal(t, 2, f.Fail(t.Context(), order, delivery.Details{}))
	require.Equal(t, 2, f.FailureCount(order))

	require.NoError(t, f.Protocol.Forget(t.Context(), consumer, order.ID))
	require.Zero(t, f.FailureCount(order))
}

func TestB6_FailureThatWasCountedInAdvanceOnlyAddsItsError(t *testing.T) {
	f := newFixture(t)
	f.Fail(t.Context(), order, delivery.Details{CountsInAdvance: true})
	f.Fail(t.Context(), order, delivery.Details{CountsInAdvance: true})
	require.Empty(t, f.History(order))

	failed := order.Postponed()
	failed.Counted = true
	failed.Error = "declined"
	attempts, _, err := f.Protocol.Inbox.Postpone(t.Context(), failed, inboxfixture.AnHour, delivery.Details{MaxReturnedCount: 1})

	require.NoError(t, err)
	require.Equal(t, 1, attempts, "the other count belongs to another delivery")
	require.Equal(t, []string{"2 orders declined"}, f.Column(`SELECT concat_ws(' ', attempts, topic, last_error) FROM inbox_failures`))
	require.Equal(t, []string{"declined"}, f.History(order))
}

func TestB6_UncountTakesBackOneAttempt(t *testing.T) {
	for name, test := range map[string]struct {
		count, want      int
		retainFirstCount bool
	}{
		"second count":         {count: 2, want: 1},
		"first count":          {count: 1, want: 0},
		"retained first count": {count: 1, retainFirstCount: true, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			for range test.count {
				f.Fail(t.Context(), order, delivery.Details{})
			}

			require.NoError(t, f.Protocol.Inbox.Uncount(t.Context(), consumer, order.ID, test.retainFirstCount))

			require.Equal(t, test.want, f.FailureCount(order))
		})
	}
}

func TestB6_UncountedPostponeReturnsTheCountUnchanged(t *testing.T) {
	f := newFixture(t)
	f.Fail(t.Context(), order, delivery.Details{})

	attempts, _, err := f.Protocol.Inbox.Postpone(t.Context(), order.Postponed(), inboxfixture.AnHour, delivery.Details{Uncounted: true})

	require.NoError(t, err)
	require.Equal(t, 1, attempts)
	require.Equal(t, 1, f.FailureCount(order))
}

func TestB6_EarlyFailureIsExcused(t *testing.T) {
	perAttempt := func(d time.Duration) func(int) time.Duration {
		return func(attempts int) time.Duration { return time.Duration(attempts) * d }
	}

	for name, details := range map[string]delivery.Details{
		"grace period":         {Grace: time.Hour},
		"backoff":              {MinTotalBackoff: perAttempt(time.Hour)},
		"grace period is more": {Grace: time.Hour, MinTotalBackoff: perAttempt(time.Minute)},
		"backoff is more":      {Grace: time.Minute, MinTotalBackoff: perAttempt(time.Hour)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				require.Equal(t, 1, f.Fail(t.Context(), order, details), "the first failure always counts")

				time.Sleep(time.Hour - time.Second)
				require.Equal(t, 1, f.Fail(t.Context(), order, details))

				time.Sleep(time.Second)
				require.Equal(t, 2, f.Fail(t.Context(), order, details))
			})
		})
	}
}

func TestF1_PauseUsesUpNoGracePeriod(t *testing.T) {
	for name, isTimed := range map[string]bool{"resumed": false, "timed": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				details := delivery.Details{Grace: time.Hour}
				f.Fail(t.Context(), order, details)

				pause := inbox.Pause{Name: consumer}
				if isTimed {
					pause.Until = time.Now().Add(2 * time.Hour)
				}
				_, err := f.Store.Pause(t.Context(), pause)
				require.NoError(t, err)
				time.Sleep(2 * time.Hour)
				if !isTimed {
					_, err = f.Store.Resume(t.Context(), consumer)
					require.NoError(t, err)
				}

				time.Sleep(59 * time.Minute)
				require.Equal(t, 1, f.Fail(t.Context(), order, details))

				time.Sleep(2 * time.Minute)
				require.Equal(t, 2, f.Fail(t.Context(), order, details))
			})
		})
	}
}

func TestB6_HigherCountOfTwoStoresApplies(t *testing.T) {
	source, handlers := newFixture(t), newFixture(t)
	source.Postpone(order, time.Hour)
	ctx, _ := source.Deliver(order)

	count, err := handlers.Protocol.FailureCount(ctx, order.Key())
	require.NoError(t, err)
	require.Equal(t, 1, count)

	handlers.Fail(ctx, order, delivery.Details{})
	handlers.Fail(ctx, order, delivery.Details{})
	count, err = handlers.Protocol.FailureCount(ctx, order.Key())
	require.NoError(t, err)
	require.Equal(t, 2, count)
}

func TestD4_CountIsReadOnTheConnectionOfTheTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.DB.SetMaxOpenConns(1)
		f.Fail(t.Context(), order, delivery.Details{})

		require.NoError(t, f.DB.Work.Do(t.Context(), func(ctx context.Context) error {
			count, err := f.Protocol.FailureCount(ctx, order.Key())
			require.Equal(t, 1, count)
			return err
		}))
	})
}

func TestB7_OnlyTheHandlersFailureMakesAStoredMessageRun(t *testing.T) {
	for name, store := range map[string]func(fixture){
		"accepted": func(f fixture) { f.Accept(order) },
		"retry":    func(f fixture) { f.Postpone(order, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			store(f)
			ctx, _ := f.Deliver(order)

			f.Fail(ctx, order, delivery.Details{})
			require.Equal(t, []string{"0"}, f.Column(`SELECT must_run FROM inbox_stored`))

			f.Fail(ctx, order, delivery.Details{FailedInHandler: true})
			require.Equal(t, []string{"1"}, f.Column(`SELECT must_run FROM inbox_stored`))
			require.Equal(t, []string{"1"}, f.Column(`SELECT must_run FROM inbox_failures`))
		})
	}
}

func TestF1_FailedMessageLeavesThePausedBacklog(t *testing.T) {
	f := newFixture(t)
	m := inboxfixture.Message{ID: "a", OrderingKey: rowformat.BacklogKey(inboxfixture.Topic)}
	f.Postpone(m, time.Hour)
	ctx, _ := f.Deliver(m)
	const inBacklog = `SELECT message_id FROM inbox_stored WHERE ordering_key IS NOT NULL`

	f.Fail(ctx, m, delivery.Details{CountsInAdvance: true})
	require.NotEmpty(t, f.Column(inBacklog))

	_, _, err := f.Protocol.Inbox.Postpone(ctx, m.Postponed(), inboxfixture.AnHour, delivery.Details{Uncounted: true})
	require.NoError(t, err)
	require.Empty(t, f.Column(inBacklog))
}

func TestA15_SuccessInAFailureCountForbidsTheHook(t *testing.T) {
	for _, rowID := range []string{order.ID, "moved"} {
		f := newFixture(t)
		f.Postpone(order, time.Hour)
		f.Exec(`UPDATE inbox_failures SET had_success = 1`)
		dead, details := inboxfixture.Message{ID: rowID}.Dead()
		details.Hook = func(context.Context, inbox.Dead) error { return nil }
		if rowID != order.ID {
			details.MovedFrom = order.ID
		}

		require.ErrorIs(t, f.Protocol.Inbox.Bury(t.Context(), dead, details), delivery.ErrHadSuccess, rowID)
	}
}
