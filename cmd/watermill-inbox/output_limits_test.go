package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Other programs can write rows that exceed the library's limits.
func TestD6_StoredTextCannotInflateTheOutput(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 20)
	id := strings.Repeat("x", 20_000)
	lines := strings.Repeat("\n", 20_000)
	e.exec(t, "UPDATE outbox_messages SET message_id = '"+id+"', last_error = 'failed"+lines+"' WHERE seq = 1")

	list := e.ok(t, "outbox", "list", "--state", "dead")
	require.Less(t, len(list), 16<<10, "every row is padded to the widest cell")
	require.Contains(t, list, "x…")

	details := e.ok(t, "outbox", "show", "1")
	require.Less(t, len(details), 32<<10, "every line is indented")
	require.Contains(t, details, id)
	require.Contains(t, details, "--json")
	require.Equal(t, "failed"+lines, e.json(t, "outbox", "show", "1")["last_error"])
}
