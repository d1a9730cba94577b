package jobs_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

// This file checks what happens to a job or event whose ID or idempotency key is known.

func TestB1_RepeatedJobIsComparedByValue(t *testing.T) {
	type nextOrder struct {
		Urgent      bool
		Payment, ID string
	}

	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		id := jobs.Options{ID: "1"}
		nextRelease := jobs.Add[nextOrder](s.newRouter(), "ship", nil, jobs.Config{})
		require.NoError(t, send(s, ship, order{ID: "a"}, id))

		for range 2 { // the second time, the original is processed
			require.NoError(t, send(s, nextRelease, nextOrder{ID: "a"}, id))
			require.ErrorIs(t, send(s, nextRelease, nextOrder{ID: "a", Urgent: true}, id), outboxstore.ErrConflict)

			require.NoError(t, h.Advance(0))
			require.Equal(t, []string{"a"}, s.shipped())
		}
	})
}

func TestB1_ResentEventIsComparedByValue(t *testing.T) {
	const (
		first  = `{"ID": "1", "Attempt": 1}`
		resent = `{"Attempt":2,"ID":"\u0031"}`
	)

	for name, test := range map[string]struct {
		dies, hasHook bool
		wantShipped   []string
		wantDead      int
	}{
		"processed":   {wantShipped: []string{"1"}},
		"dead":        {dies: true, wantShipped: []string{"1"}},
		"compensated": {dies: true, hasHook: true, wantDead: 1},
	} {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				if test.hasHook {
					s.config.OnDead = func(context.Context, inbox.Dead) error { return nil }
				}
				h := s.newHarness()
				webhook := jobs.Add(h.Router, "payments", func(ctx context.Context, o order) error {
					if test.dies && string(jobs.Message(ctx).Payload) == first {
						return middleware.Permanent(errUnavailable)
					}
					return s.ship(ctx, o)
				}, jobs.Config{}).Webhook(verify, describe)
				require.Equal(t, http.StatusOK, post(webhook, validSignature, first))
				require.Equal(t, test.dies, h.Advance(0) != nil)

				require.Equal(t, http.StatusOK, post(webhook, validSignature, resent))
				require.NoError(t, h.Advance(0))

				require.Equal(t, test.wantShipped, s.shipped())
				require.Len(t, h.Dead(), test.wantDead)
			})
		})
	}
}

func TestB1_C1_TenantsDoNotHideEachOthersMessages(t *testing.T) {
	byKey := jobs.Options{IdempotencyKey: "payout-17"}
	byID := jobs.Options{ID: "17"}

	for name, test := range map[string]struct {
		opts            jobs.Options
		isEvent         bool
		tenants, orders [2]string
		wantErr         string
	}{
		"key of a job":        {opts: byKey, tenants: [2]string{"a", "b"}, orders: [2]string{"1", "2"}, wantErr: "set Options.Tenant"},
		"key of an event":     {opts: byKey, isEvent: true, tenants: [2]string{"a", "b"}, orders: [2]string{"1", "2"}, wantErr: "set Options.Tenant"},
		"key of shared work":  {opts: byKey, tenants: [2]string{"a", "b"}},
		"key without tenants": {opts: byKey, orders: [2]string{"1", "2"}},
		"ID of a job":         {opts: byID, tenants: [2]string{"a", "b"}, wantErr: "another tenant"},
		"ID in one tenant":    {opts: byID, tenants: [2]string{"a", "a"}},
		"ID gains a tenant":   {opts: byID, tenants: [2]string{"", "a"}},
		"ID of equal events":  {opts: byID, isEvent: true, tenants: [2]string{"a", "b"}},
	} {
		for mode, cfg := range map[string]jobs.Config{"transactional": {}, "leased": {Mode: router.Leased}, "shared": {Batch: 10}} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				s := newService(t, databases.Borrow(t, "sqlite"))
				h := s.newHarness()
				ship := jobs.Add(h.Router, "ship", s.ship, jobs.Config{})
				sender := jobs.Add(h.Router, "close", func(ctx context.Context, o order) error {
					if test.isEvent {
						return jobs.Publish(ctx, s.outbox, "closed", o, test.opts)
					}
					return ship.Send(ctx, o, test.opts)
				}, cfg)
				run := func(i int) error {
					require.NoError(t, send(s, sender, order{ID: test.orders[i]}, jobs.Options{Tenant: test.tenants[i]}))
					return h.Advance(0)
				}
				require.NoError(t, run(0))

				err := run(1)

				require.Equal(t, 1, len(s.shipped())+len(h.Published("closed")))
				if test.wantErr == "" {
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, outboxstore.ErrConflict)
				require.ErrorContains(t, err, test.wantErr)
			})
		}
	}
}

func TestB1_JobDoesNotReplaceAnotherTenantsDeadLetter(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		h := s.newHarness()
		remind := jobs.Add(h.Router, "remind", func(context.Context, order) error {
			return middleware.Permanent(errUnavailable)
		}, jobs.Config{})
		sender := jobs.Add(h.Router, "close", func(ctx context.Context, o order) error {
			return remind.Send(ctx, o, jobs.Options{ID: "17"})
		}, jobs.Config{})

		for _, tenant := range []string{"a", "b"} {
			require.NoError(t, send(s, sender, order{}, jobs.Options{Tenant: tenant}))
			require.ErrorIs(t, h.Advance(0), errUnavailable)
		}

		require.Len(t, h.Dead(), 2)
	})
}

func TestF3_OnlyRescheduleMovesAJob(t *testing.T) {
	onShipping(t, func(t *testing.T, s *service, h *routertest.Harness, ship *jobs.Job[order]) {
		inAnHour := jobs.Options{ID: "1", DueAt: time.Now().Add(time.Hour)}
		require.NoError(t, send(s, ship, order{ID: "a"}, inAnHour))

		moved, err := ship.Reschedule(t.Context(), "1", time.Now().Add(3*time.Hour))
		require.NoError(t, err)
		require.True(t, moved.InTime)
		require.NoError(t, send(s, ship, order{ID: "a"}, inAnHour), "a late retry")

		require.NoError(t, h.Advance(2*time.Hour))
		require.Empty(t, s.shipped())
		require.NoError(t, h.Advance(2*time.Hour))
		require.Equal(t, []string{"a"}, s.shipped())

		late, err := ship.Reschedule(t.Context(), "1", time.Now())
		require.NoError(t, err)
		require.Equal(t, inbox.ChangeResult{State: inbox.StateHandled}, late)
	})
}

func TestA15_F3_LeasedHandlerCannotRescheduleItsUnstoredJob(t *testing.T) {
	s := newService(t, databases.Borrow(t, "sqlite"))
	h := s.newHarness()
	ship := jobs.Add(h.Router, "ship", s.ship, jobs.Config{})

	err := runLeased(s, h, func(ctx context.Context, _ *jobs.Job[order]) error {
		if err := ship.Send(ctx, order{ID: "a"}, jobs.Options{ID: "1"}); err != nil {
			return err
		}
		_, err := ship.Reschedule(ctx, "1", time.Now().Add(time.Hour))
		return err
	})

	require.ErrorContains(t, err, "call Reschedule inside middleware.OnComplete")
	require.Empty(t, s.shipped())
}
