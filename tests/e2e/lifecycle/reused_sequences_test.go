//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// TestA27_ReusedIDMatchesModel sends messages that differ from an earlier one in their ID, payload, name, tenant or key,
// through a broker and through Accept. It predicts every result, effect, hook and failed message.
func TestA27_ReusedIDMatchesModel(t *testing.T) {
	t.Parallel()

	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
				cfg := drawReuseConfig(t)
				cfg.AcceptsReuse = oneIn(t, 8)

				m := &reuseMachine{t: t, model: &reuseModel{cfg: cfg, counts: counts}, sys: startReuseSystem(t, db, cfg)}
				for range 2 + index(t, 20) {
					m.step()
					m.compare()
				}
			})

			required := []string{
				"restart", "replay", "replay all", "discard", "erase", "duplicate by key", "duplicate by content", "erased ID",
				"store a conflict", "conflict with a handled message", "run beside a failed message", "accept beside a dead message",
			}
			counts.require(t, required...)
		})
	}
}

// The hook's record of a key names an ID, whose dead letter can by now be that of a different message.
func TestB14_UnrelatedDeadLetterSkipsNoMessage(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			cfg := reuseConfig{Mode: "transactional", DeadHook: true}
			sys := startReuseSystem(t, db, cfg)

			sys.setResult(runPermanent)
			sys.deliver(sentMessage{id: "1", payload: "a", key: "k1"})
			_, err := sys.inbox.DiscardDead(t.Context(), sys.listFailed(t)[0].seq)
			require.NoError(t, err)
			sys.deliver(sentMessage{id: "1", payload: "b", key: "k2"})

			resend := sentMessage{id: "2", payload: "a", key: "k1"}
			sys.setResult(runSucceeds)
			sys.deliver(resend)

			effects, _ := sys.committed()
			require.Equal(t, []sentMessage{resend}, effects)
		})
	}
}

// reuseMachine applies each operation to both the system and the model.
type reuseMachine struct {
	t      *rapid.T
	model  *reuseModel
	sys    *reuseSystem
	sent   []sentMessage
	listed []*listedMessage // from the last comparison
}

// step runs one of the applicable operations. Repeated entries are weights.
func (m *reuseMachine) step() {
	ops := []func(){m.deliver, m.deliver, m.deliver, m.deliver, m.deliver, m.accept, m.accept, m.accept, m.restart}
	if len(m.sent) > 2 && oneIn(m.t, 2) { // an erasure ends all conflicts of its ID
		ops = append(ops, m.erase)
	}

	dead := m.model.where((*knownMessage).dead)
	if len(dead) > 0 {
		ops = append(ops, m.replay, m.replay, m.discard)
	}
	if len(dead) > 0 && len(m.replayedInBulk()) <= 1 { // two replays would race for a shared key
		ops = append(ops, m.replayAll)
	}

	if m.model.first((*knownMessage).waiting) != nil {
		ops = append(ops, m.retry, m.retry)
	}
	if m.model.first(m.isCancelable) != nil {
		ops = append(ops, m.cancel)
	}

	pick(m.t, ops...)()
}

func (m *reuseMachine) note(name string, details ...any) {
	m.model.counts[name]++
	m.t.Log(append([]any{name}, details...)...)
}

// drawResult sets the result of the handler's next runs.
func (m *reuseMachine) drawResult() runResult {
	result := pick(m.t, runSucceeds, runPermanent, runPermanent, runPermanent, runFails, runFails)
	m.sys.setResult(result)
	return result
}

func (m *reuseMachine) drawMessage() sentMessage {
	var s sentMessage
	if len(m.sent) == 0 {
		s = drawSent(m.t, "1")
	} else {
		s = drawVariant(m.t, pick(m.t, m.sent...))
	}

	m.sent = append(m.sent, s)
	return s
}

func (m *reuseMachine) deliver() {
	s := m.drawMessage()
	result := m.drawResult()

	if !m.model.predictsFailureOf(s) {
		result = runSucceeds
		m.sys.setResult(result)
	}

	m.note("deliver", s, result)
	m.model.deliver(s, result)
	m.sys.deliver(s)
}

func (m *reuseMachine) accept() {
	s := m.drawMessage()
	result := m.drawResult()
	m.note("accept", s, result)

	stored, conflict := m.model.accept(s, result)
	got := m.sys.accept(s)
	require.Equal(m.t, stored, got.Outcome == inboxstore.Accepted, "whether the message is stored")
	require.Equal(m.t, conflict, got.Conflict, "whether the message is a conflict")
}

func (m *reuseMachine) restart() {
	m.note("restart")
	m.sys.restart()
}

// drawRow draws a matching message, and returns it with its row number.
func (m *reuseMachine) drawRow(match func(*knownMessage) bool) (*knownMessage, int64) {
	k := pick(m.t, m.model.where(match)...)
	i := slices.IndexFunc(m.listed, func(row *listedMessage) bool { return row.String() == k.String() })
	return k, m.listed[i].seq
}

func (m *reuseMachine) retry() {
	k, seq := m.drawRow((*knownMessage).waiting)
	result := m.drawResult()
	m.note("retry", k, result)
	m.model.retry(k, result)

	changed, err := m.sys.inbox.RetryNow(m.t.Context(), seq)
	require.NoError(m.t, err)
	require.Equal(m.t, 1, changed.Changed)
}

func (m *reuseMachine) replay() {
	k, seq := m.drawRow((*knownMessage).dead)
	result := m.drawResult()
	m.note("replay", k, result)
	runs := m.model.replay(k, result)

	changed, err := m.sys.inbox.ReplayDead(m.t.Context(), seq)
	require.NoError(m.t, err)
	require.Equal(m.t, runs, changed.Changed == 1, "whether the message is replayed")
}

// replayedInBulk returns the dead messages that a bulk replay selects, which are those that still have their ID.
func (m *reuseMachine) replayedInBulk() []*knownMessage {
	return m.model.where(func(k *knownMessage) bool { return k.dead() && !k.reused && !m.model.displaced(k) })
}

func (m *reuseMachine) replayAll() {
	result := m.drawResult()
	m.note("replay all", result)

	selected := m.replayedInBulk()
	want := inboxstore.Changed{Skipped: len(m.model.where((*knownMessage).dead)) - len(selected)}
	for _, k := range selected {
		if m.model.replay(k, result) {
			want.Changed++
		}
	}

	got, err := m.sys.inbox.ReplayAllDead(m.t.Context(), inboxstore.DeadFilter{Consumer: reuseConsumer, IncludeCompensated: true})
	require.NoError(m.t, err)
	require.Equal(m.t, want.Changed, got.Changed, "replayed messages")
	require.Equal(m.t, want.Skipped, got.Skipped, "skipped messages")
}

func (m *reuseMachine) discard() {
	k, seq := m.drawRow((*knownMessage).dead)
	m.note("discard", k)
	m.model.remove(k)

	changed, err := m.sys.inbox.DiscardDead(m.t.Context(), seq)
	require.NoError(m.t, err)
	require.Equal(m.t, 1, changed.Changed)
}

// isCancelable reports whether k waits, and no other message has taken its ID or key.
func (m *reuseMachine) isCancelable(k *knownMessage) bool {
	hasKey := k.reserves() || m.model.keyHolder(k.sentMessage) == nil
	return k.waiting() && !k.reused && !m.model.displaced(k) && hasKey
}

func (m *reuseMachine) cancel() {
	k, _ := m.drawRow(m.isCancelable)
	m.note("cancel", k)
	k.state = inbox.StateCanceled

	result, err := m.sys.inbox.Cancel(m.t.Context(), reuseConsumer, k.id)
	require.NoError(m.t, err)
	require.True(m.t, result.InTime)
}

func (m *reuseMachine) erase() {
	id := pick(m.t, m.sent...).id
	m.note("erase", id)
	m.model.erase(id)

	_, err := m.sys.inbox.Erase(m.t.Context(), inbox.Erasure{MessageID: id})
	require.NoError(m.t, err)
}

// compare waits until no stored message is due or running, and the system matches the model.
func (m *reuseMachine) compare() {
	require.EventuallyWithT(m.t, func(t *assert.CollectT) {
		m.listed = m.sys.listFailed(t)
		require.Equal(t, sortedTexts(m.model.where((*knownMessage).failed)), sortedTexts(m.listed), "the failed messages")

		effects, hooks := m.sys.committed()
		require.Equal(t, sortedTexts(m.model.effects), sortedTexts(effects), "the effects")
		require.Equal(t, sortedTexts(m.model.hooks), sortedTexts(hooks), "the hooks")
	}, *timeout, 2*time.Millisecond)
}

func sortedTexts[T fmt.Stringer](values []T) (texts []string) {
	for _, value := range values {
		texts = append(texts, value.String())
	}
	slices.Sort(texts)
	return texts
}
