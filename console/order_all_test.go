package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheValueOneSelectsAllMessages(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "kept", "declined")

	for _, value := range []string{"0", "false"} {
		page := b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "discard", "all", value)
		require.Contains(t, page, "No message is selected", value)
	}

	require.Equal(t, []string{"kept"}, listedIDs(b.get(t, "inbox?state=dead", http.StatusOK)))
}
