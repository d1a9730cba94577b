package lifecycle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// startKeyedScenario publishes three messages with one key, and returns when the first is running.
func startKeyedScenario(t *testing.T, engine string, cfg keyedConfig) (*keyedSystem, *keyedRun) {
	testutil.Extended(t)
	t.Parallel()

	cfg.InFlight = 2
	cfg.Replicas = 1
	s := newKeyedSystem(cfg, openDatabase(t, engine), openKeyedRabbitMQ(t))
	t.Cleanup(func() { require.NoError(t, s.close()) })

	require.NoError(t, s.open())
	for n := range 3 {
		require.NoError(t, s.publish(n, []int{0, 0, 0}))
	}

	require.Eventually(t, func() bool { return len(s.app.running()) == 1 }, *timeout, time.Millisecond)
	return s, s.app.running()[0]
}

func (s *keyedSystem) rabbitMQ() *keyedRabbitMQ { return s.broker.(*keyedRabbitMQ) }

// requireEffects waits for the last of the expected effects, and then compares all of them.
func (s *keyedSystem) requireEffects(t *testing.T, want ...int) {
	var got []int
	require.Eventually(t, func() bool {
		got = nil
		return s.db.Select(&got, "SELECT run FROM effects") == nil && slices.Contains(got, want[len(want)-1])
	}, *timeout, 5*time.Millisecond)
	require.ElementsMatch(t, want, got)
}

func (s *keyedSystem) awaitReady(t *testing.T, n int) {
	require.Eventually(t, func() bool {
		queue, err := s.rabbitMQ().channel.QueueDeclarePassive(s.queue, true, false, false, false, nil)
		return err == nil && queue.Messages == n
	}, *timeout, 5*time.Millisecond)
}

func TestB15_DeadMessageWithALostAckRunsOnlyIfReplayed(t *testing.T) {
	for name, cfg := range map[string]keyedConfig{"redelivered": {}, "rescued": {Quorum: true, Rescues: true}} {
		t.Run(name, func(t *testing.T) {
			s, run := startKeyedScenario(t, "postgres", cfg)
			for range 2 {
				s.rabbitMQ().proxies[0].Cut()
				s.awaitReady(t, 3)
				s.rabbitMQ().proxies[0].Restore(t)
				s.awaitReady(t, 0)
			}

			s.app.mu.Lock()
			// a second run would succeed
			s.app.runs = nil
			s.app.draining = true
			s.app.mu.Unlock()

			run.verdict <- die
			s.requireEffects(t, ^0, 1, 2)

			_, err := s.db.inbox.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: keyedConsumer})
			require.NoError(t, err)
			s.requireEffects(t, ^0, 1, 2, 0)
		})
	}
}

func TestB15_DatabaseOutageKeepsTheOrder(t *testing.T) {
	s, run := startKeyedScenario(t, "proxied postgres", keyedConfig{Quorum: true, Rescues: true})
	s.db.proxy.Cut()
	s.app.release(run, succeed)
	s.app.releaseAll()

	for range 2 { // the messages need a rescue, which must wait for the database
		s.rabbitMQ().proxies[0].Cut()
		s.awaitReady(t, 3)
		s.rabbitMQ().proxies[0].Restore(t)
		s.awaitReady(t, 0)
	}

	s.db.proxy.Restore(t)
	s.requireEffects(t, 0, 1, 2)
}
