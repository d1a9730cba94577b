package messages

// This file reports the filter flags of a command line. [cli.MarkFilters] marks those flags, and [cli.CheckFilters]
// has validated them before a command runs.

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// warnAboutEmptyFilters tells the user of a command that only reads that an empty filter has no effect. Call it after
// validating the command line, so that a command does not first announce that it ignores a value that it rejects.
func warnAboutEmptyFilters(app *cli.App, cmd *cobra.Command) {
	for _, flag := range cli.GivenFilters(cmd) {
		if flag.Value.String() == "" {
			app.Notef("WARNING: --%s is empty, so the flag is ignored.", flag.Name)
		}
	}
}

// quoteValue returns the value of flag, in quotes if it is a string.
func quoteValue(flag *pflag.Flag) string {
	if flag.Value.Type() == "string" {
		return fmt.Sprintf("%q", flag.Value)
	}
	return flag.Value.String()
}

// describeFilters lists the filters that apply. It omits search text, because standard error is
// often a log.
func describeFilters(cmd *cobra.Command) string {
	var filters []string
	for _, flag := range cli.GivenFilters(cmd) {
		// quoteValue quotes strings, so the bare words true and false come only from a boolean flag.
		value := quoteValue(flag)
		switch {
		case flag.Name == payloadFlag, flag.Name == metadataFlag:
			filters = append(filters, fmt.Sprintf("--%s (%s search, text hidden)", flag.Name, searchKind(cmd)))
		case value == "false":
			// The filter does not apply.
		case value == "true":
			filters = append(filters, "--"+flag.Name)
		default:
			filters = append(filters, "--"+flag.Name+" "+value)
		}
	}

	return strings.Join(filters, ", ")
}

// printFilters prints the filters that apply, so that the user sees the scope of a change before confirming it. For
// --all without filters, it prints "none". It prints nothing for messages that are selected only by number or by a
// list of IDs.
func printFilters(app *cli.App, cmd *cobra.Command) {
	all, _ := cmd.Flags().GetBool("all") // false if the command has no such flag
	if filters := describeFilters(cmd); filters != "" || all {
		app.Notef("Filters: %s.", cmp.Or(filters, "none"))
	}
}
