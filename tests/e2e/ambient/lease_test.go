//go:build extended

package ambient

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// fill takes the only connection of the pool until free is called.
func (f *fixture) fill(t *testing.T) (free func()) {
	tx, err := f.open(t).begin(t.Context())
	require.NoError(t, err)
	free = sync.OnceFunc(func() { _ = tx.rollback(context.Background()) })
	t.Cleanup(free)
	return free
}

// awaitRenewals waits until the only lease in table has been extended twice.
func (f *fixture) awaitRenewals(t *testing.T, table string) {
	t.Helper()

	seen := map[string]bool{}
	testutil.EventuallyNoError(t, "two renewals of the lease in "+table, func() error {
		var until string
		if err := f.admin.QueryRow(`SELECT lease_until FROM ` + table).Scan(&until); err != nil {
			return err
		}

		seen[until] = true
		if len(seen) <= 2 {
			return fmt.Errorf("the lease has had only these ends: %v", seen)
		}
		return nil
	})
}

func onFullPools(t *testing.T, run func(*testing.T, *fixture, *inboxstore.Store)) {
	t.Parallel()
	for _, driver := range allDrivers[1:] { // SQLite gets no connection outside its pool
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, driver, 1)
			run(t, f, inboxstore.New(f.work))
		})
	}
}

func TestA15_LeaseIsRenewedWhileThePoolIsFull(t *testing.T) {
	onFullPools(t, func(t *testing.T, f *fixture, store *inboxstore.Store) {
		var started atomic.Bool
		finish := make(chan struct{})
		result := make(chan error, 1)

		handler := middleware.Leased(f.work, store, middleware.LeasedConfig{
			Lease: func(*message.Message) time.Duration { return time.Second },
			Inbox: middleware.InboxConfig{Consumer: func(*message.Message) string { return "billing" }},
		})(func(msg *message.Message) ([]*message.Message, error) {
			started.Store(true)
			select {
			case <-finish:
			case <-msg.Context().Done():
			}
			return nil, nil
		})

		go func() {
			_, err := handler(message.NewMessageWithContext(t.Context(), "order", nil))
			result <- err
		}()

		testutil.Eventually(t, "the handler's start", started.Load)
		free := f.fill(t)
		f.awaitRenewals(t, "inbox_messages")
		close(finish)
		f.awaitRenewals(t, "inbox_messages") // the success waits for the pool
		free()
		require.NoError(t, <-result)
	})
}

// Another replica would claim the message after its lease.
func TestB4_StoredLeaseIsRenewedWhileThePoolIsFull(t *testing.T) {
	onFullPools(t, func(t *testing.T, f *fixture, store *inboxstore.Store) {
		_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage("order", nil)})
		require.NoError(t, err)
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Lease: 2 * time.Second})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		deliveries, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)
		defer (<-deliveries).Ack()
		defer f.fill(t)()

		f.awaitRenewals(t, "inbox_stored")
	})
}
