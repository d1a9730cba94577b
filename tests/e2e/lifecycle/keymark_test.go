//go:build extended

package lifecycle_test

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// On PostgreSQL, claims do not search for ordering keys below a sequence number, the key mark. The operations in this file commit a
// row below the mark, from another process. The row may wait until the mark expires, but it must not be overtaken (B4, C3, C7).

// writeLate calls write in a transaction of another process. Before the commit, it skips more sequence numbers of the table than
// the mark lags behind, and calls meanwhile.
func (db *database) writeLate(table string, write func(context.Context) error, meanwhile func()) error {
	return db.other.Do(context.Background(), func(ctx context.Context) error {
		if err := write(ctx); err != nil {
			return err
		}
		if _, err := db.Exec("SELECT max(nextval(pg_get_serial_sequence($1, 'seq'))) FROM generate_series(1, 1000)", table); err != nil {
			return err
		}
		meanwhile()
		return nil
	})
}

// commitLate appends a row that commits late, and then the next row of its key.
func (m *controlledOutbox) commitLate(t *rapid.T) {
	late := &outboxRow{
		id: "late" + strconv.Itoa(len(m.rows)), topic: pick(t, "orders", "mail"), key: pick(t, "a", "b"), fault: pick(t, nil, nil, errTooLarge),
		state: outboxstore.Pending, late: true,
	}

	t.Logf("commit %s late", late.id)
	position := len(m.rows)

	require.NoError(t, m.db.writeLate("outbox_messages", func(ctx context.Context) error {
		_, err := outboxstore.New(m.db.other).Append(ctx, late.envelope())
		return err
	}, func() {
		m.append(t, &outboxRow{topic: "orders", key: "mark"})
		m.wakeUp()
		m.forward(t)
	}))

	m.rows = slices.Insert(m.rows, position, late)
	m.forward(t)

	if m.missed {
		m.counts["below the key mark"]++
	}
	if oneIn(t, 3) {
		m.awaitLateRows(t)
	}

	m.append(t, &outboxRow{topic: "orders", key: late.key})
	m.forward(t)
}

// awaitLateRows requires that claims find the late rows without being woken.
func (m *controlledOutbox) awaitLateRows(t *rapid.T) {
	for deadline := time.Now().Add(*timeout); m.missed; m.forward(t) {
		require.True(t, time.Now().Before(deadline), "stuck: a row that committed late is never claimed")
		m.counts["wait for the key mark"]++
		time.Sleep(350 * time.Millisecond)
	}
}

// wakeUp makes the next claim search all rows and set a new mark.
func (m *controlledOutbox) wakeUp() {
	queuetest.Of(m.store).WakeUp()
	for _, r := range m.rows {
		r.late = false
	}
}

// acceptLate accepts a message that commits late, and then the next message of its key.
func (m *machine) acceptLate(t *rapid.T) call {
	m.resumeAll()
	late := m.healthyRecord(t, "late")
	mark := m.healthyRecord(t, "mark")
	next := m.healthyRecord(t, "late")
	m.counts["accept late"]++

	m.must(m.sys.db.writeLate("inbox_stored", func(ctx context.Context) error {
		_, err := inboxstore.New(m.sys.db.other).Accept(ctx, m.envelope(late, time.Time{}))
		return err
	}, func() {
		m.must(m.accept(mark, later())())
		m.must(m.advance(mark)()) // this wakes the subscriber, which sets a new mark
		m.settle()
	}))

	m.logf("commit %s late", late.id)
	late.viaAccept = true
	m.model.arrive(late, false)
	late.position = span{m.model.now.from - 1, m.model.now.from - 1}
	late.accepted = true
	late.keyKnown = true

	return m.accept(next, time.Time{})
}
