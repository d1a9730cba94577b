package lifecycle_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// downtime makes messages due while the application is stopped, and checks the shared poll (C14) after each change. A running
// subscriber would claim the messages before the check, and its spot checks would hide a faulty poll.
func (m *machine) downtime(t *rapid.T) call {
	m.logf("stop {")
	m.overlapping, m.model.overlapped = true, true // the messages start together
	defer func() { m.overlapping = false }()
	calls := []call{m.accept(m.healthyRecord(t, m.drawEvent(t).order), time.Time{})}
	if ops := m.requeueOperations(); len(ops) > 0 {
		calls = append(calls, pick(t, ops...)(t))
	}
	if oneIn(t, 2) {
		m.logf("claim and crash")
		calls = append(calls, m.claimAndCrash)
	}
	m.logf("}")
	return func() error {
		m.must(m.sys.stop())
		for _, change := range calls {
			m.must(change())
			m.must(m.checkPoll())
		}
		m.sys.sql = inboxstore.New(m.sys.inbox.UnitOfWork()) // as in a new process, the first claim searches for expired leases
		m.sys.inbox = m.sys.sql
		return m.sys.start()
	}
}

// claimAndCrash leaves the due messages with expired leases.
func (m *machine) claimAndCrash() error {
	_, err := m.claimAll(m.sys.db.other)
	awaitClockTick()
	awaitClockTick()
	return err
}

// checkPoll requires that the poll reports each queue in which a claim finds a row. The claims come first, because a row can
// become due in the meantime.
func (m *machine) checkPoll() error {
	work := m.sys.db.other
	claimable, err := m.claimAll(uow.New(dryRun{uow.SQL(m.sys.db.DB.DB)}, work.Dialect()))
	if err != nil || len(claimable) == 0 {
		return err
	}
	m.counts["poll"] += len(claimable)
	reported, err := pollQueues(m.ctx, work, m.queues())
	for _, queue := range claimable {
		if err == nil && !slices.Contains(reported, queue) {
			return fmt.Errorf("poll: it reports %q, but a claim finds rows in %q", reported, claimable)
		}
	}
	return err
}

func (m *machine) queues() (names []string) {
	for _, consumer := range m.cfg.consumers() {
		names = append(names, consumer, rowformat.RetryQueue(consumer))
	}
	return names
}

// claimAll leases the due rows for a millisecond, and returns their queues.
func (m *machine) claimAll(work *uow.UnitOfWork) (queues []string, _ error) {
	stored := outboxstore.NewQueue(work, outboxstore.QueueConfig{Package: "test", Statements: "stored.sql"})
	for _, queue := range m.queues() {
		claimed, err := stored.Scope(queue).Claim(m.ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Millisecond})
		if err != nil {
			return nil, err
		}
		if len(claimed) > 0 {
			queues = append(queues, queue)
		}
	}
	return queues, nil
}

// pollQueues returns the queues that the dialect's poll statement reports.
func pollQueues(ctx context.Context, work *uow.UnitOfWork, queues []string) (reported []string, _ error) {
	statements, err := work.Dialect().Load("poll.sql")
	if err != nil {
		return nil, err
	}
	list, err := json.Marshal(queues)
	if err != nil {
		return nil, err
	}
	err = work.Do(ctx, func(ctx context.Context) error {
		conn, err := work.StoreConn(ctx)
		if err != nil {
			return err
		}
		rows, err := conn.Query(ctx, statements["poll"], string(list))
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
	return reported, err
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
