package controls

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Verify checks that every message left by [Fill] in row format 2 has the outcome that its state requires.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	verifyEach(t, d, restore, map[string]func(*service){
		"pauses hold until the resume":   func(s *service) { s.verifyPauses(samples) },
		"canceled and erased messages":   (*service).verifyCanceled,
		"each tick is published once":    (*service).verifyTicks,
		"each hook commits once":         (*service).verifyHooks,
		"erase reaches every copy":       (*service).verifyErase,
		"purge, then replay":             (*service).verifyPurge,
		"first copy, purge, then replay": func(s *service) { s.verifyReplay(slices.Min) },
		"last copy, purge, then replay":  func(s *service) { s.verifyReplay(slices.Max) },
		"redelivery, purge, then replay": (*service).verifyRedelivery,
	})
}

// VerifyD3c424f8 is like [Verify], for row formats 3 and 4, which store a resent message only once.
func VerifyD3c424f8(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	// They also leave the key of an erased dead message free for a correction.
	keyReserved := where(func(s sample) bool { return !s.in(erasedDead) })
	verifyEach(t, d, restore, map[string]func(*service){
		"pauses hold until the resume":   func(s *service) { s.verifyPauses(keyReserved) },
		"canceled and erased messages":   (*service).verifyCanceled,
		"each tick is published once":    (*service).verifyTicks,
		"each hook commits once":         (*service).verifyHooks,
		"erase reaches every copy":       (*service).verifyErase,
		"purge, then replay":             (*service).verifyPurge,
		"redelivery, purge, then replay": (*service).verifySupersededRetries,
	})
}

func verifyEach(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB, checks map[string]func(*service)) {
	for name, verify := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			verify(newService(t.Context(), t, restore(t), d))
		})
	}
}

// verifyPauses also sends the samples in keyReserved under new IDs, if they have keys.
func (s *service) verifyPauses(keyReserved []sample) {
	pauses, err := s.in.Pauses(s.ctx)
	require.NoError(s.t, err)
	var paused []string
	for _, p := range pauses {
		paused = append(paused, p.Name)
		assert.Equal(s.t, []string{operator, reason}, []string{p.By, p.Reason})
	}
	assert.ElementsMatch(s.t, []string{consumer(payouts), consumer(unwrapping)}, paused)

	late := sample{handler: payouts, name: "late"}
	s.requeueAll()
	s.run(func() {
		s.send("first", late)
		s.drain(activeHandlers...)
		s.awaitNoRows(`outbox_messages WHERE state NOT IN ('forwarded', 'canceled') AND topic = '` + activeTopic + `'`)
	})
	s.requireEffects(where(func(s sample) bool { return s.unfinished() && slices.Contains(activeHandlers, s.handler) }))
	assert.Equal(s.t, []string{"due"}, s.published.all())

	s.resume(pausedHandlers...)
	s.run(func() {
		s.drain(handlers...)
		s.send("third", samples...)
		// The canceled retry and the erased dead message have confirmed keys, like the processed messages.
		for _, sample := range where(func(s sample) bool { return s.key != "" && slices.Contains(keyReserved, s) }) {
			sample.id = "new ID of " + sample.messageID()
			s.send("third", sample)
		}
		s.drain(handlers...)
	})
	s.requireEffects(append(where(sample.unfinished), late))
	assert.Empty(s.t, s.refunds.all())
}

func (s *service) verifyCanceled() {
	requireCanceled := func(found []inbox.Finding, err error, name string, erased bool) {
		require.NoError(s.t, err)
		assert.True(s.t, slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateCanceled && f.Erased == erased }), "%s: %v", name, found)
		assert.False(s.t, slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateHandled }), "%s: %v", name, found)
	}
	withdrawn := inState(canceled, canceledRetry, erased, erasedDead)
	check := func() {
		for _, sample := range withdrawn {
			found, err := s.in.Find(s.ctx, inbox.Lookup{Consumer: consumer(sample.handler), MessageID: sample.messageID()})
			requireCanceled(found, err, sample.name, sample.in(erased, erasedDead))
		}
		for _, name := range []string{"canceled", "erased"} {
			found, err := s.out.Find(s.ctx, inbox.Lookup{MessageID: name})
			requireCanceled(found, err, name, name == "erased")
		}
	}
	check()
	for _, name := range []string{"canceled", "erased"} {
		results, err := s.out.AppendOwn(s.ctx, outgoing(activeTopic, name))
		require.ErrorIs(s.t, err, outboxstore.ErrConflict)
		assert.True(s.t, results[0].Conflict, name)
	}
	s.resume(pausedHandlers...)
	s.requeueAll()
	s.run(func() {
		s.send("third", withdrawn...)
		s.drain(handlers...)
	})
	s.requireEffects(where(sample.unfinished))
	check()
}

func (s *service) verifyTicks() {
	want := []string{"due", "paused"}
	for year := pendingYear; year <= time.Now().UTC().Year(); year++ {
		want = append(want, fmt.Sprint("tick ", year))
	}
	changed, err := s.out.Resume(s.ctx, pausedTopic)
	require.NoError(s.t, err)
	require.True(s.t, changed)
	s.run(func() {
		// One transaction appends all missed ticks.
		assert.Eventually(s.t, func() bool { return slices.Contains(s.published.all(), want[len(want)-1]) }, timeout, poll, "lost=1")
		s.awaitNoRows(`outbox_messages WHERE state NOT IN ('forwarded', 'canceled')`)
	})
	assert.Equal(s.t, want, s.published.all())
}

// verifyHooks lets every message die repeatedly, and finally succeed.
func (s *service) verifyHooks() {
	s.resume(pausedHandlers...)
	s.failWith(errDeclined)
	want := names(where(func(s sample) bool { return s.unfinished() && !s.refunded() }))
	s.requeueAndDrain()
	assert.Equal(s.t, want, s.refunds.all(), "after a replay")
	s.redeliver(where(func(s sample) bool { return s.unfinished() }))
	assert.Equal(s.t, want, s.refunds.all(), "after a redelivery")
	s.expireDeduplication()
	s.requeueAndDrain()
	assert.Equal(s.t, want, s.refunds.all(), "after a purge and a replay")

	s.failWith(nil)
	s.replayOneCopy(slices.Max)
	s.purgeAndReplay()
}

func (s *service) verifyErase() {
	resent := where(func(s sample) bool { return s.resent })
	for _, sample := range resent {
		_, err := s.in.Erase(s.ctx, inbox.Erasure{MessageID: sample.messageID()})
		require.NoError(s.t, err)
	}
	payloads := s.column(s.t, `SELECT payload FROM inbox_stored`)
	for _, sample := range resent {
		assert.False(s.t, slices.Contains(payloads, sample.name), "the payload of %q is still stored", sample.name)
	}
	s.resume(pausedHandlers...)
	s.requeueAndDrain()
	s.requireEffects(where(func(s sample) bool { return s.unfinished() && !s.resent }))
}

// verifyPurge covers the copies of messages that were processed, canceled or erased before the upgrade.
func (s *service) verifyPurge() {
	s.expireDeduplication()
	s.resume(pausedHandlers...)
	s.requeueAndDrain()
	s.requireEffects(where(sample.unfinished))
}

func (s *service) verifyReplay(choose func([]int64) int64) {
	s.resume(pausedHandlers...)
	s.replayOneCopy(choose)
	s.purgeAndReplay()
}

func (s *service) verifyRedelivery() {
	s.resume(pausedHandlers...)
	s.redeliver(inState(dead, retrying))
	s.purgeAndReplay()
}

// verifySupersededRetries is like verifyRedelivery, for retries that are stored under their real IDs. A redelivery
// supersedes them. RetryAllNow then skips their rows, so the test ends their backoff after the purge.
func (s *service) verifySupersededRetries() {
	s.resume(pausedHandlers...)
	s.run(func() { s.send("third", inState(dead, retrying)...) })
	s.expireDeduplication()
	_, err := s.db.ExecContext(s.ctx, `UPDATE inbox_stored SET due_at = (SELECT min(recorded_at) FROM inbox_messages) WHERE state = 'accepted'`)
	require.NoError(s.t, err)
	s.purgeAndReplay()
}

func (s *service) replayOneCopy(choose func([]int64) int64) {
	for _, seqs := range s.deadRows() {
		s.replay(choose(seqs))
	}
	s.retryAll()
	s.run(func() { s.drain(handlers...) })
	s.requireEffects(where(sample.unfinished))
}

func (s *service) redeliver(all []sample) {
	s.run(func() {
		s.send("third", all...)
		s.retryAll()
		s.drain(handlers...)
	})
}

// purgeAndReplay replays the messages that are still dead after the deduplication window. A replay
// leaves a known duplicate dead, so that copy must also be harmless after the next window.
func (s *service) purgeAndReplay() {
	for range 2 {
		s.expireDeduplication()
		s.requeueAndDrain()
		s.requireEffects(where(sample.unfinished))
	}
}

func (s *service) expireDeduplication() {
	const window, limit = time.Millisecond, 1000
	time.Sleep(5 * window)
	_, err := s.in.Purge(s.ctx, inboxstore.Retention{Processed: window, Stored: window}, limit)
	require.NoError(s.t, err)
}

func (s *service) retryAll() {
	_, err := s.in.RetryAllNow(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
}

// requeueAll makes every retrying and dead message due.
func (s *service) requeueAll() {
	s.retryAll()
	_, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(s.t, err)
}

func (s *service) requeueAndDrain() {
	s.requeueAll()
	s.run(func() { s.drain(handlers...) })
}

// requireEffects requires that exactly these samples have taken effect since Fill, once each.
func (s *service) requireEffects(want []sample) {
	require.Equal(s.t, names(want), s.effects.all())
}
