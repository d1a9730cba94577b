//go:build extended

package lifecycle_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TestA21_B4_SharedTransactionsMatchModel adds two operations that need PostgreSQL to the lifecycle model. The other sequences
// rarely put several messages into a transaction.
func TestA21_B4_SharedTransactionsMatchModel(t *testing.T) {
	t.Run("postgres", func(t *testing.T) { // named like the other models' subtests, for -run /ENGINE
		db := openDatabase(t, "postgres")
		counts := coverage{}
		rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
			cfg := drawConfig(t)
			cfg.Mode = "shared"
			cfg.Topics = cfg.Topics[:1]
			cfg.Output = true
			cfg.Receipts = true
			cfg.OrderingKeys = true
			cfg.Chain = false
			cfg.OneConsumer = false
			cfg.Ordered = false
			cfg.WrappedStore = false

			m := newMachine(t, cfg, db, counts)
			if oneIn(t, 6) { // rare, because it takes a second
				m.apply(t, m.acceptLate)
			}

			m.step(t)
			m.apply(t, m.burst)
			m.step(t)
			m.drain()
			m.awaitEmptyOutbox()
			m.settle()
			m.countSharedRuns()
			m.eraseOutput()
		})

		counts.require(t, "accept late", "pause in a burst", "shared run committed", "shared run rolled back")
	})
}

// burst queues several messages behind a running handler, so that they share the next transaction.
func (m *machine) burst(t *rapid.T) call {
	m.resumeAll()
	m.overlapping = true
	m.model.overlapped = true
	defer func() { m.overlapping = false }()

	pauses := oneIn(t, 3)
	m.logf("restart and burst (pause: %t) {", pauses)

	calls := []call{m.sendRecord(t, m.healthyRecord(t, ""))}
	for range 4 {
		calls = append(calls, m.sendRecord(t, m.drawBurstRecord(t)))
	}

	m.logf("}")

	return func() error {
		// A router stops sharing once it has measured a slow handler, and stops buffering after a failed flush.
		m.must(m.sys.stop())
		m.must(m.sys.start())
		app, name := m.sys.app, m.cfg.consumers()[0]
		first := app.closeGate("inside")
		waits := []call{background(calls[0])}
		waitAtMost(first.taken.Load)
		second := app.closeGate("inside")

		for _, send := range calls[1:] {
			waits = append(waits, background(send))
		}

		waitAtMost(func() bool { return int(app.active.Load()) >= len(calls) })
		close(first.open)

		var err error
		if pauses { // the first handler of the shared transaction finishes, and the next one does not start
			m.counts["pause in a burst"]++
			waitAtMost(second.taken.Load)
			err = m.setPause(m.sys.inbox, name, false, true)
		}

		close(second.open)
		if pauses {
			waitBriefly(nil)
			err = errors.Join(err, m.setPause(m.sys.inbox, name, true, false))
		}

		for _, wait := range waits {
			err = errors.Join(err, wait())
		}

		return err
	}
}

// drawBurstRecord prefers messages that succeed and do not block each other. Otherwise few shared transactions would commit.
func (m *machine) drawBurstRecord(t *rapid.T) *record {
	switch index(t, 6) {
	case 0:
		return pick(t, m.model.records...)
	case 1, 2:
		return m.newRecord(t, m.drawEvent(t))
	}
	return m.healthyRecord(t, "")
}

// sendReceipt publishes or returns a message that identifies run n. The outbox would hide the output of a rolled-back run if the
// next run used the same id. All receipts have the same ordering key.
func (a *application) sendReceipt(msg *message.Message, n int) (returned []*message.Message, _ error) {
	if !a.cfg.Receipts {
		return nil, nil
	}

	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err != nil {
		return nil, err
	}

	a.mu.Lock()
	a.runs[n].tx = tx
	a.mu.Unlock()

	receipt := message.NewMessageWithContext(msg.Context(), fmt.Sprint("receipt", n), nil)
	receipt.Metadata.Set("run", strconv.Itoa(n))
	outboxstore.SetOrderingKey(receipt, "receipts")

	if msg.Metadata.Get("receipt") == "publish" {
		return nil, a.outbox.Publish(outputTopic, receipt)
	}

	return []*message.Message{receipt}, nil
}

// checkReceipts must hold eventually: each committed run has one published receipt, and no other run has any. The receipts of a
// transaction are in the order of its runs. Concurrent transactions have no defined order.
func (m *model) checkReceipts(s snapshot) error {
	published := map[int]bool{}
	last := map[*sql.Tx]int{}
	for _, n := range s.receipts {
		switch run := s.runs[n]; {
		case !run.committed:
			return fmt.Errorf("output: run %d of %s was rolled back, but its receipt is published", n, idOf(run.msg))
		case published[n]:
			return fmt.Errorf("output: the receipt of %s is published twice", idOf(run.msg))
		case last[run.tx] > n:
			return fmt.Errorf("reordered: the receipt of %s overtook that of %s", idOf(s.runs[last[run.tx]].msg), idOf(run.msg))
		}

		published[n] = true
		last[s.runs[n].tx] = n
	}

	for n, run := range s.runs {
		if m.cfg.Receipts && m.pausedOutput == nil && run.committed && !published[n] {
			return fmt.Errorf("output: %s has an effect, but its receipt is not published", idOf(run.msg))
		}
	}

	return nil
}

// countSharedRuns counts the runs that followed another run in their transaction.
func (m *machine) countSharedRuns() {
	for n, later := range m.last.runs {
		if slices.ContainsFunc(m.last.runs[:n], func(earlier run) bool { return earlier.tx == later.tx }) {
			m.counts[map[bool]string{true: "shared run committed", false: "shared run rolled back"}[later.committed]]++
		}
	}
}
