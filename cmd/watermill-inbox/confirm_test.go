package main

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// At a terminal, a destructive command asks for confirmation and accepts only the full word "yes".
func TestConfirmAsksAtATerminal(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 1)
	answer := func(text string, interactive bool) (code int, stderr string) {
		var out, failures bytes.Buffer
		app := &cli.App{
			Stdin: strings.NewReader(text), Interactive: interactive, Stdout: &out, Stderr: &failures,
			Getenv: func(name string) string { return e[name] },
		}
		return run(t.Context(), app, []string{"outbox", "discard", "--all"}), failures.String()
	}
	for _, no := range []string{"", "\n", "y\n", "no\n", "yess\n"} {
		code, stderr := answer(no, true)
		require.Equal(t, exitUsage, code)
		require.Contains(t, stderr, "This will permanently delete 1 dead message (number 1).")
		require.Contains(t, stderr, "Type yes")
	}
	code, stderr := answer("yes\n", false)
	require.Equal(t, exitUsage, code, "what comes through a pipe is no answer")
	require.NotContains(t, stderr, "Type yes")
	require.Len(t, seqs(e.json(t, "outbox", "list")), 1)

	code, _ = answer("yes\n", true)
	require.Equal(t, exitOK, code)
	require.Empty(t, seqs(e.json(t, "outbox", "list")))
}

// Ctrl-C ends a command that waits for an answer.
func TestConfirmEndsWithItsContext(t *testing.T) {
	e := migrated(t)
	e.deadOutbox(t, "orders", 1)
	stdin, terminal := io.Pipe()
	defer terminal.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var stderr safeBuffer
	app := &cli.App{Stdin: stdin, Interactive: true, Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
	done := make(chan int, 1)
	go func() { done <- run(ctx, app, []string{"outbox", "discard", "--all"}) }()
	require.Eventually(t, func() bool { return strings.Contains(stderr.String(), "Type yes") }, wait, wait/3000)
	cancel()
	require.Equal(t, exitUsage, <-done)
	require.Len(t, seqs(e.json(t, "outbox", "list")), 1)
}
