package jobs_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// onShipping runs a test with a harness and a job that ships orders.
func onShipping(t *testing.T, run func(*testing.T, *service, *routertest.Harness, *jobs.Job[order])) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		h := s.newHarness()
		run(t, s, h, jobs.Add(h.Router, "ship", s.ship, jobs.Config{}))
	})
}

func TestB2_SendCommitsOnlyWithItsTransaction(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		withoutTransaction := ship.Send(t.Context(), order{ID: "a"}, jobs.Options{})
		rolledBack := s.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, ship.Send(ctx, order{ID: "b"}, jobs.Options{}))
			return errUnavailable
		})

		require.ErrorIs(t, withoutTransaction, uow.ErrNoTransaction)
		require.ErrorContains(t, withoutTransaction, "call it inside work.Do or a handler")
		require.ErrorIs(t, rolledBack, errUnavailable)
		require.NoError(t, h.Advance(0))
		require.Empty(t, s.shipped())
	})
}

func TestB1_SendSkipsDuplicates(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		for range 2 { // the second time, the originals are processed
			require.NoError(t, send(s, ship, order{ID: "by ID"}, jobs.Options{ID: "1"}))
			require.NoError(t, send(s, ship, order{ID: "by ID"}, jobs.Options{ID: "1"}))
			require.NoError(t, send(s, ship, order{ID: "by key"}, jobs.Options{IdempotencyKey: "key"}))
			require.NoError(t, send(s, ship, order{ID: "other payload"}, jobs.Options{IdempotencyKey: "key"}))

			require.NoError(t, h.Advance(0))
			require.Equal(t, []string{"by ID", "by key"}, s.shipped())
		}
	})
}

func TestB1_SendRejectsAJobThatWouldNeverRun(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		require.NoError(t, send(s, ship, order{ID: "a"}, jobs.Options{ID: "pending"}))
		require.NoError(t, send(s, ship, order{ID: "b"}, jobs.Options{ID: "canceled"}))
		_, err := ship.Cancel(t.Context(), "canceled")
		require.NoError(t, err)

		changedPayload := send(s, ship, order{ID: "changed"}, jobs.Options{ID: "pending"})
		canceledID := send(s, ship, order{ID: "b"}, jobs.Options{ID: "canceled"})
		changedDueTime := s.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, ship.Send(ctx, order{ID: "c"}, jobs.Options{ID: "repeated"}))
			return ship.Send(ctx, order{ID: "c"}, jobs.Options{ID: "repeated", DueAt: time.Now().Add(time.Hour)})
		})

		require.ErrorIs(t, changedPayload, outboxstore.ErrConflict)
		require.ErrorIs(t, canceledID, outboxstore.ErrConflict)
		require.ErrorIs(t, changedDueTime, outboxstore.ErrConflict)
		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"a"}, s.shipped())
	})
}

func TestB1_PayloadThatIsNotJSONIsRejected(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		job := jobs.Add[chan int](s.newRouter(), "ship", nil, jobs.Config{})

		require.ErrorContains(t, send(s, job, nil, jobs.Options{}), "encode the payload")
		require.ErrorContains(t, jobs.Publish(t.Context(), s.outbox, "shipped", make(chan int), jobs.Options{}), "encode the payload")
	})
}

func TestA22_B1_PayloadWithoutExportedFieldsIsRejected(t *testing.T) {
	type hidden struct{ id string }
	const want = "has no exported field"

	s := newService(t, databases.Borrow(t, "sqlite"))
	r := s.newRouter()
	job := jobs.Add(r, "ship", func(context.Context, hidden) error { return nil }, jobs.Config{})

	require.ErrorContains(t, startupError(t, r), want)
	require.ErrorContains(t, send(s, job, hidden{id: "a"}, jobs.Options{}), want)
}

func TestB1_C1_ValueThatJSONWouldChangeIsRejected(t *testing.T) {
	type money struct{ cents int }
	type payout struct{ Amount money }
	const want = "payout.Amount changes on its way through JSON"

	s := newService(t, databases.Borrow(t, "sqlite"))
	job := jobs.Add[payout](s.newRouter(), "pay", nil, jobs.Config{})
	sent := payout{Amount: money{cents: 4200}}

	require.ErrorContains(t, send(s, job, sent, jobs.Options{}), want)
	require.ErrorContains(t, jobs.Publish(t.Context(), s.outbox, "paid", sent, jobs.Options{}), want)
}

func TestF3_CancelOfAnUnknownIDDoesNotStopItsLaterJob(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		result, err := ship.Cancel(t.Context(), "1")
		require.NoError(t, err)
		require.Zero(t, result)

		require.NoError(t, send(s, ship, order{ID: "a"}, jobs.Options{ID: "1"}))
		require.NoError(t, h.Advance(0))
		require.Equal(t, []string{"a"}, s.shipped())
	})
}

func TestB6_JobThatKeepsRequestingADelayBecomesDead(t *testing.T) {
	s := newService(t, databases.Borrow(t, "sqlite"))
	h := s.newHarness()
	runs := 0
	job := jobs.Add(h.Router, "ship", func(context.Context, order) error {
		runs++
		return middleware.RetryIn(retryDelay/4, errUnavailable)
	}, jobs.Config{})
	require.NoError(t, send(s, job, order{}, jobs.Options{}))

	require.ErrorIs(t, h.Advance(3*retryDelay), errUnavailable)

	require.Greater(t, runs, 2, "the runs of the grace period count no attempts")
	require.Len(t, h.Dead(), 1)
}

// runLeased runs handle as the leased job "charge" with the ID "charge-1", including its retry. It returns the error
// of the last run.
func runLeased(s *service, h *routertest.Harness, handle func(context.Context, *jobs.Job[order]) error) error {
	var charge *jobs.Job[order]
	charge = jobs.Add(h.Router, "charge", func(ctx context.Context, _ order) error {
		return handle(ctx, charge)
	}, jobs.Config{Mode: router.Leased})

	require.NoError(s.t, send(s, charge, order{}, jobs.Options{ID: "charge-1", Tenant: "acme"}))
	return h.Advance(2 * retryDelay)
}

// An error at the commit would repeat the handler's remote call.
func TestA15_B1_LeasedHandlerLearnsOfAnInvalidJobImmediately(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		runs := 0
		var oversized, invalidID error

		err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			runs++
			oversized = ship.Send(ctx, order{ID: strings.Repeat("x", maxPayload)}, jobs.Options{})
			invalidID = ship.Send(ctx, order{}, jobs.Options{ID: "a\x00"})
			return ship.Send(ctx, order{ID: "a"}, jobs.Options{})
		})

		require.NoError(t, err)
		require.ErrorIs(t, oversized, outboxstore.ErrInvalid)
		require.ErrorIs(t, invalidID, inbox.ErrInvalidMessageID)
		require.Equal(t, 1, runs)
		require.Equal(t, []string{"a"}, s.shipped())
	})
}

func TestA15_B1_LeasedHandlerCannotSendItsOwnID(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, _ *jobs.Job[order]) {
		var sendErr error

		_ = runLeased(s, h, func(ctx context.Context, charge *jobs.Job[order]) error {
			sendErr = charge.Send(ctx, order{}, jobs.Options{ID: "charge-1"})
			return sendErr
		})

		require.ErrorContains(t, sendErr, "message_republished")
	})
}

func TestA15_B1_LeasedHandlerCannotSendToAnotherUnitOfWork(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, _ *jobs.Job[order]) {
		foreign := jobs.Add(newService(t, s.db).newRouter(), "ship", s.ship, jobs.Config{})
		var sendErr error

		_ = runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			sendErr = foreign.Send(ctx, order{}, jobs.Options{})
			return sendErr
		})

		require.ErrorIs(t, sendErr, uow.ErrNoTransaction)
		require.Empty(t, s.shipped())
	})
}

func TestA15_B5_LeasedHandlersJobsKeepTheirDueTimesAndInheritTheTenant(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		require.NoError(t, runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			delayed := delay.WithContext(ctx, delay.For(time.Hour))
			return errors.Join(
				ship.Send(ctx, order{ID: "now"}, jobs.Options{}),
				ship.Send(ctx, order{ID: "due"}, jobs.Options{DueAt: time.Now().Add(time.Hour)}),
				ship.Send(delayed, order{ID: "delayed"}, jobs.Options{}),
			)
		}))
		require.Equal(t, []string{"now"}, s.shipped())

		require.NoError(t, h.Advance(time.Hour))
		require.ElementsMatch(t, []string{"now", "due", "delayed"}, s.shipped())

		var ofTenant int
		require.NoError(t, s.db.QueryRow("SELECT count(*) FROM inbox_stored WHERE consumer = 'ship' AND tenant_id = 'acme'").Scan(&ofTenant))
		require.Equal(t, 3, ofTenant)
	})
}

func TestA15_B2_FailedLeasedRunSendsNoJob(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			return errors.Join(ship.Send(ctx, order{ID: "a"}, jobs.Options{}), errUnavailable)
		})

		require.ErrorIs(t, err, errUnavailable)
		require.Empty(t, s.shipped())
	})
}

func TestA15_B14_ConflictOfALeasedHandlersJobRunsNoDeadHook(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.config.OnDead = func(context.Context, inbox.Dead) error {
			t.Error("the dead hook has compensated for a handler that succeeded")
			return nil
		}
		h := s.newHarness()
		ship := jobs.Add(h.Router, "ship", s.ship, jobs.Config{})
		require.NoError(t, send(s, ship, order{ID: "a"}, jobs.Options{ID: "1"}))

		err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			return ship.Send(ctx, order{ID: "changed"}, jobs.Options{ID: "1"})
		})

		require.ErrorIs(t, err, outboxstore.ErrConflict)
		require.Len(t, h.Dead(), 1)
		require.Equal(t, []string{"a"}, s.shipped())
	})
}

func TestA15_B1_LeasedHandlerCanTolerateAConflictInOnComplete(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		require.NoError(t, send(s, ship, order{ID: "a"}, jobs.Options{ID: "1"}))
		var sendErrs []error

		err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			return middleware.OnComplete(ctx, func(ctx context.Context) error {
				sendErrs = append(sendErrs, ship.Send(ctx, order{ID: "changed"}, jobs.Options{ID: "1"}))
				return ship.Send(ctx, order{ID: "b"}, jobs.Options{})
			})
		})

		require.NoError(t, err)
		require.Len(t, sendErrs, 1)
		require.ErrorIs(t, sendErrs[0], outboxstore.ErrConflict)
		require.Equal(t, []string{"a", "b"}, s.shipped())
	})
}

func TestA15_B2_OnlyDoSendsSeparatelyFromALeasedHandler(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		publisher := s.outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})
		sendBoth := func(ctx context.Context, id string) error {
			return errors.Join(
				ship.Send(ctx, order{ID: id}, jobs.Options{ID: id}),
				publisher.Publish("shipped", message.NewMessageWithContext(ctx, id, nil)),
			)
		}

		err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			assert.NoError(t, sendBoth(uow.Detach(ctx), "detached"))
			assert.NoError(t, s.work.Do(ctx, func(ctx context.Context) error { return sendBoth(ctx, "in Do") }))
			return errUnavailable
		})

		require.ErrorIs(t, err, errUnavailable)
		require.Equal(t, []string{"in Do"}, s.shipped())
		require.Len(t, h.Published("shipped"), 1)
		require.Equal(t, "in Do", h.Published("shipped")[0].UUID)
	})
}

// The store cannot find a job that waits for the handler's success, so the job would run although it was canceled.
func TestA15_F3_LeasedHandlerCannotCancelItsUnstoredJob(t *testing.T) {
	for name, inTransaction := range map[string]bool{"directly": false, "in a transaction": true} {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				s.config.OnDead = func(context.Context, inbox.Dead) error {
					t.Error("the dead hook has compensated for a mistake in the program")
					return nil
				}
				h := s.newHarness()
				ship := jobs.Add(h.Router, "ship", s.ship, jobs.Config{})
				cancel := func(ctx context.Context) error {
					_, err := ship.Cancel(ctx, "1")
					return err
				}

				err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
					if err := ship.Send(ctx, order{ID: "a"}, jobs.Options{ID: "1"}); err != nil {
						return err
					}
					if inTransaction {
						return s.work.Do(ctx, cancel)
					}
					return cancel(ctx)
				})

				require.ErrorContains(t, err, "call Cancel inside middleware.OnComplete")
				require.Len(t, h.Dead(), 1)
				require.Empty(t, s.shipped())
			})
		})
	}
}

func TestA15_F3_LeasedHandlerCancelsStoredJobsAndOnComplete(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		var inTime []bool
		cancel := func(ctx context.Context, id string) error {
			result, err := ship.Cancel(ctx, id)
			inTime = append(inTime, result.InTime)
			return err
		}
		later := jobs.Options{ID: "stored", DueAt: time.Now().Add(time.Hour)}
		require.NoError(t, send(s, ship, order{ID: "stored"}, later))

		require.NoError(t, runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
			return errors.Join(
				ship.Send(ctx, order{ID: "unstored"}, jobs.Options{ID: "unstored"}),
				cancel(ctx, "stored"),
				middleware.OnComplete(ctx, func(ctx context.Context) error { return cancel(ctx, "unstored") }),
			)
		}))
		require.NoError(t, h.Advance(time.Hour))

		require.Equal(t, []bool{true, true}, inTime)
		require.Empty(t, s.shipped())
	})
}
