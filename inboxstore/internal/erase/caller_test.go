package erase_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// handling returns the context of a handler that runs m.
func handling(ctx context.Context, mode delivery.Mode, m inboxfixture.Message) *delivery.Handling {
	return &delivery.Handling{Context: ctx, Mode: mode, Keys: func() []inbox.Key { return []inbox.Key{m.Key()} }}
}

// eraseInHandler calls Erase from a handler of m, whose transaction commits unless Erase fails. It reports whether the
// handler has asked for a separate transaction.
func eraseInHandler(t *testing.T, in *inboxfixture.Inbox, mode delivery.Mode, m inboxfixture.Message, e inbox.Erasure) (separate bool, err error) {
	err = in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		if _, err := in.Store.TryBegin(ctx, m.Key()); err != nil {
			return err
		}

		run := handling(ctx, mode, m)
		_, err := in.Store.Erase(run, e)
		separate = run.End()
		return err
	})
	return separate, err
}

func TestF5_HandlerErasesItsOwnMessageAtCommit(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("other"))

	separate, err := eraseInHandler(t, in, delivery.InTransaction, tenantMessage("own"), inbox.Erasure{Tenant: tenant})

	require.NoError(t, err)
	require.False(t, separate)
	requireErased(t, in, "own", inbox.StateHandled)
	requireErased(t, in, "other", inbox.StateCanceled)
}

func TestF5_HandlerKeepsItsMessageIfTheErasureSelectsOthers(t *testing.T) {
	in := inboxfixture.New(t)

	for id, e := range map[string]inbox.Erasure{
		"another ID":       {MessageID: "other"},
		"another tenant":   {Tenant: "other"},
		"another consumer": {Tenant: tenant, Consumer: "shipping"},
	} {
		_, err := eraseInHandler(t, in, delivery.InTransaction, tenantMessage(id), e)

		require.NoError(t, err)
		require.Equal(t, []string{"digest in billing"}, dataOf(t, in, id), id)
	}
}

func TestF5_ErasingHandlerLeavesASharedTransaction(t *testing.T) {
	in := inboxfixture.New(t)

	for _, dryRun := range []bool{true, false} {
		separate, err := eraseInHandler(t, in, delivery.InShared, tenantMessage("own"), inbox.Erasure{Tenant: "other", DryRun: dryRun})

		require.NoError(t, err)
		require.Equal(t, !dryRun, separate)
	}
}

func TestF5_LeasedHandlerErasesItsOwnMessageWithItsSuccess(t *testing.T) {
	for name, test := range map[string]struct {
		erasure inbox.Erasure
		erased  bool
	}{
		"by ID":         {erasure: inbox.Erasure{MessageID: "own"}, erased: true},
		"finished only": {erasure: inbox.Erasure{Tenant: tenant, FinishedOnly: true}, erased: true},
		"a dry run":     {erasure: inbox.Erasure{MessageID: "own", DryRun: true}},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			own := tenantMessage("own")
			in.Postpone(own, time.Hour)
			lease := takeLease(t, in, own)
			run := handling(t.Context(), delivery.InLease, own)
			run.Work = in.DB.Work

			result, err := in.Store.Erase(run, test.erasure)

			require.NoError(t, err)
			require.Equal(t, inbox.EraseResult{Messages: 1, Errors: 2}, result)
			require.Contains(t, in.States("own"), inbox.StateRunning)

			require.NoError(t, in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
				return errors.Join(in.Protocol.CompleteLease(ctx, own.Key(), lease), run.RunDeferred(ctx))
			}))
			require.Equal(t, []inbox.State{inbox.StateHandled}, in.States("own"))
			require.Equal(t, test.erased, len(dataOf(t, in, "own")) == 0)
		})
	}
}

// Of the handlers that erase one tenant concurrently, only the one with the lowest message waits for the others.
func TestF5_HandlerYieldsOnlyToALowerMessage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("b"))

	// To the erasure, a message that keeps changing is the same as a locked one.
	exec(t, in, `CREATE TRIGGER change AFTER DELETE ON inbox_failures WHEN OLD.message_id = 'b'
		BEGIN UPDATE inbox_stored SET digest = digest + 1 WHERE message_id = 'b'; END`)

	for ownID, yields := range map[string]bool{"a": false, "c": true} {
		_, err := eraseInHandler(t, in, delivery.InTransaction, tenantMessage(ownID), inbox.Erasure{Tenant: tenant})

		require.ErrorIs(t, err, inbox.ErrInFlight)
		require.Equal(t, yields, !errors.Is(err, inbox.ErrErasureIncomplete), "the handler of %s: %v", ownID, err)
	}
}
