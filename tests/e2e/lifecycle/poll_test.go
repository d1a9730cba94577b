//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// downtime makes messages due while the application is stopped, and checks the shared poll (C14) after each change. A running
// subscriber would claim the messages before the check, and its spot checks would hide a faulty poll.
func (m *machine) downtime(t *rapid.T) call {
	m.logf("stop {")

	// the messages start together
	m.overlapping = true
	m.model.overlapped = true
	defer func() { m.overlapping = false }()

	calls := []call{m.accept(m.healthyRecord(t, pick(t, "", "o1", "o3")), time.Time{})}
	if ops := m.requeueOperations(); len(ops) > 0 {
		calls = append(calls, pick(t, ops...)(t))
	}

	m.logf("}")
	expire := !oneIn(t, 3)
	return func() error {
		m.must(m.sys.stop())
		for _, change := range calls {
			m.must(change())
			m.must(m.checkPoll())
		}

		if expire {
			m.checkPollWithExpiredLeases()
		}

		return m.sys.start()
	}
}

// checkPollWithExpiredLeases leaves the leases as a crash does. During a pause it releases them, because Find reports an
// expired lease as running until the next claim.
func (m *machine) checkPollWithExpiredLeases() {
	m.logf("let leases expire")
	leases := m.claim(m.sys.db.other, m.queues())
	awaitClockTick()
	awaitClockTick()
	m.must(m.checkPoll())

	if !slices.Contains(slices.Collect(maps.Values(m.model.paused)), true) {
		return
	}

	for queue, releases := range leases {
		_, err := openQueue(m.sys.db.other, queue).Release(m.ctx, releases)
		m.must(err)
	}
}

// checkPoll requires that a claim finds no row in the queues that the poll leaves out.
func (m *machine) checkPoll() error {
	work := m.sys.db.other
	omitted, err := omittedByPoll(m.ctx, work, m.queues())
	m.must(err)
	m.counts["poll"] += len(m.queues()) - len(omitted)

	missed := slices.Sorted(maps.Keys(m.claim(uow.New(dryRun{uow.SQL(m.sys.db.DB.DB)}, work.Dialect()), omitted)))
	if len(missed) > 0 { // a row may have become due since the poll
		missed, err = omittedByPoll(m.ctx, work, missed)
	}
	if err == nil && len(missed) > 0 {
		return fmt.Errorf("poll: it leaves out %q, where a claim finds rows", missed)
	}

	return err
}

func (m *machine) queues() (names []string) {
	for _, consumer := range m.cfg.consumers() {
		names = append(names, consumer, rowformat.RetryQueue(consumer))
	}
	return names
}

func openQueue(work *uow.UnitOfWork, name string) *queuetest.InboxQueue {
	return queuetest.Inbox(work, name)
}

// claim leases the due rows for a millisecond, and returns their leases by queue.
func (m *machine) claim(work *uow.UnitOfWork, queues []string) map[string][]outboxstore.Release {
	leases := map[string][]outboxstore.Release{}
	for _, queue := range queues {
		claimed, err := openQueue(work, queue).Claim(m.ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Millisecond})
		m.must(err)
		for _, row := range claimed {
			leases[queue] = append(leases[queue], outboxstore.Release{Lease: row.Lease})
		}
	}

	return leases
}

// omittedByPoll returns the queues that the dialect's poll statement does not report.
func omittedByPoll(ctx context.Context, work *uow.UnitOfWork, queues []string) ([]string, error) {
	statements, err := work.Dialect().Load("inbox_subscriber.sql")
	if err != nil {
		return nil, err
	}

	list, err := json.Marshal(queues)
	if err != nil {
		return nil, err
	}

	var reported []string
	err = work.Do(ctx, func(ctx context.Context) error {
		conn, err := backend.Of(work).StoreConn(ctx)
		if err != nil {
			return err
		}

		rows, err := conn.Query(ctx, statements["list_due_queues"], string(list))
		if err != nil {
			return err
		}

		for position := 0; rows.Next(); reported = append(reported, queues[position-1]) {
			if err = rows.Scan(&position); err != nil {
				break
			}
		}

		return errors.Join(err, rows.Err(), rows.Close())
	}, uow.ReadOnly())
	return slices.DeleteFunc(slices.Clone(queues), func(queue string) bool { return slices.Contains(reported, queue) }), err
}

// dryRun rolls back every transaction.
type dryRun struct{ uow.Beginner }

func (d dryRun) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := d.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return dryRunConn{conn}, nil
}

type dryRunConn struct{ uow.Conn }

func (c dryRunConn) Commit(ctx context.Context) error { return c.Rollback(ctx) }
