package throttled

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// Verify checks that every row left by [Fill] keeps its meaning.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	for name, verify := range map[string]func(*service){
		"each message commits once":          func(s *service) { s.verifyStates(); s.verifyEffects() },
		"rates, turns, attempts and erasure": func(s *service) { s.verifyRates(); s.verifyErasure(); s.verifyAttempts() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			verify(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyStates() {
	for state, all := range map[inbox.State][]sample{
		inbox.StateAccepted: pending, inbox.StateWaiting: {retrying}, inbox.StateDead: {dead}, inbox.StateRunning: {crashed},
		inbox.StateHandled: append([]sample{processed}, earlier...), inbox.StateCanceled: {canceled},
	} {
		for _, sample := range all {
			found := s.find(sample.consumer, sample)
			assert.Equal(s.t, state, found.State, sample.id)
			if state == inbox.StateAccepted {
				assert.Equal(s.t, sample.tenant, found.Tenant, sample.id)
			}
		}
	}
	assert.True(s.t, s.find(charge, blocked).Blocked)
	assert.Equal(s.t, 1, s.find(charge, retrying).Attempts)
	assert.Contains(s.t, s.find(charge, dead).LastError, "the card was declined")
	assert.Equal(s.t, inbox.StateWaiting, s.find(intakeOf(charge), intakeRetrying).State)
	assert.Equal(s.t, inbox.StateDead, s.find(intakeOf(charge), intakeDead).State)
	assert.True(s.t, s.find(intakeOf(export), intakePaused).Paused)

	failures, err := s.in.FailureGroups(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	assert.True(s.t, slices.ContainsFunc(failures.Groups, func(g inbox.FailureGroup) bool {
		return g.Consumer == intakeOf(export) && strings.Contains(g.Error, "the lease expired")
	}), "%+v", failures)
}

func (s *service) verifyEffects() {
	s.resumeIntake()
	_, err := s.in.Reschedule(s.ctx, charge, scheduled.id, time.Now())
	require.NoError(s.t, err)
	s.run(nil, func() { s.sendDuplicates(slices.Concat(finished, pending, []sample{retrying})...) })
	s.run(withoutRates, func() {
		s.await("state = 'processed'", acmeBacklog...) // blocked is older, so only its ordering key delays it
		s.requeue(charge)
		s.requeue(intakeOf(charge))
		s.drain()
		s.sendDuplicates(retrying, dead, crashed, intakeRetrying, intakeDead, intakePaused)
		s.drain()
	})
	assert.ElementsMatch(s.t, contents(unfinished...), s.effects)
	assert.Empty(s.t, s.hooks)
	for _, ordered := range [][]sample{{retrying, blocked}, globexBacklog} {
		assert.True(s.t, slices.IsSortedFunc(ordered, func(a, b sample) int {
			return slices.Index(s.started, a.id) - slices.Index(s.started, b.id)
		}), "%q", s.started)
	}
}

// verifyRates uses the remaining starts, and then the starts of one more period.
func (s *service) verifyRates() {
	s.requireStarts(globexBacklog[0], refundBacklog[1]) // globex had the last turn in refund
	for _, table := range []string{"inbox_stored_throttles", "inbox_stored_rates"} {
		s.exec(fmt.Sprintf("UPDATE %s SET started_at = started_at - %d", table, rate.Per.Microseconds()))
	}
	s.requireStarts(acmeBacklog[0], globexBacklog[1], refundBacklog[0])
}

// requireStarts requires that exactly these samples run before both consumers reach their rates.
func (s *service) requireStarts(want ...sample) {
	s.effects = nil
	s.exec("UPDATE inbox_stored_throttles SET limited_at = 0")
	s.run(withRates, func() {
		s.await("state = 'processed'", want...)
		s.awaitRows(len(withRates), "inbox_stored_throttles WHERE limited_at > 0")
		s.awaitRows(0, "inbox_stored WHERE state = 'leased' AND consumer <> '"+export+"'")
	})
	require.ElementsMatch(s.t, contents(want...), s.effects)
}

func (s *service) verifyErasure() {
	_, err := s.in.Erase(s.ctx, inbox.Erasure{Tenant: globex})
	require.NoError(s.t, err)
	assert.True(s.t, s.find(charge, globexBacklog[2]).Erased)
	assert.True(s.t, s.find(refund, refundBacklog[2]).Erased)
	s.awaitRows(0, "inbox_stored_rates WHERE tenant_id = '"+globex+"'")
	s.awaitRows(1, "inbox_stored_rates WHERE tenant_id = '"+acme+"'")
}

// verifyAttempts fails the retry's last attempt, and the replay of a message whose hook has committed.
func (s *service) verifyAttempts() {
	s.handlerErrors = map[string]error{retrying.id: errUnavailable, dead.id: errDeclined}
	s.requeue(charge)
	s.run(withoutRates, func() { s.await("state = 'dead'", retrying, dead) })
	assert.Equal(s.t, contents(retrying), s.hooks)
}

// sendDuplicates sends each sample with a new ID, and then with its own ID. The opposite order would
// record the idempotency key again, and hide the loss of the stored key.
func (s *service) sendDuplicates(all ...sample) {
	for _, sample := range all {
		msg := sample.message()
		msg.UUID = "duplicate of " + sample.id
		s.deliver(sample.consumer, msg)
	}
	s.send(all...)
}

// requeue makes the consumer's retrying and dead messages due.
func (s *service) requeue(consumer string) {
	_, err := s.in.RetryAllNow(s.ctx, inboxstore.DeadFilter{Consumer: consumer})
	require.NoError(s.t, err)
	replayed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{Consumer: consumer, IncludeCompensated: true})
	require.NoError(s.t, err)
	require.Equal(s.t, 1, replayed.Changed, consumer)
}

func (s *service) find(consumer string, sample sample) inbox.Finding {
	found, err := s.in.Find(s.ctx, inbox.Lookup{Consumer: consumer, MessageID: sample.id})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1, sample.id)
	return found[0]
}

// drain waits until every stored message is processed or dead.
func (s *service) drain() { s.awaitRows(0, "inbox_stored WHERE finished_at IS NULL") }

func (s *service) exec(statement string) {
	_, err := s.db.ExecContext(s.ctx, statement)
	require.NoError(s.t, err)
}
