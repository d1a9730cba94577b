//go:build extended

package control_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A middleware rejects the redelivery before its tenant is known, and the redelivery replaces the dead message.
func TestF5_RedeliveryKeepsTheTenantOfAMessageWithoutAKey(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		broker := make(fake.Subscription)

		r, err := router.New(router.Config{
			Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off,
			Retry: router.Retry{Tries: 1, Aside: router.On, Pauses: []time.Duration{time.Millisecond}},
		}, nil)
		require.NoError(t, err)

		r.AddMiddleware(func(message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				return nil, errors.New("rejected " + msg.Metadata.Get("via"))
			}
		})

		r.AddConsumerHandler(f.consumer, "orders", broker, func(*message.Message) error { return nil })
		testutil.Run(t, r)
		e := f.envelope("order", "", time.Time{})
		e.IdempotencyKey = ""
		_, err = f.store.AcceptOwn(t.Context(), e)
		require.NoError(t, err)

		f.awaitState("order", inbox.StateDead)
		again := message.NewMessage("order", []byte(f.secret))
		again.Metadata.Set("via", "broker")
		deliverAcked(t, broker, again)

		testutil.EventuallyNoError(t, "the dead redelivery", func() error {
			found := f.find("order")
			if len(found) == 1 && found[0].State == inbox.StateDead && strings.Contains(found[0].LastError, "broker") {
				return nil
			}
			return fmt.Errorf("found %+v", found)
		})

		require.Equal(t, f.tenant, f.finding("order", inbox.StateDead).Tenant)
		_, err = f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
		require.NoError(t, err)
		require.True(t, f.finding("order", inbox.StateCanceled).Erased)
	})
}
