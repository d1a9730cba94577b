package messages

import (
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// selectionHelp ends the help of each bulk operation.
const selectionHelp = "\n\nSelect the messages by number, with filter flags, or with --all. The command changes up to\n" +
	"1,000 messages at a time. If you interrupt it, it reports how many it has changed, and you can run it again."

// withFailedFlag adds --failed to a command that also applies to messages that have never failed, and returns cmd.
// The flag sets *failed, which the command passes to its operation as failedFlag.
func withFailedFlag(failed *bool, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(failed, "failed", false,
		"limit the selection to messages that have failed since they were stored, replayed or requeued")
	cli.MarkFilters(cmd.Flags(), "failed")
	return cmd
}

// withEmptyFiltersRejected makes cmd reject a filter flag with an empty value, adds that rule to its help, and returns
// cmd. It replaces cmd.Args, which cobra calls before RunE. Other commands ignore such a filter with a warning. If a
// deletion did that, an unset variable in a script would remove more than was intended.
func withEmptyFiltersRejected(cmd *cobra.Command) *cobra.Command {
	cmd.Long += "\n\nAn empty filter is rejected, because an unset variable in a script would widen the deletion."
	cmd.Args = func(cmd *cobra.Command, _ []string) error { return rejectEmptyFilters(cmd) }
	return cmd
}

// validateSelection requires message numbers (seqs), a filter or --all. Numbers cannot be combined with the other
// two. filters names the command's filter flags, of which the errors suggest the first. A filter with an empty value
// does not count, because it would select every message.
func validateSelection(cmd *cobra.Command, filters []string, seqs []int64, all bool) error {
	filtered := false
	emptyFilter := ""
	for _, name := range filters {
		if !cmd.Flags().Changed(name) {
			continue
		}

		if cmd.Flags().Lookup(name).Value.String() == "" {
			emptyFilter = name
		} else {
			filtered = true
		}
	}

	nothingSelected := len(seqs) == 0 && !filtered && !all
	switch {
	case nothingSelected && emptyFilter != "": // an unset variable in a script would select everything
		return cli.Usagef("--%s is empty; set a value, or use --all to select all messages", emptyFilter)
	case len(seqs) > 0 && (filtered || all):
		return cli.Usagef("message numbers cannot be combined with filters or --all")
	case nothingSelected && cmd.Flags().Changed("failed"):
		return cli.Usagef("--failed only narrows a selection; add --all, --%s or message numbers", filters[0])
	case nothingSelected:
		return cli.Usagef("no messages selected; specify message numbers, a filter such as --%s, or --all; see %s --help",
			filters[0], cmd.CommandPath())
	}

	return nil
}
