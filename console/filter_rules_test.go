package console_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var filterNames = []string{"consumer", "topic", "tenant", "error", "group", "older", "from", "to", "payload", "metadata"}

func TestRepeatedFilterIsRejected(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "paid", "declined")

	for _, name := range append([]string{"state"}, filterNames...) {
		b.requireRejected(t, name+"=1h&"+name+"=2h", "at most once")
	}
}

func TestBlankFilterIsRejected(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "paid", "card declined")

	for _, name := range []string{"consumer", "topic", "tenant", "error", "group", "older", "from", "to"} {
		b.requireRejected(t, name+"=+", "empty except for white space")
	}
}

func TestEmptyFilterIsRejectedInAnActionButNotInAList(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "paid", "declined")

	for _, name := range filterNames {
		order := "box=inbox&action=replay&all=1&" + name + "="

		require.Contains(t, b.get(t, "confirm?"+order, http.StatusBadRequest), "is empty", name)
		require.Contains(t, b.ask(t, b.form(t, "change", order), http.StatusBadRequest), "is empty", name)
		require.Equal(t, []string{"paid"}, listedIDs(b.get(t, "inbox?"+name+"=", http.StatusOK)), name)
	}
}

// storeForTenants gives the tenants "ours" and "theirs" a message in each box, whose ID is the tenant's name. It then
// updates the rows with the SQL assignments in set.
func (b *bench) storeForTenants(t *testing.T, due time.Time, set string) {
	t.Helper()

	for _, tenant := range []string{"ours", "theirs"} {
		e := outboxstore.Envelope{Topic: "orders", Tenant: tenant, Message: message.NewMessage(tenant, []byte("526")), DueAt: due}
		_, err := b.outbox.AppendOwn(t.Context(), e)
		require.NoError(t, err)
		_, err = b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: e})
		require.NoError(t, err)
	}

	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		_, err := b.db.Exec("UPDATE " + table + " SET " + set)
		require.NoError(t, err)
	}
}

func TestTenantFilterNarrowsListsAndActions(t *testing.T) {
	const dead = "state = 'dead', last_error = 'no rate', finished_at = due_at"
	const failed = "rejections = 1, last_error = 'no rate'"

	for _, c := range []struct {
		name, box, state, action, set, search string
	}{
		{name: "replay", box: "inbox", state: "dead", action: "replay", set: dead},
		{name: "replay with a search", box: "inbox", state: "dead", action: "replay", set: dead, search: "&payload=526"},
		{name: "discard", box: "inbox", state: "dead", action: "discard", set: dead},
		{name: "give up", box: "inbox", state: "retrying", action: "give-up", set: failed},
		{name: "cancel", box: "inbox", state: "scheduled", action: "cancel", set: "rejections = 0"},
		{name: "requeue", box: "outbox", state: "dead", action: "replay", set: dead},
		{name: "publish now", box: "outbox", state: "scheduled", action: "retry", set: "rejections = 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			onEach(t, func(t *testing.T, b *bench) {
				due := time.Now().Add(time.Hour)
				if c.state == "dead" {
					due = time.Now().Add(-time.Hour)
				}
				b.storeForTenants(t, due, c.set)
				if c.box == "inbox" && c.state == "dead" { // a dead message has no deduplication record
					_, err := b.db.Exec("DELETE FROM inbox_messages")
					require.NoError(t, err)
				}
				filter := "state=" + c.state + "&tenant=ours" + c.search

				require.Equal(t, []string{"ours"}, b.listed(t, c.box+"?"+filter))
				require.Equal(t, []string{"ours"}, b.listed(t, c.box+"?state=any&tenant=ours"))

				order := "all=1&box=" + c.box + "&action=" + c.action + "&" + filter
				require.Contains(t, b.get(t, "confirm?"+order, http.StatusOK), "<strong>1</strong> message in the "+c.box)

				// The form has no confirmed numbers, so only the filter protects the other tenant.
				b.ask(t, b.form(t, "change", order+"&count=1"), http.StatusOK)
				require.Equal(t, []string{"theirs"}, b.listed(t, c.box+"?state="+c.state))
			})
		})
	}
}

func TestFailuresPageRejectsTheTenantFilter(t *testing.T) {
	b := onSQLite(t)

	require.Contains(t, b.get(t, "failures?tenant=ours", http.StatusBadRequest), "does not support the filter")
}
