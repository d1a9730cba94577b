package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// tenantsByID holds the tenant of each message in the tests of DeadFilter.Tenant. Only "acme" is selected.
var tenantsByID = map[string]string{
	"acme 1":     "acme",
	"acme 2":     "acme",
	"capital":    "Acme",
	"longer":     "acme-2",
	"with space": "acme ",
	"no tenant":  "",
}

// tenantFilter checks that every method with a DeadFilter applies its Tenant, or returns an error.
func tenantFilter(t *testing.T, h StoredHarness) {
	tests := map[string]func(*testing.T, *storedBench){
		"DeadMessages":           tenantFilterSelectsDeadMessages,
		"RetryingMessages":       tenantFilterSelectsRetryingMessages,
		"FailureCountsRejectIt":  failureCountsRejectATenantFilter,
		"ListStatementsReturnIt": listStatementsReturnTheTenant,
	}

	for name, run := range tests {
		t.Run(name, func(t *testing.T) { run(t, newStoredBench(t, h.New, h.Features)) })
	}
}

// storeForEachTenant passes each message of tenantsByID to write.
func storeForEachTenant(t *testing.T, write func(context.Context, delivery.Postponed) error) {
	t.Helper()

	for id, tenant := range tenantsByID {
		p := deliveryWith(id, "payload")
		p.Key.Tenant = tenant
		require.NoError(t, write(t.Context(), p))
	}
}

// deadIDsOf returns the IDs of the dead messages that match filter.
func deadIDsOf(t *testing.T, store DeadLetters, filter inboxstore.DeadFilter) (ids []string) {
	t.Helper()

	rows, err := store.ListDead(t.Context(), filter)
	require.NoError(t, err)

	for _, row := range rows {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

func tenantFilterSelectsDeadMessages(t *testing.T, b *storedBench) {
	store := b.StoredStore.(DeadLetters)
	acme := inboxstore.DeadFilter{Tenant: "acme"}
	storeForEachTenant(t, b.tryBury)

	require.ElementsMatch(t, []string{"acme 1", "acme 2"}, deadIDsOf(t, store, acme))

	changed, err := store.ReplayAllDead(t.Context(), acme)
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 2, Changed: 2}, changed)

	changed, err = store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{Tenant: "Acme"})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

	require.ElementsMatch(t, []string{"longer", "with space", "no tenant"}, deadIDsOf(t, store, inboxstore.DeadFilter{}))
}

func tenantFilterSelectsRetryingMessages(t *testing.T, b *storedBench) {
	store := b.StoredStore.(retryQueueOperator)
	acme := inboxstore.DeadFilter{Tenant: "acme"}
	storeForEachTenant(t, b.tryPostpone)

	waiting, err := store.ListWaiting(t.Context(), acme)
	require.NoError(t, err)
	require.Len(t, waiting, 2)

	changed, err := store.RetryAllNow(t.Context(), acme)
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 2, Changed: 2}, changed)

	_, err = store.GiveUpAll(t.Context(), acme)
	require.NoError(t, err)

	dead := deadIDsOf(t, b.StoredStore.(DeadLetters), inboxstore.DeadFilter{})
	require.ElementsMatch(t, []string{"acme 1", "acme 2"}, dead)
}

func failureCountsRejectATenantFilter(t *testing.T, b *storedBench) {
	store := b.StoredStore.(*inboxstore.Store)
	acme := inboxstore.DeadFilter{Tenant: "acme"}

	_, err := store.Failing(t.Context(), acme)
	require.ErrorContains(t, err, "DeadFilter.Tenant must be empty")

	_, err = store.FailureGroups(t.Context(), acme)
	require.ErrorContains(t, err, "DeadFilter.Tenant must be empty")
}

// The console and the CLI compare the tenant themselves, so each statement of their lists must return it.
func listStatementsReturnTheTenant(t *testing.T, b *storedBench) {
	ofAcme := func(id string) delivery.Postponed {
		p := deliveryWith(id, "payload")
		p.Key.Tenant = "acme"
		return p
	}
	require.NoError(t, b.tryBury(t.Context(), ofAcme("dead")))
	require.NoError(t, b.tryPostpone(t.Context(), ofAcme("retrying")))
	b.requireHandled(t, inbox.Fresh, b.StoredStore, ofAcme("processed").Key)

	const (
		unfiltered = ""
		anyAge     = 0
		notYetDue  = true
		noSeq      = 0
		noName     = ""
		limit      = 10
	)
	future := time.Now().Add(time.Hour).UnixMicro()
	past := time.Now().Add(-time.Hour).UnixMicro()
	argsByStatement := map[string][]any{
		"list_inbox_finished":   {"dead", unfiltered, unfiltered, unfiltered, anyAge, future, noSeq, limit},
		"list_inbox_unfinished": {"accepted", unfiltered, unfiltered, unfiltered, notYetDue, past, noSeq, limit, rowformat.RetrySuffix},
		"list_inbox_failing":    {unfiltered, unfiltered, unfiltered, anyAge, future, noName, noName, limit},
		"list_inbox_processed":  {unfiltered, future, noName, noName, limit},
	}

	for name, args := range argsByStatement {
		rows, err := sqlrun.Query(t.Context(), sqlrun.New(b.work, "console.sql"), name, args, msgrow.Scan)
		require.NoError(t, err, name)
		require.Len(t, rows, 1, name)
		require.Equal(t, "acme", rows[0].Tenant, name)
	}
}
