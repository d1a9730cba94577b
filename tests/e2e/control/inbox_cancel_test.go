package control_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestF3_InboxCancelInEveryState(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		messages, stop := f.subscribe()
		f.accept("processed", "", 0)
		f.process(messages, "processed")
		f.accept("running", "", 0)
		running := f.receive(messages, "running")
		f.bury("dead")
		f.fail("failing")
		f.postpone("leased", "")

		require.NoError(t, s.work.Do(ctx, func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(f.store).TakeLease(ctx, f.key("leased"), time.Hour)
			return err
		}))

		f.postpone("redundant", "")
		f.redeliver("redundant")

		for id, state := range map[string]inbox.State{
			"processed": inbox.StateHandled, "running": inbox.StateRunning, "dead": inbox.StateDead, "failing": inbox.StateFailing,
			"leased": inbox.StateRunning, "redundant": inbox.StateHandled, "unknown": "",
		} {
			f.cancel(ctx, id, false, state)
			f.reschedule(ctx, id, time.Now(), false, state)
		}

		outcome, err := f.handle(running, func(ctx context.Context) error {
			f.cancel(ctx, "running", false, inbox.StateHandled)
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)

		stop()

		f.accept("pending", "", 0)
		f.accept("scheduled", "", time.Hour)
		f.postpone("retrying", "")

		for _, id := range []string{"pending", "scheduled", "retrying"} {
			f.cancel(ctx, id, true, inbox.StateCanceled)
			f.cancel(ctx, id, true, inbox.StateCanceled)
			f.reschedule(ctx, id, time.Now(), false, inbox.StateCanceled)
			require.False(t, f.finding(id, inbox.StateCanceled).Erased)
			require.Equal(t, inbox.Duplicate, f.redeliver(id))

			f.acceptCanceled(id)
		}

		failing, err := f.store.Failing(ctx, inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Len(t, failing, 2, "only failing and leased keep their failure counts")
	})
}

func TestF3_InboxChangeFollowsItsTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		messages, _ := f.subscribe()
		f.accept("scheduled", "", time.Hour)
		f.postpone("retrying", "")

		later := time.Now().Add(48 * time.Hour).Truncate(time.Second)
		for _, outcome := range []error{errors.New("roll back"), nil} {
			require.True(t, f.finding("scheduled", inbox.StateAccepted).At.Before(later))
			require.Equal(t, 1, f.finding("retrying", inbox.StateWaiting).Attempts)

			require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
				_, err := f.store.Accept(ctx, f.envelope("new", "", time.Time{}), f.envelope("moved", "", time.Time{}))
				require.NoError(t, err)
				f.reschedule(ctx, "moved", later.Add(time.Hour), true, inbox.StateAccepted)
				f.reschedule(ctx, "moved", later, true, inbox.StateAccepted)
				f.reschedule(ctx, "scheduled", later, true, inbox.StateAccepted)

				for _, id := range []string{"new", "retrying", "retrying"} {
					f.cancel(ctx, id, true, inbox.StateCanceled)
				}

				f.reschedule(ctx, "new", later, false, inbox.StateCanceled)
				return outcome
			}), outcome)
		}

		f.accept("last", "", 0)
		f.process(messages, "last")
		f.finding("new", inbox.StateCanceled)
		f.finding("retrying", inbox.StateCanceled)
		require.True(t, later.Equal(f.finding("moved", inbox.StateAccepted).At))
		require.True(t, later.Equal(f.finding("scheduled", inbox.StateAccepted).At))
	})
}

func TestF3_InboxCancelInJoinedTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.postpone("timeout", "")

		for _, commit := range []bool{false, true} {
			f.finding("timeout", inbox.StateWaiting)
			tx, err := s.db.BeginTx(t.Context(), nil)
			require.NoError(t, err)

			require.NoError(t, s.work.Join(t.Context(), tx, func(ctx context.Context) error {
				f.cancel(ctx, "timeout", true, inbox.StateCanceled)
				return nil
			}))

			if commit {
				require.NoError(t, tx.Commit())
			} else {
				require.NoError(t, tx.Rollback())
			}
		}

		f.finding("timeout", inbox.StateCanceled)
	})
}

func TestF3_InboxChangeKeepsOrderAndWakes(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		messages, _ := f.subscribe()
		f.postpone("first", "order-1")
		f.accept("second", "order-1", time.Hour)
		f.accept("third", "order-1", time.Hour)
		f.accept("fourth", "order-1", 0)
		f.reschedule(ctx, "third", time.Unix(1, 0), true, inbox.StateAccepted)
		f.reschedule(ctx, "first", time.Now(), true, inbox.StateWaiting)
		f.process(messages, "first")
		f.cancel(ctx, "second", true, inbox.StateCanceled)
		f.process(messages, "third")
		f.process(messages, "fourth")

		f.accept("late", "", time.Hour)
		f.accept("recent", "", 0) // moves the scan position of claims
		f.process(messages, "recent")
		f.reschedule(ctx, "late", time.Unix(1, 0), true, inbox.StateAccepted)
		f.process(messages, "late")
	})
}

// SQLite's clock lags by up to a millisecond, and many rounds claim within that time.
func TestF3_RescheduleToNowIsDueImmediately(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		o := newOutboxRig(t, s)
		messages, _ := f.subscribe()
		for i := range 30 {
			later := outboxEnvelope(fmt.Sprint("m", i))
			id := later.Message.UUID
			later.DueAt = time.Now().Add(time.Hour)
			o.add(later)
			require.True(t, o.reschedule(t.Context(), id, time.Now()).InTime)

			o.claim(id)

			f.accept(id, "", time.Hour)
			f.reschedule(t.Context(), id, time.Now(), true, inbox.StateAccepted)
			f.process(messages, id)
		}
	}, "sqlite")
}

func TestF3_InboxCancelRacesTheSubscriber(t *testing.T) {
	testutil.Extended(t)

	onEngines(t, func(t *testing.T, s stores) {
		const rounds = 32 // on each store
		f := newInboxFixture(t, s)

		messages, stop := f.subscribe()
		handled := make(chan string, rounds)
		var handler sync.WaitGroup
		handler.Go(func() {
			for msg := range messages {
				if outcome, err := f.handle(msg, nil); assert.NoError(t, err) && outcome == inbox.Fresh {
					handled <- msg.UUID
				}
			}
		})

		canceled := 0
		for i := range rounds {
			id := fmt.Sprint("race-", i)
			if i%2 == 0 {
				f.accept(id, "", 0)
			} else {
				f.postpone(id, "")
				f.reschedule(t.Context(), id, time.Unix(1, 0), true, inbox.StateWaiting)
			}

			time.Sleep(time.Duration(i%8/2) * 500 * time.Microsecond) // varies the winner
			result, err := f.store.Cancel(t.Context(), f.consumer, id)
			require.NoError(t, err)

			if result.InTime {
				canceled++
				continue
			}

			what := fmt.Sprintf("the handling of %s, which was not canceled (%+v)", id, result)
			require.Equal(t, id, testutil.Receive(t, what, handled, testutil.Within(30*time.Second)))
		}

		f.accept("last", "", 0)
		require.Equal(t, "last", <-handled)

		stop()
		handler.Wait()
		require.Empty(t, handled)

		t.Logf("canceled %d of %d", canceled, rounds)
	}, "postgres", "mariadb") // SQLite has no concurrent writers
}

func TestF3_InboxCancelWaitsForOtherTransactions(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.store = inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond))

		f.postpone("retrying", "")
		_, err := f.deliver(t.Context(), f.key("retrying"), func(ctx context.Context) error {
			f.cancel(uow.Detach(ctx), "retrying", false, inbox.StateRunning)
			return errors.New("the handler failed")
		})
		require.Error(t, err)
		require.Equal(t, 1, f.finding("retrying", inbox.StateWaiting).Attempts)

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			f.cancel(ctx, "retrying", true, inbox.StateCanceled)
			_, err := f.store.Reschedule(uow.Detach(ctx), f.consumer, "retrying", time.Now())
			require.ErrorContains(t, err, "inboxstore: reschedule:")

			conn, err := s.work.Conn(ctx)
			require.NoError(t, err)
			n, err := conn.Exec(ctx, "SELECT WHERE current_setting('lock_timeout') = '0'")
			require.NoError(t, err)
			require.EqualValues(t, 1, n, "the caller's lock timeout must be restored")

			return nil
		}))
	}, "postgres") // the other databases wait for the connection's timeout
}

func TestF3_F5_InboxFormerNames(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		old := newInboxFixture(t, s)
		renamed := newInboxFixture(t, s)
		ctx := t.Context()
		renamed.consumer = "shop/billing"
		old.redeliver("processed")
		old.accept("pending", "", 0)
		old.postpone("retrying", "")
		old.bury("dead")
		time.Sleep(2 * time.Millisecond) // SQLite's clock counts milliseconds
		store := s.inbox.(*inboxstore.Store)
		_, err := inboxtest.Switch(ctx, inboxstore.New(s.work), renamed.consumer, old.consumer)
		require.NoError(t, err)

		requireSkipped := func(id string, want bool) {
			seen, err := inboxtest.Protocol(store).SeenFormerly(ctx, renamed.key(id), old.consumer, nil)
			require.NoError(t, err)
			assert.Equal(t, want, seen, "the renamed consumer's redelivery of %s", id)
		}

		renamed.accept("processed", "", 0)
		renamed.cancel(ctx, "processed", false, inbox.StateHandled)
		old.cancel(ctx, "pending", true, inbox.StateCanceled)
		requireSkipped("pending", true)

		old.postpone("other service", "")
		old.cancel(ctx, "other service", true, inbox.StateCanceled)
		requireSkipped("other service", false)

		// "billing" may belong to another service, because NewService also records a name.
		result, err := store.Erase(ctx, inbox.Erasure{MessageID: "dead", Consumer: renamed.consumer, DryRun: true})
		require.NoError(t, err)
		assert.Zero(t, result)

		old.erase(inbox.Erasure{MessageID: "dead"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: 1})
		require.True(t, old.finding("dead", inbox.StateCanceled).Erased)
		requireSkipped("dead", true)

		old.cancel(ctx, "retrying", false, inbox.StateWaiting) // the new name may be handling a redelivery
		old.erase(inbox.Erasure{MessageID: "retrying"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: 2})
		requireSkipped("retrying", true)
	})
}

func TestF3_InboxPurgeDeletesCanceledRowWithoutInboxRow(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		for _, id := range []string{"orphan", "retained"} {
			f.accept(id, "", 0)
			f.cancel(t.Context(), id, true, inbox.StateCanceled)
		}
		f.exec("UPDATE inbox_messages SET consumer = 'audit' WHERE message_id = 'orphan'")
		f.finding("orphan", inbox.StateCanceled)

		time.Sleep(2 * time.Millisecond)
		_, err := f.store.Purge(t.Context(), inboxstore.Retention{Stored: time.Microsecond, Processed: time.Hour}, 10)
		require.NoError(t, err)

		require.Empty(t, f.find("orphan"))
		f.finding("retained", inbox.StateCanceled)
	})
}

func TestF3_F5_InboxInvalidArguments(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		store := newInboxFixture(t, s).store
		ctx := t.Context()
		_, err := store.Cancel(ctx, "", strings.Repeat("x", 256))
		require.ErrorContains(t, err, "consumer name is empty")
		require.ErrorContains(t, err, "255")

		_, err = store.Reschedule(ctx, "billing", "", time.Time{})
		require.ErrorContains(t, err, "message ID is empty")
		require.ErrorContains(t, err, "due time is zero")

		_, err = store.Reschedule(ctx, "billing", "m", time.Now().AddDate(9000, 0, 0))
		require.ErrorContains(t, err, "9999")

		_, err = store.Erase(ctx, inbox.Erasure{Consumer: "billing"})
		require.ErrorContains(t, err, "neither MessageID nor Tenant")
	})
}

// acceptCanceled accepts a message again after its cancellation, which must be a conflict.
func (f inboxFixture) acceptCanceled(id string) inboxstore.Result {
	f.t.Helper()

	results, err := f.store.AcceptOwn(f.t.Context(), f.envelope(id, "", time.Time{}))
	require.ErrorIs(f.t, err, outboxstore.ErrConflict, id)
	require.Equal(f.t, inboxstore.AlreadyAccepted, results[0].Outcome, id)
	require.True(f.t, results[0].Conflict, id)
	return results[0]
}
