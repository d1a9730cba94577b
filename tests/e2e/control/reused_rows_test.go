//go:build extended

package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
)

// reusedID returns the nth "reused-" ID of a message.
func reusedID(id string, n int) string {
	from, _ := identity.ReusedRange(id)
	return fmt.Sprintf("%s%013d", from, n)
}

// buryReused stores a "reused-" row as the router does, and returns its ID.
func (f inboxFixture) buryReused(rowID, uuid string) string {
	f.t.Helper()
	require.NoError(f.t, storeapi.InboxOf(f.store).Bury(f.t.Context(), inbox.Dead{
		Consumer: f.consumer, MessageID: rowID, Tenant: f.tenant, Topic: "orders", Payload: []byte(f.secret), Error: "reused", Attempts: 1,
	}, delivery.Details{UUID: uuid}))
	return rowID
}

// states returns the consumer, ID and state of each finding.
func (f inboxFixture) states(l inbox.Lookup) (states []string) {
	f.t.Helper()
	found, err := f.store.Find(f.t.Context(), l)
	require.NoError(f.t, err)
	for _, finding := range found {
		states = append(states, finding.Consumer+" "+finding.MessageID+" "+finding.StateName())
	}
	return states
}

func TestB8_F5_ReusedRowsBelongToTheOriginalID(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		audit := f
		other := f
		audit.consumer = "audit"
		other.secret = "KEPT"
		f.redeliver("m1")
		first := f.buryReused(reusedID("m1", 1), "m1")
		second := f.buryReused(reusedID("m1", 2), "a UUID that is not the ID")
		audit.buryReused(first, "m1") // audit has no inbox row, as after a purge
		foreign := other.buryReused(reusedID("m2", 1), "m1")

		own := []string{"billing m1 processed", "billing " + first + " dead", "billing " + second + " dead"}
		require.Equal(t, own, f.states(inbox.Lookup{Consumer: "billing", MessageID: "m1"}))
		require.Equal(t, []string{own[0], "audit " + first + " dead", own[1], own[2]}, f.states(inbox.Lookup{MessageID: "m1"}))
		found := f.find("m1")
		require.NotContains(t, found[0].String(), "reused-")
		require.Contains(t, found[1].String(), "this is "+first)
		require.Contains(t, found[1].String(), "a replay may repeat")

		changed, err := f.store.EditDead(t.Context(), found[2].Seq, inbox.Edit{By: "alice", Payload: []byte(f.secret + "2")})
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)
		require.ElementsMatch(t, []string{own[0], own[1], "billing " + second + " pending", "billing " + second + " edited"},
			f.states(inbox.Lookup{Consumer: "billing", MessageID: "m1"}))

		f.erase(inbox.Erasure{MessageID: "m1", Tenant: "globex"}, inbox.EraseResult{})
		f.erase(inbox.Erasure{MessageID: "m1", Consumer: "audit"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: f.errorCount(0, "name = 'audit'")})
		f.erase(inbox.Erasure{MessageID: "m1"}, inbox.EraseResult{Messages: 3, Canceled: 2, Errors: f.errorCount(0, "message_id <> '"+foreign+"'")})
		require.Empty(t, f.dump(f.secret))
		require.Equal(t, []string{own[0]}, f.states(inbox.Lookup{MessageID: "m1"}), "the IDs of the other rows contain a hash")
		require.Equal(t, []string{"billing " + foreign + " dead"}, f.states(inbox.Lookup{MessageID: "m2"}))
	})
}

func TestB8_F5_ReusedRowsOfAnEarlierRelease(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		other := f
		other.secret = "KEPT"
		former := f.buryReused(identity.FormerReusedID(inbox.Key{MessageID: "m1"}, []byte(f.secret)), "m1")
		// A MessageID function gave this message the ID m2, although its UUID is m1.
		foreign := other.buryReused(identity.FormerReusedID(inbox.Key{MessageID: "m2"}, []byte(other.secret)), "m1")

		found := f.finding("m1", inbox.StateDead)
		require.Equal(t, former, found.MessageID)
		_, err := f.store.EditDead(t.Context(), found.Seq, inbox.Edit{By: "alice", Payload: []byte(f.secret + "2")})
		require.NoError(t, err)
		require.ElementsMatch(t, []string{"billing " + former + " pending", "billing " + former + " edited"}, f.states(inbox.Lookup{MessageID: "m1"}))

		f.erase(inbox.Erasure{MessageID: "m1"}, inbox.EraseResult{Messages: 2, Canceled: 1, Errors: f.errorCount(0, "message_id = '"+former+"'")})
		require.Empty(t, f.dump(f.secret))
		f.finding(foreign, inbox.StateDead)
	})
}

func TestF5_ErasureIncludesReusedRowsBeyondTheLimitOfFind(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		for n := range 101 {
			f.buryReused(reusedID("m1", n), "m1")
		}
		require.Len(t, f.find("m1"), 100)
		f.erase(inbox.Erasure{MessageID: "m1"}, inbox.EraseResult{Messages: 101, Canceled: 101, Errors: 101})
	})
}

func TestF5_ErasureCountsMessagesWithAnUnknownTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)

		fromBroker := func(id string, confirmed bool) delivery.Details {
			details := delivery.Details{UUID: id,
				Broker:       true,
				KeyConfirmed: confirmed}
			return details
		}

		retry := func(key inbox.Key, confirmed bool) {
			_, _, err := storeapi.InboxOf(f.store).Postpone(t.Context(), delivery.Postponed{Key: key, UUID: key.MessageID, Topic: "orders", Error: "open breaker"},
				func(int) time.Duration { return time.Hour }, fromBroker(key.MessageID, confirmed))
			require.NoError(t, err)
		}

		retry(inbox.Key{Consumer: "billing", MessageID: "unknown"}, false)
		retry(inbox.Key{Consumer: "audit", MessageID: "unknown"}, false)
		require.NoError(t, storeapi.InboxOf(f.store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "dead", Topic: "orders", Error: "open breaker"}, fromBroker("dead", false)))

		retry(inbox.Key{Consumer: "billing", MessageID: "known to have none"}, true)
		retry(inbox.Key{Consumer: "billing", MessageID: "another tenant", Tenant: "globex"}, false)
		tenantless := f
		tenantless.tenant = ""
		tenantless.accept("accepted", "", time.Hour)
		retry(inbox.Key{Consumer: "billing", MessageID: "processed"}, false)
		tenantless.redeliver("processed")

		f.erase(inbox.Erasure{Tenant: "acme"}, inbox.EraseResult{Unattributed: 3})
		f.erase(inbox.Erasure{Tenant: "acme", Consumer: "audit"}, inbox.EraseResult{Unattributed: 1})
		f.erase(inbox.Erasure{Tenant: "acme", MessageID: "another tenant"}, inbox.EraseResult{})
		f.erase(inbox.Erasure{MessageID: "unknown"}, inbox.EraseResult{Messages: 2, Canceled: 2, Errors: f.errorCount(2, "message_id = 'unknown'")})
		f.erase(inbox.Erasure{Tenant: "acme"}, inbox.EraseResult{Unattributed: 1})

		// The attempt history shows the tenant, so the message is erased instead.
		f.exec(`UPDATE inbox_schema_attempts SET tenant_id = 'acme' WHERE message_id = 'dead'`)
		f.erase(inbox.Erasure{Tenant: "acme"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: 1})
		dead, err := f.store.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Empty(t, dead)
	})
}
