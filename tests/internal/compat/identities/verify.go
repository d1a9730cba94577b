package identities

import (
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Verify checks that every message left by [Fill] has the outcome that its state requires.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	for name, verify := range map[string]func(*service){
		"each payload takes effect once":  (*service).verifyEffects,
		"a purge retains processed parts": (*service).verifyPurgedParts,
		"cancellations":                   (*service).verifyCancellations,
		"reused- rows":                    (*service).verifyReused,
		"outbox, heartbeats and schedule": func(s *service) { s.verifyHeartbeat(); s.verifyOutbox(); s.verifySchedule() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			verify(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyEffects() {
	s.requireDead(inState(dead, reused)...)
	s.resumeAndRetry()
	s.run(func() {
		s.drain()
		skipped := s.skippedPayload()
		s.requireEffects(without(inState(waiting), skipped, splitRetrying, acceptedRemainder)...)
		s.requireDead(append(inState(dead, reused), skipped, splitRetrying, acceptedRemainder)...)
		s.replay(append(without(inState(dead, reused), secondDead), skipped)...)
		s.drain()
		s.requireDead(append([]sample{secondDead}, partlyProcessed...)...)
		s.completeParts(partlyProcessed...)
		s.replay(secondDead) // firstDead has taken the ID, so this replay only moves the message to a reused- row
		s.drain()
		s.requireDead(secondDead)
		s.replay(secondDead)
		s.drain()
		s.requireDead()
		s.send(samples...)
		s.drain()
	})
	s.requireEffects(inState(waiting, dead, reused)...)
	assert.Empty(s.t, s.hooks.all())
	mails := effects(pausedBacklog...)
	assert.Equal(s.t, mails, slices.DeleteFunc(s.effects.all(), func(e string) bool { return !slices.Contains(mails, e) }))
}

// partlyProcessed lists the split messages whose first part is processed. Their next delivery makes them dead letters.
var partlyProcessed = []sample{splitRetrying, splitDead, acceptedRemainder, replayedRemainder}

// completeParts replays partly processed dead letters without their first part, and waits for them.
func (s *service) completeParts(all ...sample) {
	seqs := s.deadRows()
	for _, sample := range all {
		metadata := sample.message().Metadata
		metadata.Set("part", "2")

		changed, err := s.in.EditDead(s.ctx, seqs[sample.payload()], inbox.Edit{Metadata: metadata, By: "operator"})
		require.NoError(s.t, err)
		require.Equal(s.t, 1, changed.Changed, sample.name)
	}
	s.awaitSplitting()
}

// awaitSplitting waits until no message of splitting is due or running.
func (s *service) awaitSplitting() { s.awaitNone(`topic = '` + splitting + `' AND rejections = 0`) }

// verifyPurgedParts replays split messages after the retention. Without the inbox row of its first part, such a
// message would run as a whole.
func (s *service) verifyPurgedParts() {
	s.purge(inboxstore.Retention{Processed: expired, Stored: expired})
	s.run(func() {
		s.replay(splitDead, replayedRemainder)
		s.awaitSplitting()
		s.requireDead(inState(dead, reused)...)

		s.completeParts(splitDead, replayedRemainder)
		s.awaitNone(`topic = '` + auditing + `'`)
	})
	s.requireEffects(splitDead, replayedRemainder, started, claimed)
}

func (s *service) verifyCancellations() {
	found, err := s.in.Find(s.ctx, inbox.Lookup{MessageID: purged.messageID()})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1)
	assert.Equal(s.t, inbox.StateCanceled, found[0].State)

	s.cancel(claimed)
	s.cancel(provisionalPaused)
	duplicate := provisionalPaused
	duplicate.id = "another ID"
	s.resumeAndRetry()
	s.run(func() {
		s.send(purged, duplicate)
		s.drain()
		s.completeParts(splitRetrying, acceptedRemainder)
	})
	s.requireEffects(without(inState(waiting), s.skippedPayload(), claimed, provisionalPaused)...)
}

// verifyOutbox rejects a message once. Its earlier, unclassified errors must not count toward the limit.
func (s *service) verifyOutbox() {
	var published journal
	var rejected atomic.Bool
	s.forward(func(msg *message.Message) error {
		if msg.UUID == unclassified && !rejected.Swap(true) {
			return outboxstore.ErrRejected
		}
		published.add(fmt.Sprintf("%s: %#v", msg.UUID, []byte(msg.Payload)))
		return nil
	}, func() {
		s.await(`SELECT payload FROM outbox_messages WHERE finished_at IS NULL AND topic = '` + outboxTopic + `'`)
	})
	assert.ElementsMatch(s.t, []string{
		nilPayload + ": []byte(nil)", emptyPayload + ": []byte{}", fmt.Sprintf("%s: %#v", unclassified, []byte(unclassified)),
	}, published.all())
}

func (s *service) verifyHeartbeat() {
	heartbeats, err := activity.NewHeartbeatTable(s.work).Read(s.ctx)
	require.NoError(s.t, err)
	heartbeats = slices.DeleteFunc(heartbeats, activity.Heartbeat.Standalone) // package incidents checks those
	require.Len(s.t, heartbeats, 1)
	assert.Equal(s.t, []string{serviceName, host}, []string{heartbeats[0].Name, heartbeats[0].Host})
	var consumers []string
	for _, handler := range handlers {
		consumers = append(consumers, consumer(handler))
	}
	assert.ElementsMatch(s.t, consumers, heartbeats[0].Consumers)
}

// verifySchedule changes the expression. A router records that change only if it recognizes the stored definition.
func (s *service) verifySchedule() {
	const hashes = `SELECT concat(zone_hash, topic_hash, payload_hash) FROM outbox_messages_recurring`
	stored := s.column(s.t, hashes)
	s.schedule.Cron = "@monthly"
	s.run(func() { s.await(hashes+` WHERE since IS NOT NULL`, stored...) })
}

// skippedPayload returns the paused payload that Strict has stored as dead, because the other has taken their ID.
// They have no ordering key, so either can run first.
func (s *service) skippedPayload() sample {
	if _, ok := s.deadRows()[firstPaused.payload()]; ok {
		return firstPaused
	}
	return secondPaused
}

func (s *service) resumeAndRetry() {
	for _, handler := range pausedHandlers {
		changed, err := s.in.Resume(s.ctx, consumer(handler))
		require.NoError(s.t, err)
		require.True(s.t, changed, "%s was not paused", handler)
	}
	_, err := s.in.RetryAllNow(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
}

// drain waits until no message is pending, retrying or running.
func (s *service) drain() { s.awaitNone(`true`) }

// awaitNone waits until no unfinished message matches a condition.
func (s *service) awaitNone(condition string) {
	s.await(`SELECT payload FROM inbox_stored WHERE finished_at IS NULL AND ` + condition)
}

func (s *service) requireDead(want ...sample) {
	require.ElementsMatch(s.t, payloads(want...), slices.Collect(maps.Keys(s.deadRows())))
}

// requireEffects requires that exactly these samples have taken effect since Fill, whole and once each.
func (s *service) requireEffects(all ...sample) {
	want := effects(all...)
	assert.Eventually(s.t, func() bool { return len(s.effects.all()) >= len(want) }, timeout, poll, "lost=1")
	require.ElementsMatch(s.t, want, s.effects.all())
}

func without(all []sample, omitted ...sample) []sample {
	return slices.DeleteFunc(all, func(s sample) bool { return slices.Contains(omitted, s) })
}
