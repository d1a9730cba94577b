//go:build extended

package lifecycle_test

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// differentMessages has sets of messages with one ID, none of which duplicates another.
var differentMessages = [][]sentMessage{
	{{id: "1", payload: "a"}, {id: "1", payload: "b"}, {id: "1", payload: "c"}},
	{{id: "1", payload: "a"}, {id: "1", payload: "a", name: "Placed"}, {id: "1", payload: "a", name: "Paid"}},
	{{id: "1", payload: "a", tenant: "t1"}, {id: "1", payload: "a", tenant: "t2"}, {id: "1", payload: "b"}},
	{{id: "1", payload: "a", key: "k1"}, {id: "1", payload: "a", key: "k2"}, {id: "1", payload: "a", key: "k3"}},
}

// TestA27_PayloadsOfAFailedIDAreKept lets different messages with one ID fail side by side. Each stays listed until it is
// handled or discarded. At the end, replays must handle every listed message.
//
// A message is handled at most once per ID. It can have two IDs if it gets a "reused-" row before its own ID is handled,
// because that ID can become free again.
func TestA27_PayloadsOfAFailedIDAreKept(t *testing.T) {
	t.Parallel()

	sqlEngines := []string{"sqlite", "postgres", "mariadb"}
	if defaultRun {
		sqlEngines = sqlEngines[:1]
	}

	for _, engine := range sqlEngines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := openDatabase(t, engine)
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				m := &failedIDMachine{
					t: t, sys: startReuseSystem(t, db, drawReuseConfig(t)), messages: pick(t, differentMessages...),
					owed: map[sentMessage]bool{}, hasTwoIDs: map[sentMessage]bool{},
				}

				for range 2 + index(t, 10) {
					m.step()
					m.check()
				}

				m.drain()
			})
		})
	}
}

type failedIDMachine struct {
	t         *rapid.T
	sys       *reuseSystem
	messages  []sentMessage
	owed      map[sentMessage]bool // acked or accepted, and not discarded
	hasTwoIDs map[sentMessage]bool
	listed    []*listedMessage // from the last check
}

func (m *failedIDMachine) step() {
	result := pick(m.t, runSucceeds, runPermanent, runPermanent, runFails, runFails)
	m.sys.setResult(result)
	m.t.Logf("the handler %s", result)

	switch {
	case oneIn(m.t, 12):
		m.t.Log("restart")
		m.sys.restart()

	case len(m.listed) == 0 || !oneIn(m.t, 3):
		m.send(pick(m.t, m.messages...))

	default:
		row := pick(m.t, m.listed...)
		if row.dead() && oneIn(m.t, 3) {
			m.discard(row)
		} else {
			m.runAgain(row)
		}
	}
}

func (m *failedIDMachine) send(s sentMessage) {
	if !oneIn(m.t, 4) {
		m.t.Log("deliver", s)
		m.sys.deliver(s)
		m.owed[s] = true
		return
	}

	m.t.Log("accept", s)
	if result := m.sys.accept(s); !result.Conflict {
		m.owed[s] = true
	}
}

func (m *failedIDMachine) discard(row *listedMessage) {
	m.t.Log("discard", row)
	delete(m.owed, row.sentMessage)

	_, err := m.sys.inbox.DiscardDead(m.t.Context(), row.seq)
	require.NoError(m.t, err)
}

func (m *failedIDMachine) runAgain(row *listedMessage) {
	m.t.Log("run again", row)
	apply := m.sys.inbox.RetryNow
	if row.dead() {
		apply = m.sys.inbox.ReplayDead
	}

	_, err := apply(m.t.Context(), row.seq)
	require.NoError(m.t, err)
}

// drain runs the listed messages until each has had its effect.
func (m *failedIDMachine) drain() {
	const maxRuns = 20
	m.sys.setResult(runSucceeds)
	m.t.Logf("the handler %s", runSucceeds)

	for runs := 0; len(m.listed) > 0; runs++ {
		require.Less(m.t, runs, maxRuns, "replays make no progress")

		// A replay gives the row a new number, so every row gets its turn.
		m.runAgain(slices.MinFunc(m.listed, func(a, b *listedMessage) int { return cmp.Compare(a.seq, b.seq) }))
		m.check()
	}
}

// check waits until each message that the inbox owes is listed or handled.
func (m *failedIDMachine) check() {
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		m.listed = m.sys.listFailed(t)
		kept, _ := m.sys.committed()
		for _, row := range m.listed {
			kept = append(kept, row.sentMessage)
		}
		require.Subset(t, kept, slices.Collect(maps.Keys(m.owed)), "a message is lost")
	}, *timeout, 2*time.Millisecond)

	m.checkEffects()
}

// checkEffects requires that no message has more effects than IDs.
func (m *failedIDMachine) checkEffects() {
	found, err := m.sys.inbox.Find(m.t.Context(), inbox.Lookup{Consumer: reuseConsumer, MessageID: "1"})
	require.NoError(m.t, err)

	idIsHandled := slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.MessageID == "1" && f.State == inbox.StateHandled })
	for _, row := range m.listed {
		if row.reused && !idIsHandled {
			m.hasTwoIDs[row.sentMessage] = true
		}
	}

	effects, _ := m.sys.committed()
	counts := map[sentMessage]int{}
	for _, s := range effects {
		counts[s]++
		isDoubled := counts[s] > 2 || (counts[s] == 2 && !m.hasTwoIDs[s])
		require.False(m.t, isDoubled, "%s has %d effects", s, counts[s])
	}
}
