//go:build extended

package lifecycle_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TestB17_CrashesMatchModel predicts which stored messages run, wait and become dead when processes
// crash, shut down and fail. A crash is a claim whose lease expires. Its cause is a message of another consumer,
// so it says nothing about the model's messages.
func TestB17_CrashesMatchModel(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				require.NoError(t, db.clear())
				m := &crashMachine{db: db, counts: counts, maxAttempts: pick(t, 2, 6, -1), retries: oneIn(t, 2)}
				t.Logf("MaxAttempts %d, retry queue %t", m.maxAttempts, m.retries)

				for range 2 + index(t, 3) {
					m.store(t)
				}

				for range 2 {
					m.step(t)
				}

				if slices.ContainsFunc(m.open, func(r *crashRecord) bool { return r.dead }) {
					m.replay(t)
					m.run(t, runPermanent, runPermanent, runIgnored, runFails, runSucceeds)
				}

				m.run(t, runSucceeds)
			})

			counts.require(t, "crash", "crash before the start", "shutdown", "dead after crashes", "processed after crashes",
				"dead in an unusable transaction", "dead after an ignored error", "dropped after crashes", "hook after a replay",
				"given up after an expired lease")
		})
	}
}

// A runResult is the way in which the handler ends.
type runResult string

const (
	runSucceeds runResult = "succeeds"
	runFails    runResult = "fails"
	runIgnored  runResult = "fails with an error that a middleware ignores"
	runUnusable runResult = "returns nil in an unusable transaction"
)

var errIgnored = errors.New("already paid")

type crashRecord struct {
	id, key           string
	attempts, expired int
	lastError         string // a part of the last attempt's error
	crashedLast, dead bool
	onlyWaited        bool // a broker's message that has never failed
	inDoubt           bool // its latest death was no failure of its handler, or a middleware had ignored that failure
}

// crashMachine states that only the expired leases of started deliveries count as crashes, and never
// as attempts. The dead hook commits once for a message that has died of an error that no middleware ignores, and for no other.
type crashMachine struct {
	db          *database
	counts      coverage
	maxAttempts int
	retries     bool // the messages are in the retry queue

	stored  int
	open    []*crashRecord // in the order of their delivery, including the dead ones
	effects []string
	hooks   []string

	mu                        sync.Mutex
	committed, committedHooks []string
}

func (m *crashMachine) store(t *rapid.T) {
	m.stored++
	r := &crashRecord{id: fmt.Sprint("m", m.stored), key: pick(t, "", "k", "k")}
	r.onlyWaited = m.retries && oneIn(t, 2)
	t.Logf("store %s with key %q (only waited: %t)", r.id, r.key, r.onlyWaited)
	var err error
	p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: r.id}, UUID: r.id, Topic: "orders", OrderingKey: r.key}
	m.open = append(m.open, r)

	switch {
	case r.onlyWaited:
		paused := delivery.Details{Broker: true, Queueing: delivery.BehindOptions{AlwaysStore: true}}
		_, _, err = storeapi.InboxOf(m.db.inbox).Behind(t.Context(), p, paused)
	case m.retries:
		r.attempts = 1
		r.lastError = errInjected.Error()
		p.Error = errInjected.Error()
		_, _, err = inboxtest.Protocol(m.db.inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Hour })
	default:
		_, err = m.db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{
			Consumer: "billing", Message: message.NewMessage(r.id, nil), OrderingKey: r.key,
		})
	}
	require.NoError(t, err)
}

func (m *crashMachine) step(t *rapid.T) {
	shutdowns := pick(t, 0, 6)
	for range shutdowns {
		m.counts["shutdown"]++
		queue, leases := m.claim(t)
		_, err := queue.Release(t.Context(), leases)
		require.NoError(t, err)
	}

	for range pick(t, 1, 2, 5) {
		m.crash(t)
	}

	if shutdowns > 0 { // from then on, the start of each delivery is recorded
		m.counts["crash before the start"]++
		m.claim(t)
		m.giveUpLast(t)
	}

	m.run(t, runFails, runUnusable, runIgnored, runUnusable, runFails)
}

// giveUpLast may give up the last message, whose lease has expired. If it waits for its ordering key, it has never
// failed. No dead hook runs.
func (m *crashMachine) giveUpLast(t *rapid.T) {
	r := m.open[len(m.open)-1]
	if r.dead || oneIn(t, 2) {
		return
	}

	t.Logf("give up %s", r.id)
	found, err := m.db.inbox.Find(t.Context(), inbox.Lookup{Consumer: "billing", MessageID: r.id})
	require.NoError(t, err)
	changed, err := m.db.inbox.GiveUp(t.Context(), found[0].Seq)
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)

	m.counts["given up after an expired lease"]++
	r.dead = true
	if r.onlyWaited { // its expired leases have stored no error
		r.onlyWaited = false
		r.crashedLast = false
	}
}

// replay moves the dead messages to the end of the queue, and resets their counts.
func (m *crashMachine) replay(t *rapid.T) {
	t.Logf("replay")
	_, err := m.db.inbox.ReplayAllDead(t.Context(), inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(t, err)

	var others, replayed []*crashRecord
	for _, r := range m.open {
		if r.dead {
			replayed = append(replayed, &crashRecord{id: r.id, key: r.key, inDoubt: r.inDoubt})
		} else {
			others = append(others, r)
		}
	}

	m.open = slices.Concat(others, replayed)
}

// claim leases all messages without starting them, and expires the leases.
func (m *crashMachine) claim(t *rapid.T) (queue *queuetest.InboxQueue, leases []outboxstore.Release) {
	m.makeDue(t)
	queue = openQueue(m.db.other, "billing")
	if m.retries {
		queue = openQueue(m.db.other, rowformat.RetryQueue("billing"))
	}

	unfinished := len(slices.DeleteFunc(slices.Clone(m.open), func(r *crashRecord) bool { return r.dead }))
	var claimed []outboxstore.Claimed
	require.EventuallyWithT(t, func(c *assert.CollectT) { // a canceled claim of the stopped router can still lock rows
		var err error
		queuetest.Of(queue).WakeUp()
		claimed, err = queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test" + rowformat.ClaimedSuffix, Limit: 100, Lease: time.Millisecond})
		require.NoError(c, err)
		require.Len(c, claimed, unfinished)
	}, *timeout, 10*time.Millisecond)

	// Each row's lease starts at a slightly different time, so the next claim could find only the first expired.
	_, err := m.db.Exec("UPDATE inbox_stored SET lease_until = " + m.past() + " WHERE state = 'leased'")
	require.NoError(t, err)

	for _, row := range claimed {
		leases = append(leases, outboxstore.Release{Lease: row.Lease})
	}

	return queue, leases
}

func (m *crashMachine) makeDue(t *rapid.T) {
	_, err := m.db.Exec("UPDATE inbox_stored SET due_at = " + m.past())
	require.NoError(t, err)
}

// past returns an SQL literal for a time in the past.
func (m *crashMachine) past() string {
	if m.db.DriverName() == "postgres" {
		return "'epoch'"
	}
	return "0"
}

func (m *crashMachine) crash(t *rapid.T) {
	t.Logf("crash")
	m.counts["crash"]++
	m.claim(t)

	blocked := map[string]bool{}
	for _, r := range m.open {
		if !r.dead && !blocked[r.key] {
			_, err := m.db.Exec("UPDATE inbox_stored SET lease_owner = 'test' WHERE message_id = '" + r.id + "'") // starts the delivery
			require.NoError(t, err)
			r.expired++
			r.crashedLast = true
			blocked[r.key] = r.key != ""
		}
	}

	subscriber, err := inboxstore.NewSubscriber(m.db.inbox, crashSubscriber) // starts faster than a router
	require.NoError(t, err)
	deliveries, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)

	m.await(t)
	require.NoError(t, subscriber.Close())
	require.Nil(t, <-deliveries)
}

// With several workers, messages that must run one at a time would back off for an hour.
var crashSubscriber = inboxstore.SubscriberConfig{Workers: 1, Poll: poll, MinRetry: time.Hour, MaxRetry: 2 * time.Hour}

// run delivers the due messages once, and draws the result of each from choices.
func (m *crashMachine) run(t *rapid.T, choices ...runResult) {
	results := map[string]runResult{}
	for _, r := range m.open {
		results[r.id] = pick(t, choices...)
		if r.onlyWaited && oneIn(t, 2) {
			results[r.id] = runIgnored
		}
	}

	t.Logf("run: %q", results)
	m.makeDue(t)

	blocked := map[string]bool{}
	m.open = slices.DeleteFunc(m.open, func(r *crashRecord) (processed bool) {
		switch result := results[r.id]; {
		case r.dead, blocked[r.key]:
		case m.maxAttempts > 0 && r.expired >= max(5, m.maxAttempts):
			m.counts["dead after crashes"]++
			r.dead = true
			r.crashedLast = true
			r.inDoubt = true
			r.onlyWaited = false
		case result == runIgnored && r.onlyWaited:
			m.counts["dropped after crashes"] += min(1, r.expired)
			return true
		case result != runSucceeds:
			m.fail(r, result)
			blocked[r.key] = r.key != "" && !r.dead
		default:
			m.counts["processed after crashes"] += min(1, r.expired)
			m.effects = append(m.effects, r.key+":"+r.id)
			processed = true
		}

		return processed
	})

	m.compare(t, results)
}

func (m *crashMachine) fail(r *crashRecord, result runResult) {
	r.attempts++
	r.lastError = cmp.Or(result.err(), uow.ErrEnded).Error()
	r.dead = r.attempts == m.maxAttempts || result == runIgnored || result == runPermanent
	r.crashedLast = false
	r.onlyWaited = false

	switch {
	case !r.dead:
	case result == runUnusable:
		m.counts["dead in an unusable transaction"]++
		r.inDoubt = true
	case result == runIgnored:
		m.counts["dead after an ignored error"]++
		r.inDoubt = true
	case !slices.Contains(m.hooks, r.id):
		if r.inDoubt {
			m.counts["hook after a replay"]++
		}
		m.hooks = append(m.hooks, r.id)
		r.inDoubt = false
	}
}

// record appends id to list when the transaction of ctx commits.
func (m *crashMachine) record(ctx context.Context, list *[]string, id string) error {
	return uow.AfterCommit(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		*list = append(*list, id)
	})
}

// compare runs a router until the system matches the model.
func (m *crashMachine) compare(t *rapid.T, results map[string]runResult) {
	r, err := router.New(router.Config{
		Inbox: m.db.inbox, Accepted: crashSubscriber,
		Retry: router.Retry{Tries: 1, MaxAttempts: m.maxAttempts, Pauses: []time.Duration{time.Hour}},
		OnDead: func(ctx context.Context, dead inbox.Dead) error {
			return m.record(ctx, &m.committedHooks, dead.MessageID)
		},
	}, nil)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", newBroker(), func(msg *message.Message) error {
		switch result := results[msg.UUID]; result {
		case runFails, runPermanent, runIgnored:
			return result.err()
		case runUnusable:
			tx, err := uow.Tx[*sql.Tx](msg.Context())
			if err != nil {
				return err
			}
			return tx.Rollback()
		default:
			return m.record(msg.Context(), &m.committed, msg.UUID)
		}
	}).AddMiddleware(wm.NewIgnoreErrors([]error{errIgnored}).Middleware)

	sys := newSystem(&config{}, m.db)
	require.NoError(t, sys.launch(r))
	defer func() { require.NoError(t, sys.stop()) }()

	m.await(t)
}

func (m *crashMachine) await(t *rapid.T) {
	ctx := t.Context()
	require.EventuallyWithT(t, func(t *assert.CollectT) { m.check(ctx, t) }, *timeout, 10*time.Millisecond)
}

func (m *crashMachine) check(ctx context.Context, t *assert.CollectT) {
	m.mu.Lock()
	hooks := slices.Clone(m.committedHooks)
	m.mu.Unlock()

	require.ElementsMatch(t, m.hooks, hooks, "dead hooks")
	var leased int
	require.NoError(t, m.db.Get(&leased, "SELECT count(*) FROM inbox_stored WHERE state = 'leased'"))
	require.Zero(t, leased)

	var open int
	require.NoError(t, m.db.Get(&open, "SELECT count(*) FROM inbox_stored WHERE state NOT IN ('processed', 'canceled')"))
	require.Equal(t, len(m.open), open)

	crashed := map[int]int{} // messages by their expired leases
	for _, r := range m.open {
		found, err := m.db.inbox.Find(ctx, inbox.Lookup{Consumer: "billing", MessageID: r.id})
		require.NoError(t, err)
		require.Len(t, found, 1, r.id)
		require.Equal(t, r.dead, found[0].State == inbox.StateDead, "%s is %s", r.id, found[0].State)

		if r.dead {
			require.Equal(t, r.inDoubt, strings.HasPrefix(found[0].LastError, "the dead hook did not run"), "%s: %s", r.id, found[0].LastError)
		}

		switch {
		case r.onlyWaited:
			require.Empty(t, found[0].LastError, r.id)
		case r.crashedLast:
			require.Contains(t, found[0].LastError, fmt.Sprintf("(expired leases: %d)", r.expired), r.id)
		case r.attempts > 0:
			require.Contains(t, found[0].LastError, r.lastError, r.id)
		}

		if r.crashedLast {
			crashed[r.expired]++
		}
	}

	total := 0
	for leases, messages := range crashed {
		total += messages
		require.Equal(t, messages, m.countFailures(ctx, t, delivery.ExpiredLeasesError(leases).Error()), "with %d expired leases", leases)
	}

	require.Equal(t, total, m.countFailures(ctx, t, "lease expired"))

	m.mu.Lock()
	defer m.mu.Unlock()

	var all, keyed []string
	for _, effect := range m.effects {
		key, id, _ := strings.Cut(effect, ":")
		all = append(all, id)
		if key != "" {
			keyed = append(keyed, id)
		}
	}

	require.ElementsMatch(t, all, m.committed)
	require.True(t, slices.IsSortedFunc(keyed, func(a, b string) int { return slices.Index(m.committed, a) - slices.Index(m.committed, b) }), "%v", m.committed)
}

func (m *crashMachine) countFailures(ctx context.Context, t *assert.CollectT, text string) (n int) {
	failures, err := m.db.inbox.FailureGroups(ctx, inboxstore.DeadFilter{Error: text})
	require.NoError(t, err)
	for _, group := range failures.Groups {
		n += group.Dead + group.Failing
	}
	return n
}
