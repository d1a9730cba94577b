//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// B15: on RabbitMQ, different ordering keys run in parallel and each key runs in queue order.
//
// The order depends on how the subscriber prefetches, requeues and hands over to a standby
// consumer, so this model uses a real broker. Every handler blocks until an operation gives it a
// verdict. Each operation therefore meets several keys in flight, with more messages behind them.
func TestB15_OrderedKeysMatchModel(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()
	// The subtest is named like those of the other models, for -run /ENGINE.
	t.Run("postgres", func(t *testing.T) { checkOrderedKeys(t, openKeyedRabbitMQ(t)) })
}

// B16: the same model holds on Kafka, where all replicas consume.
func TestB16_KafkaKeysMatchModel(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()
	t.Run("postgres", func(t *testing.T) {
		checkOrderedKeys(t, keyedKafka{t, kafkatest.New(t, 1)}, "switch", string(watermillID), string(fallbackID), string(derivedID))
	})
}

func checkOrderedKeys(t *testing.T, broker keyedBroker, required ...string) {
	db := openDatabase(t, "postgres")
	counts := coverage{}
	rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
		m := newKeyedMachine(t, db, broker, counts)
		m.publish(t)
		m.settle()
		t.Repeat(map[string]func(*rapid.T){"step": m.step})
		m.drain()
	})

	counts.require(t, append(required, "publish", "duplicate", "reconnect", "restart", "pause", "parallel keys", string(succeed), string(fail))...)
}

const keyCount = 4

// keyedConfig describes the application and its queue.
type keyedConfig struct {
	Mode     string // transactional, shared, batch or leased
	InFlight int
	Replicas int // on RabbitMQ, more than one replica needs a single active consumer
	Quorum   bool
	Rescues  bool // a quorum queue's message is stored in the inbox after two deliveries
	Nacks    bool // a failed message is nacked instead of stored in the retry queue
	Switches bool // a restart switches the replica between parallel keys and one message at a time

	Partitions int      // of the Kafka topic
	RecordKeys bool     // the record's key is the ordering key, instead of OrderingKey
	IDs        idSource // of the Kafka records
}

// keyedMachine applies operations to the system, and checks its progress against the published messages.
type keyedMachine struct {
	t      *rapid.T
	cfg    keyedConfig
	sys    *keyedSystem
	counts coverage

	keys       []int // the ordering key of each message, in queue order
	duplicates int
	paused     bool
	switched   bool // a replica has run without ordering keys
	history    []string
}

func newKeyedMachine(t *rapid.T, db *database, broker keyedBroker, counts coverage) *keyedMachine {
	m := &keyedMachine{t: t, counts: counts, cfg: keyedConfig{
		Mode:     pick(t, "transactional", "transactional", "transactional", "shared", "batch", "leased"),
		InFlight: pick(t, 32, 2), // with 2, the backlog exceeds the prefetch count
		Replicas: pick(t, 1, 2, 2),
	}}

	broker.draw(t, &m.cfg)
	m.logf("config: %s", describe(m.cfg))

	if m.cfg.IDs != "" {
		counts[string(m.cfg.IDs)]++
	}

	m.must(db.clear())
	m.sys = newKeyedSystem(m.cfg, db, broker)
	t.Cleanup(func() { m.must(m.sys.close()) })

	m.must(m.sys.open())
	return m
}

func (m *keyedMachine) logf(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

// record counts an operation and adds it to the history.
func (m *keyedMachine) record(operation string, details ...any) {
	m.counts[operation]++
	m.logf("%s %v", operation, details)
}

func (m *keyedMachine) must(err error) {
	if err != nil {
		m.t.Fatalf("%v\n%s\n", err, strings.Join(m.history, "\n"))
	}
}

func (m *keyedMachine) step(t *rapid.T) {
	operation := pick(t, m.publish, m.duplicate, m.release, m.release, m.release, m.release, m.reconnect, m.restart, m.togglePause)
	operation(t)
	m.settle()
}

func (m *keyedMachine) publish(t *rapid.T) {
	for range 2 + index(t, 4) {
		n, key := len(m.keys), index(t, keyCount)
		m.keys = append(m.keys, key)
		m.record("publish", n, "with key", key)
		m.must(m.sys.publish(n, m.keys))
	}
}

// duplicate publishes an earlier message again, as a forwarder does after a lost confirmation.
func (m *keyedMachine) duplicate(t *rapid.T) {
	n := index(t, len(m.keys))
	if m.cfg.IDs == derivedID { // a second record has another ID, so it is a new message
		return
	}
	m.duplicates++
	m.record("duplicate", n)
	m.must(m.sys.publish(n, m.keys))
}

// release ends a running handler. The draws do not depend on the schedule.
func (m *keyedMachine) release(t *rapid.T) {
	which := index(t, keyCount)
	v := pick(t, succeed, succeed, succeed, fail, fail, fail, die, loseSession)
	if running := m.sys.app.running(); len(running) > 0 {
		run := running[which%len(running)]
		m.record(string(v), run.message)
		m.sys.app.release(run, v)
	}
}

// reconnect ends a handler afterward, while its message is delivered for the second time.
func (m *keyedMachine) reconnect(t *rapid.T) {
	r := m.drawReplica(t)
	m.record("reconnect", "replica", r)
	m.must(m.sys.broker.reconnect(m.sys, r))
	m.release(t)
}

// restart publishes during the shutdown. A standby that is activated too early receives those messages first.
func (m *keyedMachine) restart(t *rapid.T) {
	r := m.drawReplica(t)
	v := pick(t, succeed, fail)
	m.record("restart", "replica", r, "whose handlers", v)
	m.must(m.sys.stopReplica(r, v, func() { m.publish(t) }))

	if m.cfg.Switches {
		m.sys.serial[r] = !m.sys.serial[r]
		m.switched = true
		m.record("switch", "one at a time:", m.sys.serial[r])
	}

	m.must(m.sys.startReplica(r))
}

// drawReplica prefers a replica that runs a handler, because a standby has no messages to return.
func (m *keyedMachine) drawReplica(t *rapid.T) int {
	r := index(t, m.cfg.Replicas)
	which := index(t, keyCount)
	if running := m.sys.app.running(); len(running) > 0 {
		return running[which%len(running)].replica
	}
	return r
}

// togglePause publishes during a new pause, so that the pause is never empty.
func (m *keyedMachine) togglePause(t *rapid.T) {
	if m.paused {
		m.resume()
		return
	}

	m.record("pause")
	_, err := m.sys.db.inbox.Pause(t.Context(), inbox.Pause{Name: keyedConsumer})
	m.must(err)
	m.paused = true
	m.publish(t)
}

func (m *keyedMachine) resume() {
	m.record("resume")
	_, err := m.sys.db.inbox.Resume(m.t.Context(), keyedConsumer)
	m.must(err)
	m.paused = false
}

// drain ends a sequence. Without faults, every message must be processed or dead.
func (m *keyedMachine) drain() {
	if m.paused {
		m.resume()
	}

	m.logf("let all handlers succeed")
	m.sys.app.releaseAll()

	m.await("all messages to finish", func(open []int) error {
		if len(open) > 0 {
			return fmt.Errorf("lost: messages %v are neither processed nor dead", open)
		}
		return nil
	})
}

// settle waits until the handlers that must run are running.
func (m *keyedMachine) settle() {
	m.await("the handlers that must run", func(open []int) error {
		if m.paused || len(open) == 0 {
			return nil
		}

		running := m.sys.app.running()
		if len(running) == 0 {
			return fmt.Errorf("stuck: none of the messages %v runs", open)
		}
		if !m.expectsAllKeys(open, running) {
			return nil
		}

		for _, n := range open {
			if !slices.ContainsFunc(running, func(r *keyedRun) bool { return m.keys[r.message] == m.keys[n] }) {
				return fmt.Errorf("not parallel: message %d waits for other keys; running: %v", n, running)
			}
		}

		if len(running) > 1 {
			m.counts["parallel keys"]++
		}

		return nil
	})

	m.logf("    => running: %v", m.sys.app.running())
}

// expectsAllKeys reports whether every key with an unfinished message must have a running handler.
// A key may wait for a transaction that it shares, for the in-flight limit, for the handlers of a
// lost connection, or for messages that were stored without ordering keys.
func (m *keyedMachine) expectsAllKeys(open []int, running []*keyedRun) bool {
	return !m.switched && m.cfg.Mode != "shared" && m.cfg.Mode != "batch" && len(open)+m.duplicates <= m.cfg.InFlight &&
		!slices.ContainsFunc(running, func(r *keyedRun) bool { return r.disconnected })
}

// await polls until check accepts the unfinished messages. A reordered or doubled message fails the test immediately.
func (m *keyedMachine) await(what string, check func(open []int) error) {
	m.must(testutil.Poll(what, func() error {
		open, err := m.unfinished()
		m.must(err)
		m.must(m.sys.app.violation())

		return check(open)
	}, testutil.Within(*timeout)))
}

// unfinished returns the messages that are neither processed nor dead.
func (m *keyedMachine) unfinished() (open []int, _ error) {
	var effects []int
	if err := m.sys.db.Select(&effects, "SELECT run FROM effects"); err != nil {
		return nil, err
	}

	count := map[int]int{}
	for _, effect := range effects {
		count[effect]++
	}

	for n := range m.keys {
		if count[n] > 1 && m.cfg.Mode != "leased" { // a leased handler runs at least once
			return nil, fmt.Errorf("doubled: message %d has %d effects", n, count[n])
		}
		if count[n]+count[^n] == 0 {
			open = append(open, n)
		}
	}

	return open, nil
}
