package control_test

import (
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// listedStates returns the states of the messages that an erasure lists, by message ID.
func listedStates(result inbox.EraseResult) map[string]inbox.State {
	states := map[string]inbox.State{}
	for _, m := range result.Unfinished {
		states[m.MessageID] = m.State
	}
	return states
}

func TestF5_OutboxErasureSparesUnfinishedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.published(outboxPersonal("published", "acme", outboxMarker))
		outboxAttempt(t, s, "outbox", "orders", "published", "acme", outboxMarker)
		lease := o.running(outboxPersonal("running", "acme", "untouched"))
		o.rejected(outboxPersonal("retrying <ü😀>", "acme", "untouched"), "untouched", 5)
		o.rejected(outboxPersonal("dead", "acme", "untouched"), "untouched", 1)
		outboxAttempt(t, s, "outbox", "orders", "retrying <ü😀>", "acme", "untouched")
		outboxAttempt(t, s, "outbox", "mail", "dead", "acme", outboxMarker) // another message with that ID

		edited := o.rejected(outboxPersonal("edited", "acme", "untouched"), "untouched", 1)
		_, err := o.Edit(t.Context(), edited, inbox.Edit{Payload: []byte("untouched edit"), By: "operator"})
		require.NoError(t, err)

		before := outboxDump(t, s)
		unfinished := map[string]inbox.State{
			"running": inbox.StatePublishing, "retrying <ü😀>": inbox.StateStaged, "dead": inbox.StateDead, "edited": inbox.StateStaged,
		}

		wouldCancel, err := o.Erase(t.Context(), inbox.Erasure{Tenant: "acme", DryRun: true})
		require.NoError(t, err)
		require.Equal(t, unfinished, listedStates(wouldCancel))

		for _, dryRun := range []bool{true, false} {
			result, err := o.Erase(t.Context(), inbox.Erasure{Tenant: "acme", FinishedOnly: true, DryRun: dryRun})
			require.NoError(t, err)
			require.Equal(t, unfinished, listedStates(result))
			require.Equal(t, inbox.EraseResult{Messages: 1, Errors: 2, Spared: 4, Unfinished: wouldCancel.Unfinished}, result)
		}

		byID, err := o.Erase(t.Context(), inbox.Erasure{MessageID: "edited", FinishedOnly: true})
		require.NoError(t, err)
		require.Equal(t, 1, byID.Spared)

		after := outboxDump(t, s)
		require.Empty(t, outboxLinesWith(after, outboxMarker))
		require.ElementsMatch(t, outboxLinesWith(before, "untouched"), outboxLinesWith(after, "untouched"))

		_, err = o.Complete(t.Context(), []outboxstore.Lease{lease}, true)
		require.NoError(t, err, "the running message has kept its lease")
	})
}

func TestF5_OutboxErasureLimitsItsList(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		var envelopes []outboxstore.Envelope
		for i := range 250 {
			envelopes = append(envelopes, outboxPersonal(fmt.Sprint(i), "acme", outboxMarker))
		}
		o.add(envelopes...)

		result, err := o.Erase(t.Context(), inbox.Erasure{Tenant: "acme", FinishedOnly: true})

		require.NoError(t, err)
		require.Equal(t, 250, result.Spared)
		require.Len(t, result.Unfinished, 100)
		require.Equal(t, "0", result.Unfinished[0].MessageID)
	}, "sqlite")
}

// A later erasure recognizes the copy by the payload of its source.
func TestF5_SparedCopyRetainsItsSource(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.tenant = ""
		o := newOutboxRig(t, s)
		for _, id := range []string{"copied", "alone"} {
			o.published(outboxstore.Envelope{Topic: "orders", Tenant: "acme", Message: message.NewMessage(id, []byte(f.secret))})
		}
		f.bury("copied")

		for _, dryRun := range []bool{true, false} {
			e := inbox.Erasure{Tenant: "acme", FinishedOnly: true, DryRun: dryRun}
			r := storeapi.Erase(t.Context(), f.store, s.outbox.(erasure.Store), e)

			require.True(t, r.IsComplete(), "%+v", r)
			require.Equal(t, 1, r.Inbox.Spared)
			require.Len(t, r.Inbox.Unfinished, 1)
			require.Equal(t, 1, r.Outbox.Messages)
			require.Equal(t, map[string]inbox.State{"copied": inbox.StatePublished}, listedStates(r.Outbox.EraseResult))
		}

		r := storeapi.Erase(t.Context(), f.store, s.outbox.(erasure.Store), inbox.Erasure{Tenant: "acme"})
		require.True(t, r.IsComplete(), "%+v", r)
		require.True(t, f.finding("copied", inbox.StateCanceled).Erased)
	})
}
