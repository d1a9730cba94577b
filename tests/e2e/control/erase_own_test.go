//go:build extended

package control_test

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// startEraser starts a handler that calls before, and then erases the fixture's tenant. yielded reports
// whether an erasure has stopped for another handler.
func startEraser(f inboxFixture, before func()) (yielded func() bool) {
	var stopped atomic.Bool
	r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
	require.NoError(f.t, err)

	outbox := newOutboxRig(f.t, f.stores)
	r.AddConsumerHandler(f.consumer, "orders", make(fake.Subscription), func(msg *message.Message) error {
		before()
		_, inboxErr := f.store.Erase(msg.Context(), inbox.Erasure{Tenant: f.tenant})
		if errors.Is(inboxErr, inbox.ErrInFlight) && strings.Contains(inboxErr.Error(), "another handler locks") {
			stopped.Store(true)
		}
		_, outboxErr := outbox.Erase(msg.Context(), inbox.Erasure{Tenant: f.tenant})
		return errors.Join(inboxErr, outboxErr)
	})

	testutil.Run(f.t, r)
	return stopped.Load
}

func TestF5_D4_HandlerErasesItsTenantOnOneConnection(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		defer s.db.SetMaxOpenConns(s.db.Stats().MaxOpenConnections)
		s.db.SetMaxOpenConns(1)
		f := newInboxFixture(t, s)
		f.accept("reminder", "", time.Hour)
		f.accept("closed", "", 0)
		startEraser(f, func() {})
		f.awaitState("closed", inbox.StateHandled)
		require.Empty(t, f.dump(f.secret))
	}, "postgres", "mariadb")
}

func TestF5_ConcurrentHandlersEraseOneTenant(t *testing.T) {
	testutil.Extended(t)

	onEngines(t, func(t *testing.T, s stores) {
		const handlers = 8
		defer s.db.SetMaxOpenConns(s.db.Stats().MaxOpenConnections)

		s.db.SetMaxOpenConns(2 * handlers)
		s.inbox = inboxstore.New(s.work, inboxstore.LockWait(2*time.Second))

		f := newInboxFixture(t, s)
		for i := range handlers {
			f.accept(strconv.Itoa(i), "", 0)
		}

		var runs atomic.Int32
		var locked sync.WaitGroup
		locked.Add(handlers)

		yielded := startEraser(f, func() {
			if runs.Add(1) <= handlers {
				locked.Done()
			}
			locked.Wait()
		})

		testutil.Eventually(t, "an erasure that yields", yielded)

		want := map[inbox.State]int{inbox.StateHandled: 1, inbox.StateCanceled: handlers - 1}
		testutil.EventuallyEqual(t, "one processed message, and the others canceled", want, func() map[inbox.State]int {
			states := map[inbox.State]int{}
			for i := range handlers {
				states[f.find(strconv.Itoa(i))[0].State]++
			}
			return states
		})

		require.Empty(t, f.dump(f.secret))
	}, "postgres")
}
