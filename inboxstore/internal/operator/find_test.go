package operator_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestB8_FindByKeyPrefersTheMessageThatHoldsTheKey(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "dead", Tenant: "acme", IdempotencyKey: "held"})
	in.Process(inboxfixture.Message{ID: "holder", Tenant: "acme", IdempotencyKey: "held"})
	in.Postpone(inboxfixture.Message{ID: "retrying", Tenant: "acme", IdempotencyKey: "free"}, time.Hour)
	exec(t, in, `INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key)
		VALUES ('shipping', 'shipped', 'acme', 'free'), (?, 'hooked', 'acme', 'held')`, rowformat.DeadHookConsumer("billing"))

	for _, test := range []struct {
		lookup inbox.Lookup
		want   []string
	}{
		{lookup: inbox.Lookup{Tenant: "acme", IdempotencyKey: "held"}, want: []string{"holder"}},
		{lookup: inbox.Lookup{Tenant: "acme", IdempotencyKey: "held", Consumer: "billing"}, want: []string{"holder"}},
		{lookup: inbox.Lookup{Tenant: "acme", IdempotencyKey: "free"}, want: []string{"shipped", "retrying"}},
		{lookup: inbox.Lookup{Tenant: "acme", IdempotencyKey: "free", Consumer: "billing"}, want: []string{"retrying"}},
		{lookup: inbox.Lookup{Tenant: "other", IdempotencyKey: "held"}},
	} {
		found, err := in.Store.Find(t.Context(), test.lookup)
		require.NoError(t, err)

		var ids []string
		for _, f := range found {
			ids = append(ids, f.MessageID)
		}
		assert.Equal(t, test.want, ids, "%+v", test.lookup)
	}
}

func TestB8_FindListsAMessageBeforeItsReusedRows(t *testing.T) {
	in := inboxfixture.New(t)
	in.Process(inboxfixture.Message{ID: "m"})
	in.Bury(inboxfixture.Message{ID: identity.ReusedID(inboxfixture.Message{ID: "m", Payload: "different"}.Key())})

	require.Equal(t, []inbox.State{inbox.StateHandled, inbox.StateDead}, in.States("m"))
}

func TestB8_FindSaysWhyAMessageIsNotRunning(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "first", OrderingKey: "k"})
	in.Accept(inboxfixture.Message{ID: "second", OrderingKey: "k"})
	require.Equal(t, "blocked", in.Find("second")[0].StateName())

	_, err := in.Store.Pause(t.Context(), inbox.Pause{Name: inboxfixture.Consumer})
	require.NoError(t, err)
	require.Equal(t, "paused", in.Find("first")[0].StateName())
}

func TestB7_OutcomesCanBeReadApartFromTheList(t *testing.T) {
	protocol := inboxtest.Protocol(storeWithOutcomes(t))

	outcomes, err := protocol.ReadOutcomes(t.Context(), []storeapi.DeadLetter{
		{Consumer: "shipping", RowID: "both"},
		{Consumer: "billing", RowID: "both"},
	})

	require.NoError(t, err)
	require.Equal(t, []storeapi.Outcome{{}, {Compensated: true, Succeeded: true}}, outcomes)
}

func TestB7_FindReportsTheSuccessThatAnEarlierReleaseHasStored(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "m"})
	exec(t, in, `INSERT OR REPLACE INTO inbox_failures (consumer, message_id, topic, attempts, last_error, had_success)
		VALUES ('billing', 'm', '', 1, 'failed', 1)`)

	require.True(t, in.Find("m")[0].Succeeded)
}
