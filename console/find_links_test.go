package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestNothingFoundLinksToTheErrorFilter(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "declined", "card #4 & <b> declined")
	b.die(t, "billing", "other", "no rate")

	page := b.find(t, " #4 & <b> declined ")

	require.Equal(t, "Nothing found.", verdict(page))
	require.Equal(t, []string{"declined"}, listedIDs(b.get(t, linkTo(page, "In the errors of the inbox"), http.StatusOK)))
	require.Empty(t, listedIDs(b.get(t, linkTo(page, "In the errors of the outbox"), http.StatusOK)))
}

func TestNothingFoundLinksToTheTenantFilter(t *testing.T) {
	b := onSQLite(t)
	for id, tenant := range map[string]string{"wanted": "customer-5", "other": "customer-50"} {
		e := outboxstore.Envelope{Topic: "orders", Tenant: tenant, Message: message.NewMessage(id, []byte("{}"))}
		_, err := b.outbox.AppendOwn(t.Context(), e)
		require.NoError(t, err)
		_, err = b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: e})
		require.NoError(t, err)
	}

	page := b.find(t, "customer-5")

	for _, box := range []string{"inbox", "outbox"} {
		list := b.get(t, linkTo(page, "As a tenant in the "+box), http.StatusOK)
		require.Equal(t, []string{"wanted"}, listedIDs(list), box)
	}
}

func TestFindLinksOnlyToFiltersThatCanHelp(t *testing.T) {
	b := onSQLite(t)
	b.dieWith(t, "a", "526")

	tooLongForATenant := b.find(t, strings.Repeat("x", inbox.MaxID+1))
	require.NotEmpty(t, linkTo(tooLongForATenant, "In the errors of the inbox"))
	require.Empty(t, linkTo(tooLongForATenant, "As a tenant in the inbox"))

	for _, path := range []string{"find?id=526", "find?id=a", "find?key=unknown", "find?id=unknown&consumer=billing"} {
		require.Empty(t, linkTo(b.get(t, path, http.StatusOK), "In the errors of the inbox"), path)
	}
}
