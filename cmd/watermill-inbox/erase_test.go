package main

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

func TestF5_EraseListsWhatItCancels(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 1)
	e.exec(t, `UPDATE outbox_messages SET tenant_id = 'acme'`)
	e.schedule(t, "ledger", "booking")

	lines := func(verb string) string {
		return verb + `: unfinished message "booking" of consumer "ledger"` + "\n" +
			verb + `: unfinished message "booking" in outbox topic "ledger"` + "\n" +
			verb + `: dead message "orders-0" in outbox topic "orders"` + "\n"
	}

	e.expect(t, "erase --tenant acme --dry-run", exitOK, lines("would cancel"), "add --finished-only")
	e.expect(t, "erase --tenant acme", exitUsage, lines("would cancel"), "you are asked again")

	canceled := e.json(t, "erase", "--tenant", "acme", "--dry-run")["canceled"]
	require.Len(t, canceled, 3)
	require.Contains(t, canceled, map[string]any{"topic": "orders", "message_id": "orders-0", "seq": 1.0, "state": "dead"})

	e.expect(t, "erase --tenant acme -y", exitOK, lines("canceled"), `The data of tenant "acme" was erased.`)
}

func TestF5_EraseFinishedOnlyReportsWhatRemains(t *testing.T) {
	e := migrated(t)
	e.schedule(t, "ledger", "booking", "done")
	e.expect(t, "inbox cancel --id done -y", exitOK)
	e.expect(t, "outbox cancel --id done -y", exitOK)

	e.expect(t, "erase --tenant acme --finished-only -y", exitOK,
		`spared: unfinished message "booking" of consumer "ledger"`,
		`spared: unfinished message "booking" in outbox topic "ledger"`,
		"was erased, except for the spared messages",
		`target="tenant=acme finished-only"`)
	require.Contains(t, e.ok(t, "find", "done"), "erased")
	require.NotRegexp(t, "erased|canceled", e.ok(t, "find", "booking"))

	repeated := e.json(t, "erase", "--tenant", "acme", "--finished-only", "-y")
	require.Len(t, repeated["spared"], 2)
	require.NotContains(t, repeated, "canceled")
	require.Equal(t, map[string]any{"messages": 0.0, "canceled": 0.0, "errors": 0.0, "spared": 1.0}, repeated["inbox"])

	e.expect(t, "erase --id booking --finished-only -y", exitOK, "Only spared messages matched")
}

// terminalAnswers is a terminal that calls the next function for each answer.
type terminalAnswers []func() string

func (a *terminalAnswers) Read(p []byte) (int, error) {
	next := (*a)[0]
	*a = (*a)[1:]
	return copy(p, next()+"\n"), io.EOF
}

func TestF5_EraseAsksAgainIfWorkArrivesDuringThePrompt(t *testing.T) {
	for secondAnswer, wantCode := range map[string]int{"yes": exitOK, "no": exitUsage} {
		t.Run(secondAnswer, func(t *testing.T) {
			e := migrated(t)
			e.schedule(t, "ledger", "listed")
			answers := terminalAnswers{
				func() string {
					e.schedule(t, "ledger", "late")
					return "yes"
				},
				func() string { return secondAnswer },
			}
			var stderr bytes.Buffer
			app := &cli.App{Stdin: &answers, StdinIsTerminal: true, Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}

			code := run(t.Context(), app, []string{"erase", "--tenant", "acme"})

			require.Equal(t, wantCode, code, stderr.String())
			require.Empty(t, answers)
			require.Contains(t, stderr.String(), `would cancel: unfinished message "late" of consumer "ledger"`)
			for _, id := range []string{"listed", "late"} {
				require.Equal(t, secondAnswer == "yes", strings.Contains(e.ok(t, "find", id), "erased"), id)
			}
		})
	}
}
