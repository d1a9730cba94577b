//go:build extended

package control_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// buryUnattributed stores a broker's message that has died before a middleware could set its tenant.
func (f inboxFixture) buryUnattributed(id string) {
	f.t.Helper()
	details := delivery.Details{UUID: id,
		Broker: true}
	require.NoError(f.t, storeapi.InboxOf(f.store).Bury(f.t.Context(), inbox.Dead{Consumer: "audit", MessageID: id, Topic: "orders", Error: "undecodable"}, details))
}

func TestF5_ErasureWithAnUnknownTenantIsIncomplete(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.buryUnattributed("unknown")
		f.accept("reminder", "", time.Hour)

		result, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})

		require.ErrorIs(t, err, inbox.ErrErasureIncomplete)
		require.ErrorContains(t, err, `"unknown" of consumer "audit"; let them run or replay them and then repeat the erasure`)
		require.False(t, inbox.Transient(err))
		require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1, Unattributed: 1}, withoutList(result))
		require.True(t, f.finding("reminder", inbox.StateCanceled).Erased)

		f.erase(inbox.Erasure{Tenant: f.tenant, MessageID: "unknown"}, inbox.EraseResult{Unattributed: 1})

		// The error's fix completes the erasure.
		_, err = f.store.Erase(t.Context(), inbox.Erasure{MessageID: "unknown"})
		require.NoError(t, err)
		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{})
	})
}

// Each caller returns the error of Erase, as the manual's handler does.
func TestF5_UnknownTenantDoesNotRollBackAnErasure(t *testing.T) {
	type erase = func(context.Context) error

	startRouter := func(f inboxFixture, cfg router.SubscriberConfig, handle erase) {
		f.accept("closed", "", 0)
		r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
		require.NoError(f.t, err)
		r.AddConsumerHandler(f.consumer, "orders", router.Configure(make(fake.Subscription), cfg), func(msg *message.Message) error {
			return handle(msg.Context())
		})
		testutil.Run(f.t, r)
	}

	callers := map[string]func(inboxFixture, erase){
		"transaction": func(f inboxFixture, erase erase) { require.NoError(f.t, f.work.Do(f.t.Context(), erase)) },
		"handler": func(f inboxFixture, erase erase) {
			startRouter(f, router.SubscriberConfig{}, erase)
			f.awaitState("closed", inbox.StateHandled)
		},
		"leased handler": func(f inboxFixture, erase erase) {
			startRouter(f, router.SubscriberConfig{Mode: router.Leased}, erase)
			f.awaitState("closed", inbox.StateHandled)
		},
		"dead hook": func(f inboxFixture, erase erase) {
			cfg := router.SubscriberConfig{OnDead: func(ctx context.Context, _ inbox.Dead) error { return erase(ctx) }}
			startRouter(f, cfg, func(context.Context) error { return middleware.Permanent(errors.New("declined")) })
			f.awaitState("closed", inbox.StateCanceled)
		},
	}

	for name, call := range callers {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				f.buryUnattributed("unknown")
				f.accept("reminder", "", time.Hour)

				call(f, func(ctx context.Context) error {
					result, err := f.store.Erase(ctx, inbox.Erasure{Tenant: f.tenant})
					assert.NoError(t, err)
					assert.Equal(t, 1, result.Unattributed)
					return err
				})

				require.True(t, f.finding("reminder", inbox.StateCanceled).Erased)
			})
		})
	}
}

func TestF5_ConsumerWithoutTenantsLeavesAnErasureComplete(t *testing.T) {
	consumers := map[string]struct {
		idempotencyKey func(*message.Message) (tenant, key string)
		unattributed   int
	}{
		"no IdempotencyKey function": {},
		"a middleware may set the tenant": {
			idempotencyKey: func(msg *message.Message) (string, string) { return msg.Metadata.Get("tenant"), "" },
			unattributed:   1,
		},
	}

	for name, consumer := range consumers {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
				require.NoError(t, err)

				r.AddMiddleware(func(message.HandlerFunc) message.HandlerFunc {
					return func(*message.Message) ([]*message.Message, error) {
						return nil, middleware.Permanent(errors.New("bad signature"))
					}
				})
				broker := make(fake.Subscription)
				subscriber := router.Configure(broker, router.SubscriberConfig{IdempotencyKey: consumer.idempotencyKey})
				r.AddConsumerHandler(f.consumer, "orders", subscriber, func(*message.Message) error { return nil })
				testutil.Run(t, r)

				deliverAcked(t, broker, message.NewMessage("rejected", []byte("{}")))
				f.awaitState("rejected", inbox.StateDead)

				f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Unattributed: consumer.unattributed})
			})
		})
	}
}

// The row was stored while no tenant was possible. A key function has been added when its replay fails.
func TestF5_NewKeyFunctionMakesAStoredTenantUnknown(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		broker := make(fake.Subscription)

		startRejecting := func(t *testing.T, cfg router.SubscriberConfig) {
			r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
			require.NoError(t, err)

			r.AddMiddleware(func(message.HandlerFunc) message.HandlerFunc {
				return func(*message.Message) ([]*message.Message, error) {
					return nil, middleware.Permanent(errors.New("bad signature"))
				}
			})
			r.AddConsumerHandler(f.consumer, "orders", router.Configure(broker, cfg), func(*message.Message) error { return nil })
			testutil.Run(t, r)
		}

		t.Run("without the function", func(t *testing.T) {
			startRejecting(t, router.SubscriberConfig{})
			deliverAcked(t, broker, message.NewMessage("rejected", []byte("{}")))
			f.awaitState("rejected", inbox.StateDead)
		})

		broker = make(fake.Subscription)
		tenantOf := func(msg *message.Message) (tenant, key string) { return msg.Metadata.Get("tenant"), "" }
		_, err := inboxstore.New(f.work).ReplayDead(t.Context(), f.finding("rejected", inbox.StateDead).Seq)
		require.NoError(t, err)

		startRejecting(t, router.SubscriberConfig{IdempotencyKey: tenantOf})
		f.awaitState("rejected", inbox.StateDead)

		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Unattributed: 1})
	})
}
