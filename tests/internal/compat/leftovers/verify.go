package leftovers

import (
	"database/sql"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Verify checks that every row left by [Fill] keeps its meaning.
// restore returns a new, migrated copy of the filled database, with its times shifted to the last minutes.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	checks := map[string]func(*service){
		"a timed pause holds until its end":     (*service).verifyPauses,
		"an intake's row outlasts a death":      (*service).verifyRetained,
		"a stale mark applies to no message":    (*service).verifyMarks,
		"an ID in both queues commits once":     (*service).verifyBothQueues,
		"an ID in both queues dies once":        (*service).verifyDeathInBothQueues,
		"a cancellation covers both queues":     (*service).verifyCancelInBothQueues,
		"a committed dead hook stays in effect": (*service).verifyHooks,
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyPauses() {
	s.requirePauses(s.in.Pauses(s.ctx))
	s.requirePauses(s.out.Pauses(s.ctx))

	s.run(pauseNames, func() { s.awaitFinished(endedPause) })
	require.Equal(s.t, payloads(endedPause), s.effects)
	require.Equal(s.t, []string{endedPause}, s.publishedOf(pauseNames...))

	// A day passes.
	s.exec("UPDATE inbox_schema_pauses SET ends_at = paused_at WHERE name = '" + timedPause + "'")
	s.run(pauseNames, func() { s.awaitFinished(timedPause) })
	require.Equal(s.t, payloads(endedPause, timedPause), s.effects)
	require.Equal(s.t, []string{endedPause, timedPause}, s.publishedOf(pauseNames...))

	_, err := s.in.Resume(s.ctx, endlessPause)
	require.NoError(s.t, err)
	_, err = s.out.Resume(s.ctx, endlessPause)
	require.NoError(s.t, err)

	s.run(pauseNames, func() { s.awaitFinished(endlessPause) })
	require.Equal(s.t, payloads(endedPause, timedPause, endlessPause), s.effects)
	require.Equal(s.t, []string{endedPause, timedPause, endlessPause}, s.publishedOf(pauseNames...))
}

// requirePauses checks the result of a store's Pauses.
func (s *service) requirePauses(pauses []inbox.Pause, err error) {
	require.NoError(s.t, err)
	require.Len(s.t, pauses, 2)

	endless := pauses[0]
	require.Equal(s.t, endlessPause, endless.Name)
	require.Zero(s.t, endless.Until)

	timed := pauses[1]
	require.Equal(s.t, timedPause, timed.Name)
	require.Equal(s.t, operator, timed.By)
	require.Equal(s.t, reason, timed.Reason)
	require.Equal(s.t, pauseLength, timed.Until.Sub(timed.Since).Round(time.Minute))
}

// verifyRetained lets the pending message die too. Without the flag in its header, that would delete the intake's
// inbox row, and the redelivery would run the intake's handler again.
func (s *service) verifyRetained() {
	s.failure = errDeclined
	s.run([]string{payments, charge}, func() {
		s.awaitFinished(retainedPending)
		s.send(payments, retainedPending, retainedDead)
	})
	require.Empty(s.t, s.intakes)
	require.Equal(s.t, payloads(retainedPending), s.hooks)

	s.failure = nil
	s.replay(charge, 2)
	s.run([]string{payments, charge}, func() { s.awaitFinished(retainedPending, retainedDead) })
	require.ElementsMatch(s.t, payloads(retainedPending, retainedDead), s.effects)
	require.Empty(s.t, s.intakes)
}

func (s *service) verifyMarks() {
	s.requireMarkedRows()

	pending := []string{pendingAfterCancel, pendingAfterErase}
	for _, id := range pending {
		s.requireFound(id, "pending", "pending")
	}

	s.makeBothQueuesDue()
	s.run([]string{billing}, s.drainBilling)
	require.ElementsMatch(s.t, payloads(inBothQueues, pendingAfterCancel, pendingAfterErase), s.effects)
	require.ElementsMatch(s.t, pending, s.publishedOf(pendingAfterCancel, pendingAfterErase, canceled, erased))

	for _, id := range []string{finishedAfterCancel, finishedAfterErase, pendingAfterCancel, pendingAfterErase} {
		s.requireFound(id, "processed", "published")
	}
	s.requireFound(canceled, "canceled", "canceled")
	s.requireFound(erased, "canceled", "canceled")

	// The rows are too young for a purge.
	_, err := s.in.Purge(s.ctx, inboxstore.Retention{Processed: time.Hour, Stored: time.Hour}, 100)
	require.NoError(s.t, err)
	_, err = s.out.Purge(s.ctx, outboxstore.PurgePolicy{Forwarded: time.Hour})
	require.NoError(s.t, err)

	s.requireMarkedRows()
	s.requireFound(canceled, "canceled", "canceled")
	s.requireFound(erased, "canceled", "canceled")
}

// requireMarkedRows checks that only the samples canceled and erased have columns that say so.
func (s *service) requireMarkedRows() {
	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		s.awaitRows(2, table+" WHERE state = 'canceled'")
		s.awaitRows(1, table+" WHERE erased_at IS NOT NULL")
	}
}

// requireFound checks the state of a message in both boxes, and that only the sample erased counts as erased.
func (s *service) requireFound(id, inboxState, outboxState string) {
	found, err := s.in.Find(s.ctx, inbox.Lookup{MessageID: id})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1, id)
	require.Equal(s.t, inboxState, found[0].StateName(), id)
	require.Equal(s.t, id == erased, found[0].Erased, id)

	found, err = s.out.Find(s.ctx, inbox.Lookup{MessageID: id})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1, id)
	require.Equal(s.t, outboxState, found[0].StateName(), id)
	require.Equal(s.t, id == erased, found[0].Erased, id)
}

func (s *service) verifyBothQueues() {
	s.makeBothQueuesDue()
	s.run([]string{billing}, func() {
		s.drainBilling()
		s.send(billing, inBothQueues)
	})

	require.ElementsMatch(s.t, payloads(inBothQueues, pendingAfterCancel, pendingAfterErase), s.effects)
}

func (s *service) verifyDeathInBothQueues() {
	s.makeBothQueuesDue()
	s.failure = errDeclined
	s.run([]string{billing}, s.drainBilling)

	s.awaitRows(1, "inbox_stored WHERE state = 'dead' AND message_id = '"+inBothQueues+"'")
	require.ElementsMatch(s.t, payloads(inBothQueues, pendingAfterCancel, pendingAfterErase), s.hooks)
}

func (s *service) verifyCancelInBothQueues() {
	s.makeBothQueuesDue()
	result, err := s.in.Cancel(s.ctx, billing, inBothQueues)
	require.NoError(s.t, err)
	require.True(s.t, result.InTime)

	s.run([]string{billing}, s.drainBilling)
	require.ElementsMatch(s.t, payloads(pendingAfterCancel, pendingAfterErase), s.effects)
}

// makeBothQueuesDue ends the backoff of the retry. RetryAllNow skips a retry whose ID is accepted.
func (s *service) makeBothQueuesDue() {
	s.awaitRows(2, "inbox_stored WHERE finished_at IS NULL AND message_id = '"+inBothQueues+"'")
	s.exec("UPDATE inbox_stored SET due_at = (SELECT min(recorded_at) FROM inbox_messages) WHERE message_id = '" + inBothQueues + "'")
}

func (s *service) verifyHooks() {
	s.makeBothQueuesDue()
	s.run([]string{billing}, func() {
		s.drainBilling()
		s.send(billing, refunded, refundedAccepted)
	})
	require.ElementsMatch(s.t, payloads(inBothQueues, pendingAfterCancel, pendingAfterErase), s.effects, "a refund was charged")
	s.effects = nil

	s.failure = errDeclined
	s.replay(billing, 2)
	s.replay(charge, 1)
	s.run([]string{billing, charge}, func() { s.awaitFinished(refunded, refundedAccepted, retainedDead, retainedPending) })
	require.Equal(s.t, payloads(retainedPending), s.hooks, "only the first death runs a hook")

	s.failure = nil
	s.replay(billing, 2)
	s.run([]string{billing}, func() { s.awaitFinished(refunded, refundedAccepted) })
	require.ElementsMatch(s.t, payloads(refunded, refundedAccepted), s.effects)
}

// replay replays the consumer's dead messages, and checks their number.
func (s *service) replay(consumer string, want int) {
	replayed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{Consumer: consumer, IncludeCompensated: true})
	require.NoError(s.t, err)
	require.Equal(s.t, want, replayed.Changed, consumer)
}

// drainBilling waits until the messages that Fill leaves unfinished in billing and invoices are finished.
func (s *service) drainBilling() {
	s.awaitFinished(inBothQueues, pendingAfterCancel, pendingAfterErase)
}

// awaitFinished waits until neither box has an unfinished row with one of the IDs.
func (s *service) awaitFinished(ids ...string) {
	for _, id := range ids {
		s.awaitRows(0, "inbox_stored WHERE finished_at IS NULL AND message_id = '"+id+"'")
		s.awaitRows(0, "outbox_messages WHERE finished_at IS NULL AND message_id = '"+id+"'")
	}
}

// publishedOf returns those of the IDs that were published, in the order of publication.
func (s *service) publishedOf(ids ...string) []string {
	return slices.DeleteFunc(s.published.IDs(), func(id string) bool { return !slices.Contains(ids, id) })
}
