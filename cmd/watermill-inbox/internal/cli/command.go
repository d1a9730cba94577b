package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// ErrUsage marks an invalid command line or setting. The program exits with code 2 for such an error, which tells a
// script that nothing was changed.
var ErrUsage = errors.New("usage")

// Usagef returns a formatted error that wraps ErrUsage.
func Usagef(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...))
}

// ErrReported fails a command that has already printed the reason. The program exits with code 1 and prints nothing
// more.
var ErrReported = errors.New("command failed")

// Group returns a command that only holds subcommands. A missing or unknown subcommand is a usage
// error, whereas cobra would print the help and succeed. The error omits the argument, which may be
// a connection string.
func Group(name, short string) *cobra.Command {
	return &cobra.Command{Use: name, Short: short, Args: cobra.ArbitraryArgs, RunE: rejectSubcommand}
}

// rejectSubcommand runs when the arguments of a group name none of its subcommands.
func rejectSubcommand(cmd *cobra.Command, args []string) error {
	path := cmd.CommandPath()

	// Suggest commands that are at most two edits away. That is cobra's default, but SuggestionsFor does not apply it.
	cmd.SuggestionsMinimumDistance = 2

	if len(args) == 0 {
		return Usagef("missing command; see %s --help", path)
	}

	if suggestions := cmd.SuggestionsFor(args[0]); len(suggestions) > 0 {
		return Usagef("unknown command; did you mean %s %s?", path, suggestions[0])
	}

	return Usagef("unknown command; see %s --help", path)
}

// NoArgs rejects positional arguments. The error omits them, because they may include a connection
// string meant for --dsn.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usagef("%s takes no arguments; to pass a connection string, use --dsn or %s",
			cmd.CommandPath(), EnvName("dsn"))
	}
	return nil
}

// Examples formats pairs of command line and description for the help. Each description becomes a
// shell comment above its command line.
func Examples(lines ...string) string {
	var examples []string
	for i := 0; i < len(lines); i += 2 {
		examples = append(examples, fmt.Sprintf("  # %s\n  watermill-inbox %s", lines[i+1], lines[i]))
	}
	return strings.Join(examples, "\n\n")
}
