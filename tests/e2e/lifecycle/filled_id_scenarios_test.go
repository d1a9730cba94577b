package lifecycle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// withFillMachine runs a scenario on each store.
func withFillMachine(t *testing.T, scenario func(*testing.T, *fillMachine)) {
	for _, engine := range []string{"memory", "sqlite"} {
		t.Run(engine, func(t *testing.T) {
			m := newFillMachine(openDatabase(t, engine), coverage{})
			defer func() { require.NoError(t, m.sys.stop()) }()
			scenario(t, m)
		})
	}
}

func TestA3_FailureBetweenPartsKeepsTheMessage(t *testing.T) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.split, m.hasUUID = true, true
		m.restart(t, false)
		m.deliver(t, "a", "after")
		m.check(t)
		require.Len(t, m.dead, 1)
		m.replay(t, m.dead[0], "")
		m.check(t)
		require.Empty(t, m.dead)
	})
}

func TestA3_FailedReplayKeepsAMessageThatIsKnownToBeSplit(t *testing.T) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.split, m.hasUUID, m.keepsID = true, true, true
		m.restart(t, false)
		m.deliver(t, "a", "part a-2")
		m.check(t)
		m.replay(t, m.dead[0], "after")
		m.check(t)
		require.Len(t, m.dead, 1)
	})
}

func TestB14_RetryThatFailsEarlyRunsNoHookForAProcessedID(t *testing.T) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.hasUUID = true
		m.restart(t, false)
		m.deliver(t, "a", "after, then middleware")
		m.check(t)
		require.Equal(t, []string{"effect a"}, m.commits)
	})
}

func TestB16_ReplayOfASecondDeadCopyDoesNotRepeatTheHook(t *testing.T) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, true)
		for range 2 {
			m.deliver(t, "a", "")
			m.check(t)
		}
		require.Len(t, m.dead, 2)
		for _, dead := range m.dead {
			m.replay(t, dead, "middleware")
			m.check(t)
		}
		require.Equal(t, []string{"hook a"}, m.commits)
	})
}

func TestF5_ErasedMessageWithAChangedIDStaysErased(t *testing.T) {
	for name, c := range map[string]struct {
		split             bool
		first, redelivery string // where the deliveries fail
		effects           []string
	}{
		"middleware fails":        {first: "handler", redelivery: "after"},
		"later part is skipped":   {split: true, first: "handler"},
		"first part is processed": {split: true, first: "part a-2", effects: []string{"effect a"}},
	} {
		t.Run(name, func(t *testing.T) {
			withFillMachine(t, func(t *testing.T, m *fillMachine) {
				m.split, m.hasUUID = c.split, true
				m.restart(t, false)
				m.deliver(t, "a", c.first)
				m.check(t)
				row, err := m.sys.inbox.ReadDead(t.Context(), m.dead[0].seq)
				require.NoError(t, err)
				erased, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{MessageID: row.Envelope.Message.UUID})
				require.NoError(t, err)
				require.Equal(t, 1, erased.Canceled)

				m.deliver(t, "a", c.redelivery)
				clear(m.delivered) // an erased event is not lost
				m.check(t)
				require.Empty(t, m.dead)
				require.Equal(t, append(c.effects, "hook a"), m.commits)
			})
		})
	}
}
