//go:build extended

package control_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// stepHooks is a driver that calls a test's functions during its transactions. Either may be nil.
type stepHooks struct {
	uow.Beginner
	exec         func(query string, run func())
	beforeCommit func()
}

func (h stepHooks) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := h.Beginner.Begin(ctx, opts)
	return stepConn{conn, h}, err
}

type stepConn struct {
	uow.Conn
	hooks stepHooks
}

func (c stepConn) Exec(ctx context.Context, query string, args ...any) (n int64, err error) {
	if c.hooks.exec == nil {
		return c.Conn.Exec(ctx, query, args...)
	}
	c.hooks.exec(query, func() { n, err = c.Conn.Exec(ctx, query, args...) })
	return n, err
}

func (c stepConn) Commit(ctx context.Context) error {
	if c.hooks.beforeCommit != nil {
		c.hooks.beforeCommit()
	}
	return c.Conn.Commit(ctx)
}

// queueWith returns the consumer's queue, as a subscriber would use it.
func (f inboxFixture) queueWith(beforeCommit func()) *queuetest.InboxQueue {
	work := uow.New(stepHooks{Beginner: uow.SQL(f.db), beforeCommit: beforeCommit}, f.work.Dialect())
	return queuetest.Inbox(work, f.consumer)
}

// claimUnstarted accepts a message and claims it.
func (f inboxFixture) claimUnstarted(id string) outboxstore.Lease {
	f.accept(id, "", 0)
	claimed, err := f.queueWith(nil).Claim(f.t.Context(), outboxstore.ClaimRequest{Owner: "host" + rowformat.ClaimedSuffix, Limit: 1, Lease: time.Hour})
	require.NoError(f.t, err)
	require.Len(f.t, claimed, 1)
	return claimed[0].Lease
}

// aroundUnclaim returns a fixture whose first attempt to end a claim runs inside fn.
func (f inboxFixture) aroundUnclaim(fn func(run func())) inboxFixture {
	first := true
	f.t.Cleanup(func() { assert.False(f.t, first, "no statement has tried to end the claim") })

	f.store = inboxstore.New(uow.New(stepHooks{Beginner: uow.SQL(f.db), exec: func(query string, run func()) {
		if !first || !strings.Contains(query, "(lease_owner, ") {
			run()
			return
		}
		first = false
		fn(run)
	}}, f.work.Dialect()), inboxstore.LockWait(time.Minute))

	return f
}

// duringWrite returns a fixture that finds its row locked by write. The write commits once the
// fixture has skipped the row.
func (f inboxFixture) duringWrite(write func(*queuetest.InboxQueue) (int, error)) inboxFixture {
	return f.aroundUnclaim(func(run func()) {
		locked := make(chan struct{})
		skipped := make(chan struct{})
		var writer sync.WaitGroup
		writer.Go(func() {
			_, err := write(f.queueWith(func() {
				close(locked)
				<-skipped
			}))
			assert.NoError(f.t, err)
		})

		select {
		case <-locked:
		case <-time.After(time.Minute):
			f.t.Error("the write has not reached its commit")
		}

		run()
		close(skipped)
		writer.Wait()
	})
}

func TestF3_WritesOfTheSubscriberDoNotMakeAChangeTooLate(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		renew := func(queue *queuetest.InboxQueue, l outboxstore.Lease) (int, error) {
			return queuetest.Of(queue).Renew(ctx, []outboxstore.Lease{l}, time.Hour)
		}
		release := func(queue *queuetest.InboxQueue, l outboxstore.Lease) (int, error) {
			return queue.Release(ctx, []outboxstore.Release{{Lease: l}})
		}
		for name, interleave := range map[string]func(inboxFixture, outboxstore.Lease) inboxFixture{
			"during a renewal": func(f inboxFixture, l outboxstore.Lease) inboxFixture {
				return f.duringWrite(func(queue *queuetest.InboxQueue) (int, error) { return renew(queue, l) })
			},
			"during a release": func(f inboxFixture, l outboxstore.Lease) inboxFixture {
				return f.duringWrite(func(queue *queuetest.InboxQueue) (int, error) { return release(queue, l) })
			},
			"after a release": func(f inboxFixture, l outboxstore.Lease) inboxFixture {
				return f.aroundUnclaim(func(run func()) {
					_, err := release(f.queueWith(nil), l)
					assert.NoError(f.t, err)
					run()
				})
			},
		} {
			t.Run(name, func(t *testing.T) {
				f := f
				f.t = t
				f.consumer = name
				interleave(f, f.claimUnstarted("canceled")).cancel(ctx, "canceled", true, inbox.StateCanceled)
				interleave(f, f.claimUnstarted("moved")).reschedule(ctx, "moved", time.Now().Add(time.Hour), true, inbox.StateAccepted)
				f.finding("canceled", inbox.StateCanceled)
				f.finding("moved", inbox.StateAccepted)
			})
		}
	}, "postgres", "mariadb") // SQLite has one writer at a time
}

func TestF3_CancelDoesNotWaitForAFencedMessage(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.store = inboxstore.New(s.work, inboxstore.LockWait(time.Hour))
		queries, err := s.work.Dialect().Queries("inbox_dedup.sql")
		require.NoError(t, err)

		for _, fence := range []string{"mark_processed", "mark_processed_one"} {
			if queries[fence] == "" {
				continue
			}

			l := f.claimUnstarted(fence)
			args := []any{l.Seq, l.Receipt}
			if fence == "mark_processed" {
				args = []any{fmt.Sprintf(`[{"seq": %d, "lease_token": %q}]`, l.Seq, l.Receipt)}
			}

			require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, eachRow(ctx, s, queries[fence], args, func(uow.Rows) error { return nil }))
				ctx, cancel := context.WithTimeout(uow.Detach(ctx), 30*time.Second)
				defer cancel()
				f.cancel(ctx, fence, false, inbox.StateRunning)
				return nil
			}))
		}
	}, "postgres", "mariadb")
}
