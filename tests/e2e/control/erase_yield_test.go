package control_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// eraseAfter starts a handler that calls before and then erases the fixture's tenant. It returns the erasures' errors.
func eraseAfter(f inboxFixture, before func(context.Context)) <-chan error {
	r, err := router.New(router.Config{
		Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}},
	}, nil)
	require.NoError(f.t, err)

	results := make(chan error, 100)
	r.AddConsumerHandler(f.consumer, "orders", make(fake.Subscription), func(msg *message.Message) error {
		before(msg.Context())
		_, err := f.store.Erase(msg.Context(), inbox.Erasure{Tenant: f.tenant})
		results <- err
		return err
	})

	testutil.Run(f.t, r)
	return results
}

// The handler locks messages whose IDs are lower and higher than that of its own message.
func TestF5_HandlerDoesNotYieldToItsOwnLocks(t *testing.T) {
	for _, wait := range []time.Duration{time.Millisecond, 50 * time.Millisecond} {
		t.Run(wait.String(), func(t *testing.T) {
			onEngines(t, func(t *testing.T, s stores) {
				s.inbox = inboxstore.New(s.work, inboxstore.LockWait(wait))
				f := newInboxFixture(t, s)
				locked := []string{"a reminder", "timeout"}
				for _, id := range locked {
					f.accept(id, "", time.Hour)
				}

				f.accept("closed", "", 0)

				require.NoError(t, <-eraseAfter(f, func(ctx context.Context) {
					for _, id := range locked {
						_, err := f.store.Cancel(ctx, f.consumer, id)
						assert.NoError(t, err)
					}
				}))

				f.awaitState("closed", inbox.StateHandled)
				require.Empty(t, f.dump(f.secret))
			}, "postgres") // MariaDB waits for the connection's timeout
		})
	}
}
