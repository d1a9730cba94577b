package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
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
