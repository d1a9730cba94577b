package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// An edit replays a dead message with a new payload or metadata. The original version stays readable.
func TestB10_Edit(t *testing.T) {
	e := migrated(t)
	e["USER"] = "ann"
	e.deadInbox(t, "billing", 1)
	file := filepath.Join(t.TempDir(), "payload.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"rate":1}`), 0o600))

	r := e.run(t, "inbox", "edit", "1", "--payload", file)
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "replay message 1 (ID billing-0) with a new payload of 10 bytes, and record ann as the editor")
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0},
		e.json(t, "inbox", "edit", "1", "--yes", "--payload", file, "--metadata", "checked=yes, twice", "--without", "k"))

	found := e.json(t, "find", "billing-0")["findings"].([]any)
	require.Len(t, found, 2)

	copied := found[1].(map[string]any)
	if copied["state"] != "edited" {
		copied = found[0].(map[string]any)
	}

	require.Equal(t, "ann", copied["by"])
	show := e.json(t, "inbox", "show", fmt.Sprint(copied["seq"]), "--payload")
	require.Equal(t, "edited ann secret body", fmt.Sprint(show["state"], " ", show["by"], " ", show["payload"]))
	require.Equal(t, map[string]any{"k": "v"}, show["metadata"])
	require.Contains(t, e.ok(t, "inbox", "show", fmt.Sprint(copied["seq"])), "edited by")
	require.Equal(t, exitFailed, e.run(t, "inbox", "edit", "1", "--yes", "--payload", file).code, "it is not dead any more")

	e.deadOutbox(t, "orders", 1)
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0}, e.json(t, "outbox", "edit", "1", "--yes", "--metadata", "a=b", "--by", "bob"))
	require.Empty(t, seqs(e.json(t, "outbox", "list", "--state", "forwarded")), "nothing was published")

	was := seqs(e.json(t, "outbox", "list", "--state", "edited"))
	require.Len(t, was, 1)

	show = e.json(t, "outbox", "show", fmt.Sprint(was[0]))
	require.Equal(t, "edited orders bob refused by orders", fmt.Sprint(show["state"], " ", show["topic"], " ", show["by"], " ", show["last_error"]))
	require.Contains(t, e.ok(t, "outbox", "list"), "edited by bob; original error: refused by orders")

	for _, args := range [][]string{{}, {"--payload", "no such file"}, {"--payload", "-"}, {"--metadata", "a"}} {
		require.Equal(t, exitUsage, e.run(t, append([]string{"inbox", "edit", "1"}, args...)...).code, "%q", args)
	}

	delete(e, "USER")
	e.deadOutbox(t, "refunds", 1)
	dead := e.json(t, "outbox", "list", "--state", "dead")["messages"].([]any)
	require.Len(t, dead, 1)
	require.Equal(t, map[string]any{"asked": 1.0, "changed": 1.0},
		e.json(t, "outbox", "edit", fmt.Sprint(dead[0].(map[string]any)["seq"]), "--yes", "--metadata", "a=b"), "the process has a user all the same")
}
