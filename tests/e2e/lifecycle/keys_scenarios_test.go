//go:build extended

package lifecycle_test

import (
	"fmt"
	"slices"
	"testing"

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

	running := func() int { return len(s.app.running()) }
	testutil.EventuallyEqual(t, "one running handler", 1, running, testutil.Within(*timeout))
	return s, s.app.running()[0]
}

func (s *keyedSystem) rabbitMQ() *keyedRabbitMQ { return s.broker.(*keyedRabbitMQ) }

// requireEffects waits for the last of the expected effects, and then compares all of them.
func (s *keyedSystem) requireEffects(t *testing.T, want ...int) {
	var got []int
	last := want[len(want)-1]
	testutil.EventuallyNoError(t, fmt.Sprint("the effect of message ", last), func() error {
		got = nil
		if err := s.db.Select(&got, "SELECT run FROM effects"); err != nil {
			return err
		}
		if !slices.Contains(got, last) {
			return fmt.Errorf("the effects are %v", got)
		}
		return nil
	}, testutil.Within(*timeout))

	require.ElementsMatch(t, want, got)
}

func (s *keyedSystem) awaitReady(t *testing.T, n int) {
	testutil.EventuallyNoError(t, fmt.Sprint(n, " ready messages in the queue"), func() error {
		queue, err := s.rabbitMQ().channel.QueueDeclarePassive(s.queue, true, false, false, false, nil)
		if err == nil && queue.Messages != n {
			return fmt.Errorf("%d are ready", queue.Messages)
		}
		return err
	}, testutil.Within(*timeout))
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

			_, err := s.db.inbox.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: keyedConsumer, IncludeCompensated: true})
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
