package messages

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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

// validateSelection requires message numbers (seqs), a filter or --all. Numbers cannot be combined with the other
// two. The errors suggest the filter flag named suggested.
func validateSelection(cmd *cobra.Command, suggested string, seqs []int64, all bool) error {
	selects := func(flag *pflag.Flag) bool { return flag.Name != "failed" }
	filtered := slices.ContainsFunc(cli.GivenFilters(cmd), selects)

	nothingSelected := len(seqs) == 0 && !filtered && !all
	switch {
	case len(seqs) > 0 && (filtered || all):
		return cli.Usagef("message numbers cannot be combined with filters or --all")
	case nothingSelected && cmd.Flags().Changed("failed"):
		return cli.Usagef("--failed only narrows a selection; add --all, --%s or message numbers", suggested)
	case nothingSelected:
		return cli.Usagef("no messages selected; specify message numbers, a filter such as --%s, or --all; see %s --help",
			suggested, cmd.CommandPath())
	}

	return nil
}
