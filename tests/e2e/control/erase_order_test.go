//go:build extended

package control_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// eraseWhileLocked calls erase while the transaction of lock is open, and commits it once reached is true.
func eraseWhileLocked(t *testing.T, s stores, lock func(context.Context), erase func() error, reached func() bool) {
	var erasing sync.WaitGroup
	defer erasing.Wait()

	require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
		lock(ctx)
		erasing.Go(func() { assert.NoError(t, erase()) })
		return testutil.Poll("the erasure to cancel the messages behind the locked one", func() error {
			if !reached() {
				return errors.New("the erasure waits for the first message, and has not canceled the later ones")
			}
			return nil
		}, testutil.Within(20*time.Second))
	}))
}

// Canceling the first message of a key unblocks the next, which could start before the erasure reaches it.
// SQLite's only writer cannot lock a message during an erasure.
func TestF5_ErasureCancelsLaterMessagesFirst(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		const later, page = 10, 3000
		s.inbox = inboxstore.New(s.work, inboxstore.LockWait(time.Minute))

		f := newInboxFixture(t, s)
		f.accept("first", "account", time.Hour)
		other := f
		other.tenant = "other"
		other.secret = "public"

		var envelopes []inboxstore.Envelope
		for i := range later {
			envelopes = append(envelopes, f.envelope(strconv.Itoa(i), "account", time.Time{}))
			for j := 0; i == later/2 && j < page; j++ { // the key continues on another page of the scan
				envelopes = append(envelopes, other.envelope("other "+strconv.Itoa(j), "", time.Time{}))
			}
		}

		_, err := f.store.AcceptOwn(t.Context(), envelopes...)
		require.NoError(t, err)

		eraseWhileLocked(t, s, func(ctx context.Context) {
			f.reschedule(ctx, "first", time.Now().Add(time.Hour), true, inbox.StateAccepted)
		}, func() error {
			_, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
			return err
		}, func() bool {
			for i := range later {
				if f.find(strconv.Itoa(i))[0].State != inbox.StateCanceled {
					return false
				}
			}
			return true
		})

		f.finding("first", inbox.StateCanceled)
	}, "postgres", "mariadb")
}

func TestF5_OutboxErasureCancelsLaterMessagesFirst(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		const last = 200 // the first message of a second batch
		s.outbox = outboxstore.New(s.work, outboxstore.LockWait(time.Minute))
		o := newOutboxRig(t, s)

		var envelopes []outboxstore.Envelope
		for i := range last + 1 {
			e := outboxPersonal(strconv.Itoa(i), "acme", "secret")
			e.OrderingKey = "account"
			envelopes = append(envelopes, e)
		}

		o.add(envelopes...)

		eraseWhileLocked(t, s, func(ctx context.Context) {
			require.True(t, o.reschedule(ctx, "0", time.Now().Add(time.Hour)).InTime)
		}, func() error {
			_, err := o.Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
			return err
		}, func() bool { return o.find(strconv.Itoa(last))[0].Erased })

		require.True(t, o.find("0")[0].Erased)
	}, "postgres", "mariadb")
}

func TestF3_F5_ErasureFollowsAChangeInItsTransaction(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.accept("canceled", "", time.Hour)
		f.accept("rescheduled", "", time.Hour)

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			f.reschedule(ctx, "canceled", time.Now(), true, inbox.StateAccepted)
			f.cancel(ctx, "canceled", true, inbox.StateCanceled)
			f.reschedule(ctx, "rescheduled", time.Now(), true, inbox.StateAccepted)
			result, err := f.store.Erase(ctx, inbox.Erasure{Tenant: f.tenant})
			assert.Equal(t, inbox.EraseResult{Messages: 2, Canceled: 1}, withoutList(result))
			return err
		}))

		assert.True(t, f.finding("canceled", inbox.StateCanceled).Erased)
		assert.True(t, f.finding("rescheduled", inbox.StateCanceled).Erased)
	}, "sqlite")
}
