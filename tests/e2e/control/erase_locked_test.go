//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// Another transaction locks a message that is newer than the handler's snapshot. Its ID is lower or
// higher than that of the handler's message.
func TestF5_ErasureReportsALockedMessageOutsideItsSnapshot(t *testing.T) {
	for _, id := range []string{"a reminder", "timeout"} {
		t.Run(id, func(t *testing.T) {
			onEngines(t, func(t *testing.T, s stores) {
				s.work = s.work.WithIsolation(sql.LevelRepeatableRead)
				s.inbox = inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond))
				f := newInboxFixture(t, s)
				running := make(chan struct{})
				locked := make(chan struct{})
				f.accept("closed", "", 0)

				results := eraseAfter(f, func(context.Context) {
					close(running)
					<-locked
				})

				<-running
				f.accept(id, "", time.Hour)

				require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
					_, err := f.store.Reschedule(ctx, f.consumer, id, time.Now().Add(time.Hour))
					close(locked)
					assert.ErrorIs(t, <-results, inbox.ErrInFlight)
					return err
				}))
			}, "postgres")
		})
	}
}

// A reschedule does not lock the inbox row of a retry, so a redelivery can arrive before the commit.
func TestF5_ErasureAfterARescheduleExcludesARedelivery(t *testing.T) {
	for name, first := range map[string]bool{"redelivery first": true, "erasure first": false} {
		t.Run(name, func(t *testing.T) {
			onEngines(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				eraser := inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond))
				running := make(chan struct{})
				release := make(chan struct{})
				outcome := make(chan inbox.Outcome, 1)
				f.postpone("order", "")

				redeliver := func() {
					result, _ := f.deliver(t.Context(), f.key("order"), func(context.Context) error {
						close(running)
						<-release
						return errors.New("planned failure")
					})
					outcome <- result
				}

				err := s.work.Do(t.Context(), func(ctx context.Context) error {
					f.reschedule(ctx, "order", time.Now().Add(time.Hour), true, inbox.StateWaiting)
					if first {
						go redeliver()
						testutil.Receive(t, "the redelivery's handler", running)
					}

					if _, err := eraser.Erase(ctx, inbox.Erasure{Tenant: f.tenant}); err != nil {
						return err
					}

					go redeliver()
					testutil.EventuallyEqual(t, "the redelivery's wait for a lock", 1, func() int {
						return f.count("pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
					})
					return nil
				})

				close(release)
				if first {
					require.ErrorIs(t, err, inbox.ErrInFlight)
					require.Equal(t, inbox.Fresh, <-outcome)
					return
				}

				require.NoError(t, err)
				require.Equal(t, inbox.Duplicate, <-outcome)
				require.True(t, f.finding("order", inbox.StateCanceled).Erased)
			}, "postgres")
		})
	}
}
