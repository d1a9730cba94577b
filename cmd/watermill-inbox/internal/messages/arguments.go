package messages

// This file parses the arguments and flag values that several commands share.

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// parseSeqs parses arguments as message numbers. Its errors give an argument's position instead of its text, which
// may be a misplaced connection string.
func parseSeqs(args []string) ([]int64, error) {
	seqs := make([]int64, len(args))
	for i, arg := range args {
		n, err := strconv.ParseInt(arg, 10, 64)
		if err != nil || n < 1 {
			return nil, cli.Usagef("argument %d is not a message number; use \"list\" or \"watermill-inbox find ID\" to look up the number",
				i+1)
		}

		seqs[i] = n
	}

	return seqs, nil
}

// requireOneNumber requires one argument. The error omits the arguments, which may be secrets.
func requireOneNumber(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("%s requires exactly one message number", cmd.CommandPath())
	}
	return nil
}

// textProblem describes why value cannot be an ID, tenant, consumer or topic, or returns "".
func textProblem(value string) string {
	if value == "" {
		return "is empty; set a value, or omit the flag"
	}
	return inbox.TextFault(value, inbox.MaxID)
}

// parseTimeFlag parses text, the value of the named flag, with one of the parsers of package timeutil.
func parseTimeFlag(flag, text string, parse func(string) (timeutil.Time, error)) (timeutil.Time, error) {
	t, err := parse(text)
	if err != nil {
		return timeutil.Time{}, cli.Usagef("%s %q is invalid: %w", flag, render.Clean(text, render.MaxQuoted), err)
	}

	return t, nil
}
