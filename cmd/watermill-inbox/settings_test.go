package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A flag overrides its environment variable, which overrides the file. All commands can share one file.
func TestSettingsComeFromFlagsVariablesAndAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "forward.yaml")
	write := func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o600)) }
	e := migrated(t)
	database := e["WATERMILL_INBOX_DSN"]
	write("dsn: " + database + "\namqp-url: amqp://127.0.0.1:1/\nbatch: 20\nkeep-dead: 7d\n")
	delete(e, "WATERMILL_INBOX_DSN")
	e.ok(t, "--config", file, "stats")
	e["WATERMILL_INBOX_CONFIG"] = file
	e.ok(t, "stats")

	e["WATERMILL_INBOX_DSN"] = filepath.Join(t.TempDir(), "other.db")
	require.Equal(t, exitFailed, e.run(t, "stats").code)

	e.ok(t, "stats", "--dsn", database)

	for text, fault := range map[string]string{
		"exchnge: x\nbatch: 1": `unknown setting "exchnge"`,
		"batch: hunter2":       "batch in " + file + ", line 1, is invalid; use an integer",
		"yes: true":            "unknown setting",
	} {
		write(text)
		r := e.run(t, "forward")
		require.Equal(t, exitUsage, r.code, text)
		require.Contains(t, r.stderr, fault)
		require.NotContains(t, r.stderr, "hunter")
	}
}

// A database error names the command that fixes or diagnoses it.
func TestFailuresLeadToCheck(t *testing.T) {
	e := environment{"WATERMILL_INBOX_DSN": filepath.Join(t.TempDir(), "empty.db")}
	require.NoError(t, os.WriteFile(e["WATERMILL_INBOX_DSN"], nil, 0o600))

	for _, args := range [][]string{{"stats"}, {"inbox", "list"}, {"outbox", "show", "1"}, {"forward", "--amqp-url", "amqp://127.0.0.1:1/"}} {
		r := e.run(t, args...)
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "watermill-inbox migrate up", "%v", args)
	}

	e["WATERMILL_INBOX_DSN"] = "postgres://127.0.0.1:1/x"
	require.Contains(t, e.run(t, "migrate", "up").stderr, "run: watermill-inbox check")
}
