//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const (
	queryTimeout = time.Minute
	moment       = 100 * time.Millisecond
	backoff      = time.Hour // retries run only when a story asks for them
)

// A cell runs one scenario on one path in one mode.
type cell struct {
	coordinates
	*application
	*replica   // the newest
	replicas   []*replica
	db         *harness.Database
	log        *testlog.Logger
	a          *message.Message
	ids        []string // the messages of the story
	extras     []string // the messages that the path or mode adds
	repetition int      // see coordinates.check
	paused     bool
	withdrawn  bool // the story has canceled or erased "a"
	// shortTimeouts is set if timeouts are so short that any delivery can exceed them on a busy machine.
	// Runs are then not compared.
	shortTimeouts  bool
	missesNeighbor bool   // the story delays the message until its neighbor has finished
	finish         func() // lets a stalled delivery proceed
	unreliable     bool   // the story freezes or breaks a link
}

func newCell(t *testing.T, at coordinates, db *harness.Database, repetition int) *cell {
	app := &application{
		t:          t,
		broker:     &broker{},
		subscriber: at.mode.config,
		actions:    map[string][]action{"a": at.scenario.handler},
		rolledBack: map[*delivery.Delivery]*visit{},
		stalled:    make(chan struct{}, 1),
		proceed:    make(chan struct{}),
		evidence:   evidence{transactions: map[string][]*sql.Tx{}},
	}
	c := &cell{coordinates: at, application: app, db: db, repetition: repetition, log: testlog.New()}

	c.a = c.payment("a")
	c.finish = sync.OnceFunc(func() { close(c.proceed) })
	c.config = router.Config{
		OnDead:   c.refund,
		Retry:    router.Retry{Tries: 1, Pauses: []time.Duration{backoff}, MaxAttempts: at.path.attempts + 3},
		Accepted: inboxstore.SubscriberConfig{Lease: backoff, MinRetry: 10 * time.Millisecond, Poll: time.Second},
	}

	c.subscriber.IdempotencyKey = func(msg *message.Message) (string, string) {
		return msg.Metadata.Get("tenant"), msg.Metadata.Get("key")
	}

	c.step(at.path.given)
	c.step(at.scenario.given)

	return c
}

// slack returns how long a message waits for its neighbor.
func (c *cell) slack() time.Duration { return moment << min(c.repetition, 4) }

func (c *cell) step(fn func(*cell)) {
	if fn != nil {
		fn(c)
	}
}

// run tells the story and checks its outcome. It returns false if the message should have shared a transaction, but did not,
// or if it timed out before its handler stalled.
func (c *cell) run() bool {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer func() {
		c.finish()
		c.stopAll()
		cancel()
		if c.t.Failed() {
			c.t.Logf("log:\n%s", c.log)
		}
	}()

	c.broker.ctx = ctx
	messages := []*message.Message{c.a}
	if c.mode.shares() {
		messages = []*message.Message{c.extra(neighbor, neighbor), c.a}
	}
	if c.repetition%2 == 1 { // a failing message is seen to share a transaction only if its neighbor runs first
		slices.Reverse(messages)
	}

	c.path.enter(c, messages...)
	waiting := c.stored("a")
	require.Equal(c.t, c.path.waits, waiting.StateName(), "the message is not on its path")
	require.Equal(c.t, c.path.state, waiting.State, "the message is not on its path")

	c.step(c.scenario.waiting)

	c.prepareRelease()
	c.path.release(c, messages...)

	if c.scenario.running != nil {
		testutil.Eventually(c.t, "a stalled delivery", c.hasStalled, testutil.Showing(c.activity))
		c.scenario.running(c)
		c.finish()
		for _, replaced := range c.replicas[:len(c.replicas)-1] {
			replaced.stop() // waits for its deliveries, which the broker has forgotten
		}
	}

	c.settle()
	tookMode := c.checkEvidence()
	c.step(c.scenario.then)
	require.Equal(c.t, c.want(), c.outcome())

	return tookMode && (!c.shortTimeouts || c.hasStalled())
}

// prepareRelease forgets the deliveries that put the messages on their path, and lets the next ones meet.
func (c *cell) prepareRelease() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.evidence.fromBroker = nil
	clear(c.evidence.transactions)

	if c.mode.shares() {
		c.rendezvous = &rendezvous{timeout: c.slack(), both: make(chan struct{})}
	}
}

// checkEvidence requires that "a" took the cell's path and mode. It returns false if "a" only missed its neighbor.
func (c *cell) checkEvidence() (tookMode bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if sources := c.evidence.fromBroker; len(sources) == 0 {
		require.True(c.t, c.shortTimeouts || c.want().runs == "", "the message was not delivered")
	} else {
		require.Equal(c.t, c.path.state == "", sources[0], "whether the broker delivered the message")
	}

	calls := c.evidence.transactions["a"]
	shared := false
	for _, tx := range calls {
		require.Equal(c.t, c.mode.leased(), tx == nil, "whether the handler ran without a transaction")
		shared = shared || slices.Contains(c.evidence.transactions[neighbor], tx)
	}

	if !c.shares() {
		require.False(c.t, shared, "the message shared a transaction")
	}

	return shared || !c.shares() || len(calls) == 0 || c.missesNeighbor
}

func (c *cell) orderingKey(msg *message.Message) string {
	if c.subscriber.OrderingKey == nil {
		return ""
	}
	return c.subscriber.OrderingKey(msg)
}

func (c *cell) hasStalled() bool { return len(c.stalled) > 0 }

// activity describes the cell for a wait that has failed.
func (c *cell) activity() string {
	return fmt.Sprintf("%d deliveries active, %d unacked", c.active.Load(), c.broker.unacked.Load())
}

// queryInterval limits the CPU time of waits that query the database, because many cells run together.
const queryInterval = 20 * time.Millisecond

// settle waits until no message is running, unacked or due.
func (c *cell) settle() {
	c.t.Helper()

	settled := func() bool { return c.active.Load() == 0 && c.idle() && c.active.Load() == 0 }
	testutil.Eventually(c.t, "the messages to settle", settled, testutil.Every(queryInterval), testutil.Showing(c.activity))
}

// idle reports whether no message is unacked, leased or due. It reads the table, because the store's methods give no
// consistent view of several messages.
func (c *cell) idle() bool {
	const due = `SELECT seq FROM inbox_stored AS s
		WHERE state = 'leased' OR state = 'accepted' AND due_at < %[1]s AND %[2]t AND NOT EXISTS (
			SELECT 1 FROM inbox_stored AS e
			WHERE e.ordering_key = s.ordering_key AND e.seq < s.seq AND e.state = 'accepted' AND e.due_at >= %[1]s)`

	soon := c.timestamp(2 * time.Minute)
	return c.broker.unacked.Load() == 0 && c.query(fmt.Sprintf(due, soon, !c.paused)) == nil
}

// timestamp returns the SQL for the time d from now.
func (c *cell) timestamp(d time.Duration) string {
	if c.db.Engine == "postgres" {
		return fmt.Sprintf("now() + interval '%d ms'", d.Milliseconds())
	}
	return fmt.Sprint(time.Now().Add(d).UnixMicro())
}

func (c *cell) query(statement string) (column []string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), queryTimeout)
	defer cancel()

	err := sqlx.NewDb(c.db.DB, c.db.Engine).SelectContext(ctx, &column, statement)
	require.NoError(c.t, err, "a hung handler may hold the only connection")
	return column
}

// retryExtras retries the healthy messages that a short timeout has failed. Only the first retry has that timeout,
// so that a busy machine cannot use up their attempts.
func (c *cell) retryExtras() {
	for c.retryNow(c.extras...) > 0 {
		c.settle()
		c.stopAll()
		c.config.Accepted.HandleTimeout = backoff // also extends a retry's ack deadline
		c.start()
	}
}

// outcome stops the replicas, and returns what has happened to the messages of the story.
func (c *cell) outcome() outcome {
	c.settle()
	if c.shortTimeouts {
		c.retryExtras()
	}

	c.stopAll()

	isExtra := func(id string) bool { return slices.Contains(c.extras, id) }
	story := func(ids []string) string { return strings.Join(slices.DeleteFunc(slices.Clone(ids), isExtra), " ") }
	events := func(topic string) []string {
		return c.query("SELECT payload FROM outbox_messages WHERE topic = '" + topic + "' ORDER BY seq")
	}

	output := events(returned)
	require.ElementsMatch(c.t, events(published), output, "published and returned events")

	effects := c.query("SELECT id FROM ledger WHERE kind = 'effect' ORDER BY position")
	for _, ids := range [][]string{effects, output} {
		want := append(strings.Fields(story(ids)), c.extras...)
		require.ElementsMatch(c.t, want, ids, "each healthy message takes effect once")
	}

	if c.shortTimeouts {
		c.runs = nil
	}

	return outcome{
		runs:    story(c.runs),
		effects: story(effects),
		events:  story(output),
		hooks:   strings.Join(c.query("SELECT id FROM ledger WHERE kind = 'hook' ORDER BY position"), " "),
		letters: strings.Join(c.letters.IDs(), " "),
		states:  c.states(),
		seen:    observations(slices.Compact(c.seen)...),
	}
}
