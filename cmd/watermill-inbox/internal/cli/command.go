package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// ErrUsage marks an invalid command line or setting.
var ErrUsage = errors.New("usage")

// Usagef returns a formatted error that wraps ErrUsage.
func Usagef(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...))
}

// ErrReported fails a command that has already printed the reason.
var ErrReported = errors.New("something is wrong")

// Group returns a command that only holds subcommands. A missing or unknown subcommand is a usage error, whereas cobra
// would print the help and succeed. The error omits the argument, which may be a connection string.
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

// NoArgs rejects positional arguments. The error omits them, because they may include a connection string meant for
// --dsn.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usagef("%s takes no argument; a connection string belongs to --dsn or %s", cmd.CommandPath(), EnvName("dsn"))
	}
	return nil
}

// Examples formats pairs of command line and description for the help.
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
