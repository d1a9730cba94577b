package origins

import (
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// Verify checks that every row left by [Fill] keeps its meaning.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	checks := map[string]func(*service){
		"each message commits once":            (*service).verifyEffects,
		"each dead hook commits once":          (*service).verifyHooks,
		"a death frees the intake's key":       (*service).verifyResends,
		"a dead hook blocks a resend":          (*service).verifyCompensatedResends,
		"a retry keeps its time limit":         (*service).verifyTimeLimit,
		"an overrun names its running message": (*service).verifyOverrun,
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyEffects() {
	// A dead message has no record in its intake. The replay restores the record from the delivery header.
	require.Empty(s.t, s.find(payments, dead.id))
	s.replay(charge)
	restored := s.find(payments, dead.id)
	require.Len(s.t, restored, 1)
	require.Equal(s.t, brokerTenant, restored[0].Tenant)
	require.Equal(s.t, dead.key, restored[0].IdempotencyKey)

	s.replay(shipping)
	s.retryNow()
	unfinished := []sample{pending, retrying, dead, hung, compensated, basket, timedRetry, timedDead}
	s.run([]string{payments, baskets, charge, shipping}, func() {
		s.drain()

		// The new ID goes first. The original ID would record the key again, and hide the loss of the stored key.
		for _, sample := range append(unfinished, processed) {
			s.send(sample.withNewID(), sample)
		}
		s.drain()
	})

	require.ElementsMatch(s.t, contents(unfinished...), s.effects)
	require.Empty(s.t, s.hooks)
}

// verifyHooks purges the intake's records of dead hooks. Only the delivery header then shows that the
// hook of compensated has committed.
func (s *service) verifyHooks() {
	_, err := s.in.Purge(s.ctx, inboxstore.Retention{Processed: time.Millisecond}, 100)
	require.NoError(s.t, err)
	s.awaitRows(0, "inbox_messages WHERE message_id = '"+compensated.id+"'")

	s.failBehindIntakes()

	// The hooks of dead and compensated have committed before the upgrade. Each basket item gets a hook.
	require.ElementsMatch(s.t, []string{pending.key, retrying.key, hung.key, basket.key, basket.key}, s.hooks)
}

// verifyResends sends the dead messages again, with new IDs and their original idempotency keys.
// The service has no dead hook, which would block them.
func (s *service) verifyResends() {
	s.withoutHook = true
	resent := withNewIDs(s.failBehindIntakes())

	s.handler = s.succeed
	s.run([]string{payments, baskets, charge}, func() {
		s.send(resent...)
		s.await("state = 'processed'", resent...)
	})
	require.ElementsMatch(s.t, contents(resent...), s.effects)

	// The resent messages have taken the keys, so a replay would charge them twice.
	replayed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{Consumer: charge, IncludeCompensated: true})
	require.NoError(s.t, err)
	require.Zero(s.t, replayed.Changed)
}

// verifyCompensatedResends is like verifyResends, with a dead hook. Some hooks have committed before the upgrade.
func (s *service) verifyCompensatedResends() {
	resent := withNewIDs(s.failBehindIntakes())

	s.handler = s.succeed
	s.run([]string{payments, baskets, charge}, func() {
		s.send(resent...)
		s.awaitRows(0, "inbox_stored WHERE finished_at IS NULL AND consumer = '"+charge+"'")
	})
	require.Empty(s.t, s.effects)
}

func withNewIDs(samples []sample) []sample {
	var resent []sample
	for _, sample := range samples {
		resent = append(resent, sample.withNewID())
	}
	return resent
}

// verifyTimeLimit runs a handler that returns only when it is canceled. HandleTimeout cancels a
// broker's message only if its row has an ack deadline.
func (s *service) verifyTimeLimit() {
	s.handleTimeout = time.Millisecond
	s.handler = func(msg *message.Message) error {
		<-msg.Context().Done()
		return msg.Context().Err()
	}

	s.retryNow()
	s.run([]string{shipping}, func() { s.await("state = 'dead'", timedRetry) })

	found := s.find(shipping, timedRetry.id)
	require.Len(s.t, found, 1)
	require.Equal(s.t, 2, found[0].Attempts)
	require.Contains(s.t, found[0].LastError, "HandleTimeout")
}

func (s *service) verifyOverrun() {
	table := activity.NewOverruns(s.in.UnitOfWork())
	_, overruns, err := table.Read(s.ctx)
	require.NoError(s.t, err)
	require.Empty(s.t, overruns, "the overrun of a crashed process expires")

	// A renewal changes only the time at which the row was last seen, so the values below come from the dump.
	const prune = false
	require.NoError(s.t, table.Write(s.ctx, overrunID, activity.Overrun{Consumer: "ignored"}, prune))

	_, overruns, err = table.Read(s.ctx)
	require.NoError(s.t, err)
	require.Len(s.t, overruns, 1)
	require.Equal(s.t, charge, overruns[0].Consumer)
	require.Equal(s.t, overrunAge, overruns[0].Running.Truncate(overrunAge))

	id, err := table.MessageID(s.ctx, overruns[0].Seq)
	require.NoError(s.t, err)
	require.Equal(s.t, storedID(hung.id, ""), id)
}

// failBehindIntakes permanently fails every dead or unfinished message of charge, and returns their samples.
func (s *service) failBehindIntakes() []sample {
	samples := []sample{pending, retrying, dead, hung, compensated, basket}

	s.handler = failWith(errDeclined)
	s.replay(charge)
	s.retryNow()
	s.run([]string{charge}, func() { s.await("state = 'dead'", samples...) })
	return samples
}

func (s *service) find(consumer, id string) []inbox.Finding {
	found, err := s.in.Find(s.ctx, inbox.Lookup{Consumer: consumer, MessageID: id})
	require.NoError(s.t, err)
	return found
}

// retryNow makes every retrying message due.
func (s *service) retryNow() {
	_, err := s.in.RetryAllNow(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
}

// drain waits until every stored message is processed or dead.
func (s *service) drain() {
	s.awaitRows(0, "inbox_stored WHERE finished_at IS NULL")
}
