package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// The help shows a new user how to select the database and find a message.
func TestHelpIntroducesTheProgram(t *testing.T) {
	e := environment{}
	help := e.ok(t, "--help")
	require.Contains(t, help, "export WATERMILL_INBOX_DSN=")
	require.Contains(t, help, "watermill-inbox find ID")
	require.Contains(t, help, "--table-inbox")
	find := e.ok(t, "find", "--help")
	require.Contains(t, find, "--dsn")
	require.NotContains(t, find, "--table-inbox", "cobra's template has changed: see usageTemplate")
}

// Every example in the help is a valid command line.
func TestExamplesOfTheHelpAreCommandLines(t *testing.T) {
	words := regexp.MustCompile(`"[^"]*"|\S+`)
	found := 0
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		require.NotEmpty(t, cmd.Short, cmd.CommandPath())

		for example := range strings.Lines(cmd.Example) {
			line := strings.TrimSpace(example)
			if line == "" || strings.HasPrefix(line, "#") {
				continue
			}

			args := words.FindAllString(line, -1)
			require.Equal(t, "watermill-inbox", args[0], line)

			app := &cli.App{Getenv: func(string) string { return "" }}
			of, rest, err := newRootCommand(app, new(bool)).Find(args[1:])
			require.NoError(t, err, line)
			require.False(t, of.HasSubCommands(), line)

			require.NoError(t, of.ParseFlags(rest), line)
			found++
		}

		for _, inner := range cmd.Commands() {
			check(inner)
		}
	}

	check(newRootCommand(&cli.App{}, new(bool)))
	require.Greater(t, found, 10)
}
