package payments

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Verify checks that every row left by [Fill] keeps its meaning.
// restore returns a new, migrated copy of the filled database.
func Verify(t *testing.T, d dialect.Dialect, restore func(*testing.T) *sql.DB) {
	for name, verify := range map[string]func(*service){
		"each unfinished message runs once":  (*service).verifyEffects,
		"duplicates differ from conflicts":   (*service).verifyDigests,
		"a stored success prevents the hook": (*service).verifyHooks,
		"a stored success outlasts GiveUp":   (*service).verifyGiveUp,
		"a stored success is not canceled":   (*service).verifyCancel,
		"registered consumers are protected": (*service).verifyRegistrations,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			verify(newService(t.Context(), t, restore(t), d))
		})
	}
}

func (s *service) verifyEffects() {
	s.await(inbox.StateAccepted, waiting, scheduled)
	s.await(inbox.StateCanceled, canceled)
	s.await(inbox.StateHandled, processed)
	for id, cause := range map[string]error{retrying: errUnavailable, succeeded: errUnrecorded} {
		for _, found := range s.await(inbox.StateWaiting, id) {
			require.Equal(s.t, 1, found.Attempts)
			require.Contains(s.t, found.LastError, cause.Error())
		}
	}

	s.run(func() { s.await(inbox.StateHandled, waiting) })
	require.Equal(s.t, calls(waiting), s.runs, "no other message is due")

	result, err := s.store.Reschedule(s.ctx, jobConsumer, scheduled, time.Now())
	require.NoError(s.t, err)
	require.True(s.t, result.InTime)
	s.change(s.store.RetryNow, inbox.StateWaiting, retrying, succeeded)
	s.change(s.store.ReplayDead, inbox.StateDead, dead, compensated)

	unfinished := []string{waiting, scheduled, retrying, succeeded, dead, compensated}
	s.run(func() { s.await(inbox.StateHandled, unfinished...) })
	require.ElementsMatch(s.t, calls(unfinished...), s.runs)
	require.Empty(s.t, s.hooks)
}

func (s *service) verifyDigests() {
	// Without the processed job's payload, only its digest can reveal a conflict.
	purged, err := s.store.Purge(s.ctx, inboxstore.Retention{Processed: time.Hour, Stored: time.Millisecond}, 1000)
	require.NoError(s.t, err)
	require.Positive(s.t, purged)

	s.run(func() {
		s.sendAll(waiting, scheduled, processed, compensated)
		require.Empty(s.t, s.reusedIDs(), "a duplicate is no conflict")

		for _, sample := range samples(waiting, scheduled, canceled, processed, compensated) {
			err := s.send(sample, sample.otherPayload())
			if sample.consumer == jobConsumer {
				require.ErrorIs(s.t, err, outboxstore.ErrConflict, sample.id)
			}
		}
		require.Len(s.t, s.reusedIDs(), 2, "the broker's processed and compensated messages each have a conflict")

		s.await(inbox.StateHandled, waiting)
	})

	require.Equal(s.t, calls(waiting), s.runs)
	require.Empty(s.t, s.hooks)
}

// reusedIDs returns the IDs of the dead letters that hold a broker's conflicts.
func (s *service) reusedIDs() (ids []string) {
	rows, err := s.store.ListDead(s.ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)

	for _, row := range rows {
		if id := row.Envelope.Message.UUID; strings.HasPrefix(id, "reused-") {
			ids = append(ids, id)
		}
	}
	return ids
}

// verifyHooks declines every charge, as a provider does if it has already made it.
func (s *service) verifyHooks() {
	s.result = func(context.Context, string) error { return errDeclined }
	s.change(s.store.RetryNow, inbox.StateWaiting, retrying, succeeded)
	s.change(s.store.ReplayDead, inbox.StateDead, compensated)

	s.run(func() { s.await(inbox.StateDead, waiting, retrying, succeeded, compensated) })

	require.ElementsMatch(s.t, calls(waiting, retrying), s.hooks)

	s.requireSuccessAfterDeath()
}

func (s *service) verifyGiveUp() {
	s.run(func() { s.await(inbox.StateHandled, waiting) })
	s.change(s.store.GiveUp, inbox.StateWaiting, succeeded)

	s.requireSuccessAfterDeath()
}

// requireSuccessAfterDeath checks the succeeded samples once they are dead. That has deleted the failure counts in
// which their successes were stored.
func (s *service) requireSuccessAfterDeath() {
	s.result = func(context.Context, string) error { return errDeclined }
	s.runs = nil
	s.hooks = nil

	s.run(func() {
		s.sendAll(succeeded)
		s.await(inbox.StateDead, succeeded)
	})
	require.Empty(s.t, s.runs, "a duplicate of the dead letter is skipped")

	s.change(s.store.ReplayDead, inbox.StateDead, succeeded)
	s.run(func() { s.await(inbox.StateDead, succeeded) })
	require.ElementsMatch(s.t, calls(succeeded), s.runs)
	require.Empty(s.t, s.hooks)
}

func (s *service) verifyCancel() {
	for id, want := range map[string]inbox.ChangeResult{
		retrying:  {InTime: true, State: inbox.StateCanceled},
		succeeded: {Succeeded: true, State: inbox.StateWaiting},
	} {
		for _, sample := range samples(id) {
			result, err := s.store.Cancel(s.ctx, sample.consumer, id)
			require.NoError(s.t, err)
			require.Equal(s.t, want, result, "%v", sample)
		}
		s.await(want.State, id)
	}
}

func (s *service) verifyRegistrations() {
	// A router that starts by mistake returns nil at this deadline.
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	otherProgram := testhook.With(ctx, testhook.Program("example.com/warehouse"))
	require.ErrorContains(s.t, s.newRouter(brokerConsumer).Run(otherProgram), "consumer_name_shared")
	require.ErrorContains(s.t, s.newRouter("renamed").Run(ctx), "consumer_possibly_renamed")
}
