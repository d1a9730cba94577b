package rewrites

import (
	"database/sql"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// The programs that replace the middleware rewrite. Their handler processes every item of a message.
var (
	withMessageID = program{messageID: firstID}
	withDecorator = program{decorator: message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
		msg.UUID = firstID(message.HandlerNameFromCtx(msg.Context()), msg)
	})}
)

// Verify checks that no message left by [Fill] is lost or takes effect twice.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	checks := map[string]func(*service){
		"with MessageID":                     func(s *service) { s.verifyEffects(withMessageID) },
		"with a decorator":                   func(s *service) { s.verifyEffects(withDecorator) },
		"with MessageID and the middleware":  (*service).verifyMatchingMiddleware,
		"with the middleware, then without":  (*service).verifyLateUpgrade,
		"without any replacement":            (*service).verifyStoredIDs,
		"with parts recorded by the handler": (*service).verifyRecordedParts,
		"redeliveries before the retries":    (*service).verifyRedeliveries,
		"a purge before the retries":         (*service).verifyPurge,
		"erasing the dead letters":           (*service).verifyErase,
		"each dead hook commits once":        (*service).verifyHooks,
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(newService(t.Context(), t, restore(t), d))
		})
	}
}

// hasUnrecordedPart reports whether the first part is processed, although nothing in the sample's row shows that.
// An accepted message's row lists no parts, and only a part with the message's own ID creates another row.
func (s sample) hasUnrecordedPart() bool {
	return s.firstPartDone && s.accepted && s.consumer == deriving
}

// hasRecordedPart reports whether the sample must become a dead letter, because its row names a processed part.
func (s sample) hasRecordedPart() bool { return s.firstPartDone && !s.hasUnrecordedPart() }

// isWhole reports whether the sample can run as a whole message.
func (s sample) isWhole() bool { return !s.firstPartDone }

// isRecoverable reports whether the sample can be completed after the upgrade, without help from its handler.
func (s sample) isRecoverable() bool { return !s.hasUnrecordedPart() }

func (s sample) isFromBroker() bool { return !s.accepted }

func (s *service) verifyEffects(upgraded program) {
	s.program = upgraded
	s.removeUnrecorded()
	s.requeueAll()
	s.run(s.drain)
	s.requireEffects(where(sample.isWhole))
	s.await("state = 'dead'", events(where(sample.hasRecordedPart))...)

	// A bulk replay must not repeat a part.
	s.requeueAll()
	s.run(s.drain)
	s.requireEffects(where(sample.isWhole))

	s.run(func() {
		s.replayOpenParts()
		s.drain()
		s.send(where(sample.isFromBroker)...)
		s.drain()
	})
	s.requireEffects(where(sample.isRecoverable))
	require.Empty(s.t, s.hooks)
}

// verifyMatchingMiddleware keeps the middleware of renaming, whose IDs are now those of MessageID.
func (s *service) verifyMatchingMiddleware() {
	s.program = program{middleware: rewrite, messageID: firstID}
	s.requeueAll()

	stop := s.start(renaming)
	s.await("finished_at IS NULL AND consumer LIKE 'renaming%'")
	stop()

	s.requireEffects(renamedSamples)
	s.await("state = 'dead' AND consumer = 'renaming'")
}

// verifyLateUpgrade starts this release with the old middleware, and replaces that afterward.
func (s *service) verifyLateUpgrade() {
	s.program = program{middleware: rewrite}
	s.removeUnrecorded()
	s.requeueAll()
	s.run(s.drain)

	// Only a first part that keeps its ID can run.
	for _, e := range s.sorted(&s.effects) {
		require.Regexp(s.t, "^"+keeping+".*"+firstItem+"$", e)
	}

	s.program = withMessageID
	s.run(func() {
		s.replayAll()
		s.drain()
		s.replayOpenParts()
		s.drain()
	})
	s.requireEffects(where(sample.isRecoverable))
	require.Empty(s.t, s.hooks)
}

// verifyStoredIDs removes the middleware of renaming without a replacement. A row that records the middleware's
// ID keeps it, so messages with one delivered ID stay apart, and a superseded retry is skipped.
func (s *service) verifyStoredIDs() {
	s.requeueAll()
	stop := s.start(renaming)
	s.await("finished_at IS NULL AND consumer LIKE 'renaming%'")
	stop()

	recorded := where(func(s sample) bool {
		return s.consumer == renaming && slices.Contains([]state{retrying, dead, probed, superseded}, s.state)
	})
	effects := slices.DeleteFunc(s.sorted(&s.effects), func(e string) bool {
		event, _, _ := strings.Cut(e, ": ")
		return !slices.Contains(events(recorded), event)
	})
	require.Equal(s.t, openEffects(recorded), effects)
}

// verifyRecordedParts lets the handler of deriving record each part under the ID that the middleware gave it.
// No message then needs an edit, not even one whose row lists no parts.
func (s *service) verifyRecordedParts() {
	s.program = program{partID: func(msg *message.Message, item string) string {
		if item == firstItem {
			return msg.UUID + "/1"
		}
		return msg.UUID + "/2"
	}}
	s.requeueAll()

	stop := s.start(deriving)
	const unfinished = "finished_at IS NULL AND consumer LIKE 'deriving%'"
	s.await(unfinished)

	for _, row := range s.listDead(deriving) {
		_, err := s.in.ReplayDead(s.ctx, row.Seq)
		require.NoError(s.t, err)
	}
	s.await(unfinished)
	stop()

	s.requireEffects(where(func(s sample) bool { return s.consumer == deriving }))
}

// verifyRedeliveries lets the broker deliver every message again while its row still waits.
func (s *service) verifyRedeliveries() {
	s.program = withMessageID
	s.removeUnrecorded()
	s.resume()

	s.run(func() {
		s.send(where(sample.isFromBroker)...)
		s.requeueAll()
		s.drain()
		s.replayOpenParts()
		s.drain()
	})
	s.requireEffects(where(sample.isRecoverable))
}

// verifyPurge checks that the inbox rows of processed parts outlast the retention while their messages are stored.
func (s *service) verifyPurge() {
	s.program = withMessageID
	s.removeUnrecorded()
	_, err := s.in.Purge(s.ctx, inboxstore.Retention{Processed: time.Millisecond, Stored: time.Millisecond}, 1000)
	require.NoError(s.t, err)

	s.requeueAll()
	s.run(s.drain)
	s.await("state = 'dead' AND consumer <> 'renaming'", events(where(sample.hasRecordedPart))...)
}

// verifyErase erases the dead letters of the partly processed messages by the IDs that their producer knows.
func (s *service) verifyErase() {
	s.program = withMessageID
	s.requeueAll()
	s.run(s.drain)

	for _, sample := range where(sample.hasRecordedPart) {
		_, err := s.in.Erase(s.ctx, inbox.Erasure{MessageID: sample.deliveredID()})
		require.NoError(s.t, err)
	}
	s.await("state = 'dead'")
}

// verifyHooks lets every message die three times: after a retry, a redelivery and a replay.
func (s *service) verifyHooks() {
	s.program = withMessageID
	s.failWith(errDeclined)
	s.removeUnrecorded()

	// The hooks of the dead samples have committed before the upgrade, and a partly processed message gets none.
	want := events(where(func(s sample) bool { return s.isWhole() && s.state != dead && s.openItems() != nil }))
	slices.Sort(want)
	want = slices.Compact(want)

	s.requeueAll()
	s.run(s.drain)
	require.Equal(s.t, want, s.sorted(&s.hooks), "after a retry")

	s.run(func() { s.send(where(sample.isFromBroker)...) })
	require.Equal(s.t, want, s.sorted(&s.hooks), "after a redelivery")

	s.requeueAll()
	s.run(s.drain)
	require.Equal(s.t, want, s.sorted(&s.hooks), "after a replay")

	// A duplicate of a compensated message must not take effect, whichever ID its dead letter has.
	s.failWith(nil)
	s.run(func() { s.send(where(sample.isFromBroker)...) })
	require.Empty(s.t, s.effects)
}

// replayOpenParts does what an operator does with the dead letter of a partly processed message. It reads in the
// error which part is processed, checks the effects, removes that part's item, and replays the message.
func (s *service) replayOpenParts() {
	for _, listed := range s.listDead("") {
		if listed.Consumer == renaming {
			continue // a duplicate of a processed event
		}

		row, err := s.in.ReadDead(s.ctx, listed.Seq)
		require.NoError(s.t, err)

		split := sample{consumer: row.Consumer, event: string(row.Envelope.Message.Payload)}
		require.Contains(s.t, row.LastError, strconv.Quote(firstID(split.consumer, split.message())))

		if slices.Contains(s.sorted(&s.effects), effect(split.event, secondItem)) {
			continue // a redelivery has run as a whole
		}

		changed, err := s.in.EditDead(s.ctx, row.Seq, inbox.Edit{Metadata: map[string]string{"items": secondItem}, By: "operator"})
		require.NoError(s.t, err)
		require.Equal(s.t, 1, changed.Changed, split.event)
	}
}

func (s *service) listDead(consumer string) []inboxstore.DeadRow {
	rows, err := s.in.ListDead(s.ctx, inboxstore.DeadFilter{Consumer: consumer})
	require.NoError(s.t, err)
	return rows
}

// removeUnrecorded stands in for the upgrade step that lets waiting messages finish.
func (s *service) removeUnrecorded() {
	for _, sample := range where(sample.hasUnrecordedPart) {
		_, err := s.in.Erase(s.ctx, inbox.Erasure{MessageID: sample.deliveredID()})
		require.NoError(s.t, err)
	}
}

func (s *service) resume() {
	for _, consumer := range pausedConsumers {
		_, err := s.in.Resume(s.ctx, consumer)
		require.NoError(s.t, err)
	}
}

// requeueAll ends the pauses, and makes every retrying and dead message due.
func (s *service) requeueAll() {
	s.resume()
	s.replayAll()

	// RetryAllNow would skip a superseded retry, and the remainder of the crashed process.
	_, err := s.db.ExecContext(s.ctx, "UPDATE inbox_stored SET due_at = (SELECT min(recorded_at) FROM inbox_messages) WHERE state = 'accepted'")
	require.NoError(s.t, err)
}

func (s *service) replayAll() {
	_, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(s.t, err)
}

// drain waits until every stored message is processed or dead.
func (s *service) drain() { s.await("finished_at IS NULL") }

// requireEffects requires that exactly the open items of these samples have taken effect since Fill, once each.
// The list of effects is complete only while no router is running.
func (s *service) requireEffects(all []sample) {
	require.Equal(s.t, openEffects(all), s.sorted(&s.effects))
}
