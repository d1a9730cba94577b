//go:build extended

package outgoing_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// publishing returns a function for OnComplete that publishes an event with the ID.
func (s *service) publishing(id string) func(context.Context) error {
	return func(ctx context.Context) error { return s.outbox.Publisher().Publish("events", event(ctx, id, "")) }
}

func TestA15_OnCompleteNeedsARunningHandlerOrATransaction(t *testing.T) {
	for name, start := range map[string]mode{"transactional": transactional, "leased": leased} {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				contexts := make(chan context.Context, 1)
				start(s, "events", func(msg *message.Message) ([]*message.Message, error) {
					contexts <- context.WithoutCancel(msg.Context())
					return nil, middleware.OnComplete(msg.Context(), s.publishing("in time"))
				})
				s.deliver("17")
				ended := testutil.Receive(t, "the handler's context", contexts)

				require.ErrorIs(t, middleware.OnComplete(ended, s.publishing("late")), uow.ErrNoTransaction)
				require.ErrorIs(t, middleware.OnComplete(t.Context(), s.publishing("outside")), uow.ErrNoTransaction)
				require.Equal(t, []string{"in time"}, s.outboxIDs())
			})
		})
	}
}

func TestA15_OnCompleteJoinsALeasedHandlersOwnTransaction(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		leased(s, "events", func(msg *message.Message) ([]*message.Message, error) {
			_ = s.work.Do(msg.Context(), func(ctx context.Context) error {
				_ = middleware.OnComplete(ctx, s.publishing("rolled back"))
				return context.Canceled
			})

			return nil, s.work.Do(msg.Context(), func(ctx context.Context) error {
				return middleware.OnComplete(ctx, s.publishing("committed"))
			})
		})

		s.deliver("17")

		require.Equal(t, []string{"committed"}, s.outboxIDs())
	})
}

func TestA15_OnCompleteFailsIfItUsesTheHandlersContext(t *testing.T) {
	mistakes := map[string]func(*service) func(context.Context) error{
		"Publish": func(s *service) func(context.Context) error { return s.publishing("lost") },
		"ambient database": func(s *service) func(context.Context) error {
			db := uow.Ambient(s.work)
			s.t.Cleanup(func() { require.NoError(s.t, db.Close()) })

			return func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, "DELETE FROM outbox_messages WHERE topic = 'none'")
				return err
			}
		},
	}

	for name, prepare := range mistakes {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				write := prepare(s)
				leased(s, "events", func(msg *message.Message) ([]*message.Message, error) {
					handlerCtx := msg.Context()
					return nil, middleware.OnComplete(handlerCtx, func(ctx context.Context) error {
						_ = write(handlerCtx) // the transaction fails although the error is ignored
						return s.publishing("result")(ctx)
					})
				})

				s.deliver("17")

				s.requireRefused("the handler's success could not be recorded")
				require.Empty(t, s.outboxIDs())
			})
		})
	}
}

func TestA15_RehearsalRepeatsTheCallBeforeOnComplete(t *testing.T) {
	for name, test := range map[string]struct {
		key         func() string
		wantCharges int
	}{
		"stable key": {key: func() string { return "invoice-17" }, wantCharges: 1},
		"random key": {key: watermill.NewUUID, wantCharges: 2},
	} {
		t.Run(name, func(t *testing.T) {
			// A rehearsal needs two connections, and the suite's SQLite database allows only one.
			t.Run("sqlite", func(t *testing.T) {
				require.Len(t, rehearseCharge(t, routertest.New(t), test.key), test.wantCharges)
			})

			suite.OnEngines(t, func(t *testing.T, s *service) {
				h := routertest.New(t, router.Config{Inbox: s.inbox, Outbox: s.outbox})
				require.Len(t, rehearseCharge(t, h, test.key), test.wantCharges)
			}, "postgres", "mariadb")
		})
	}
}

// rehearseCharge returns the idempotency keys that the provider receives for one invoice. The handler skips an invoice
// that is recorded as paid. That record rolls back with the interrupted commit, so the second run calls the provider too.
func rehearseCharge(t *testing.T, h *routertest.Harness, newKey func() string) map[string]bool {
	h.Rehearse()

	calls := 0
	keys := map[string]bool{}
	subscriber := router.Configure(h.Subscriber, router.SubscriberConfig{Mode: router.Leased})
	h.Router.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
		paid, err := h.Outbox.List(msg.Context(), outboxstore.Filter{})
		if err != nil {
			return err
		}
		if len(paid) > 0 {
			return nil
		}

		calls++
		keys[newKey()] = true
		return middleware.OnComplete(msg.Context(), func(ctx context.Context) error {
			return h.Outbox.Stage(ctx, "events", event(ctx, "paid", ""))
		})
	})

	require.NoError(t, h.Deliver("orders", message.NewMessage("17", nil)))
	require.Equal(t, 2, calls)
	require.Len(t, h.Published("events"), 1)
	return keys
}
