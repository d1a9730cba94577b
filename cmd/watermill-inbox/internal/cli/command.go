package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// errUsage marks an error of the command line.
var ErrUsage = errors.New("usage")

func Usagef(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...))
}

// errFindings ends a command whose output has said already what is wrong.
var ErrReported = errors.New("something is wrong")

// group is a command that only holds others. Without one of them it is a usage error, where cobra
// would show the help and call that success. An argument is not repeated: it may be a connection string.
func Group(name, short string) *cobra.Command {
	return &cobra.Command{Use: name, Short: short, Args: cobra.ArbitraryArgs, RunE: func(cmd *cobra.Command, args []string) error {
		path := cmd.CommandPath()
		cmd.SuggestionsMinimumDistance = 2
		if len(args) == 0 {
			return Usagef("say what to do; see %s --help", path)
		}
		if suggestions := cmd.SuggestionsFor(args[0]); len(suggestions) > 0 {
			return Usagef("there is no such command; did you mean %s %s?", path, suggestions[0])
		}
		return Usagef("there is no such command; see %s --help", path)
	}}
}

// noArgs refuses arguments without repeating them: one may be a connection string that belongs to --dsn.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usagef("%s takes no argument; a connection string belongs to --dsn or %s", cmd.CommandPath(), EnvName("dsn"))
	}
	return nil
}

// examples are command lines, each with what it is for.
func Examples(lines ...string) string {
	width := 0
	for i := 0; i < len(lines); i += 2 {
		width = max(width, len(lines[i]))
	}
	var text strings.Builder
	for i := 0; i < len(lines); i += 2 {
		_, _ = fmt.Fprintf(&text, "  watermill-inbox %-*s   %s\n", width, lines[i], lines[i+1])
	}
	return strings.TrimSuffix(text.String(), "\n")
}
