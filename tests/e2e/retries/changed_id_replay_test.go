//go:build extended

package retries_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A middleware changes a message's ID, so the message is dead. The application then adds MessageID, and replays it.
// In these tests, that replay fails.

// onChangedIDs runs test for each store, with and without a delivered ID. m is dead, and MessageID now gives it
// the ID "e". The router is stopped.
func onChangedIDs(t *testing.T, test func(t *testing.T, a *app, h *hook, m *message.Message)) {
	for name, uuid := range map[string]string{"delivered ID": "a", "no delivered ID": ""} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				h := a.addHook()
				a.sub.IdempotencyKey = nil

				m := withPayload(uuid, "p", "event", "e")
				a.start(idFromHeader).send(m.Copy())
				require.Len(t, a.dead(), 1)

				a.stop()
				a.sub.MessageID = eventID
				test(t, a, h, m)
			})
		})
	}
}

// replayDeclined replays the dead messages, and makes them fail permanently.
func (a *app) replayDeclined() {
	a.t.Helper()
	a.declined.Store(true)
	defer a.declined.Store(false)

	require.NotZero(a.t, a.replay())
	a.drain()
}

func TestB14_RejectedReplayOfAProcessedMessageRunsNoHook(t *testing.T) {
	onChangedIDs(t, func(t *testing.T, a *app, h *hook, m *message.Message) {
		a.start(before(a.failIfDown)).send(m)

		a.replayDeclined()

		require.Equal(t, []string{"p"}, a.finish())
		require.Zero(t, h.calls.Load())
		require.Empty(t, a.dead())
	})
}

func TestB14_DuplicateOfACompensatedReplayIsSkipped(t *testing.T) {
	failingIn := map[string]func(*app) *broker{
		"handler":    func(a *app) *broker { return a.start() },
		"middleware": func(a *app) *broker { return a.start(before(a.failIfDown)) },
	}

	for name, start := range failingIn {
		t.Run(name, func(t *testing.T) {
			onChangedIDs(t, func(t *testing.T, a *app, h *hook, m *message.Message) {
				b := start(a)
				a.replayDeclined()
				a.replayDeclined()
				dead := a.dead()
				require.Len(t, dead, 1)

				b.send(m)
				a.awaitSkips(1, dead[0])
				require.Empty(t, a.effects.all())

				require.Equal(t, 1, a.replay())
				require.Equal(t, []string{"p"}, a.finish())
				require.EqualValues(t, 1, h.calls.Load())
				require.Zero(t, a.log.Count("error", "leases_lost")+a.log.Count("info", "leases_lost"))
			})
		})
	}
}

func TestB14_CompensatedReplayDoesNotReplaceAnotherMessage(t *testing.T) {
	onChangedIDs(t, func(t *testing.T, a *app, h *hook, _ *message.Message) {
		replayed := a.dead()[0]
		b := a.start()
		a.declined.Store(true)
		b.send(withPayload("b", "other", "event", "e"))

		_, err := a.store.ReplayDead(t.Context(), replayed.Seq)
		require.NoError(t, err)
		require.Empty(t, a.finish())

		require.ElementsMatch(t, []string{"p", "other"}, a.deadPayloads())
		require.EqualValues(t, 1, h.calls.Load())
	})
}

// The message has failed in a middleware, so it is stored under its UUID, which MessageID then replaces.
func TestB14_DuplicateIsSkippedAfterMessageIDHasChanged(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.sub.IdempotencyKey = nil
		m := withPayload("a", "p", "event", "e")

		a.decline(a.start(before(a.failIfDown)), m.Copy())
		a.stop()
		a.sub.MessageID = eventID
		b := a.start()
		a.replayDeclined()

		b.send(m)

		require.Empty(t, a.finish())
		require.Len(t, a.dead(), 1)
		require.EqualValues(t, 1, h.calls.Load())
	})
}

func TestB14_FailedHookOfAReplayKeepsOneRow(t *testing.T) {
	onChangedIDs(t, func(t *testing.T, a *app, _ *hook, m *message.Message) {
		var hookWorks atomic.Bool
		compensate := a.cfg.OnDead
		a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			if !hookWorks.Load() {
				return errDown
			}
			return compensate(ctx, dead)
		}

		b := a.start()
		a.declined.Store(true)
		a.replay()
		a.await("the hook's failure", func() bool { return a.hookFailures() == 1 && a.stored().Waiting == 1 })

		hookWorks.Store(true)
		a.retry()
		a.drain()

		a.declined.Store(false)
		b.send(m)

		require.Empty(t, a.finish())
		require.Len(t, a.dead(), 1)
	})
}
