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
		m.split = true
		m.hasUUID = true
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
		m.split = true
		m.hasUUID = true
		m.keepsID = true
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

func TestF5_RedeliveryRunsNoPartOfAnErasedMessage(t *testing.T) {
	for failing, want := range map[string][]string{"part a": {"hook a"}, "part a-2": {"effect a", "hook a"}} {
		t.Run(failing, func(t *testing.T) {
			withFillMachine(t, func(t *testing.T, m *fillMachine) {
				m.split = true
				m.hasUUID = true
				m.restart(t, false)
				m.deliver(t, "a", failing)
				m.check(t)
				row, err := m.sys.inbox.ReadDead(t.Context(), m.dead[0].seq)
				require.NoError(t, err)

				erased, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{MessageID: row.Envelope.Message.UUID})
				require.NoError(t, err)
				require.Equal(t, 1, erased.Canceled)

				m.deliver(t, "a", "")
				clear(m.delivered) // an erased event is not lost
				m.check(t)
				require.Empty(t, m.dead)
				require.Equal(t, want, m.commits)
			})
		})
	}
}

func TestF3_RedeliveryRunsNoPartOfACanceledMessage(t *testing.T) {
	for name, before := range map[string][]string{"no part is processed": nil, "a later part is processed": {"effect a-2", "effect a-2-2"}} {
		t.Run(name, func(t *testing.T) {
			withFillMachine(t, func(t *testing.T, m *fillMachine) {
				m.split = true
				m.hasUUID = true
				m.restart(t, false)

				if before != nil {
					m.deliver(t, "a-2", "") // its first part has the ID of the second part of "a"
				}

				m.deliver(t, "a", "part a")
				m.settle(t)
				row, err := m.sys.inbox.ReadDead(t.Context(), m.dead[0].seq)
				require.NoError(t, err)
				require.NoError(t, m.sys.stop()) // keeps the replayed message waiting
				m.replay(t, m.dead[0], "")

				canceled, err := m.sys.inbox.Cancel(t.Context(), "billing", row.Envelope.Message.UUID)
				require.NoError(t, err)
				require.True(t, canceled.InTime, canceled)

				m.restart(t, false)
				m.deliver(t, "a", "")
				clear(m.delivered) // a canceled event is not lost
				m.settle(t)
				require.Equal(t, append(before, "hook a"), m.commits)
			})
		})
	}
}
