package messages

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// selectionHelp ends the help of each bulk operation.
const selectionHelp = "\n\nSelect the messages by number, with filter flags, or with --all. The command changes up to\n" +
	"1,000 messages at a time. If you interrupt it, it reports how many it has changed, and you can run it again."

// operationCommand returns a command that applies o to the messages of b that its numbers or filters select.
func operationCommand(app *cli.App, b messageBox, use, short, long string, o operation) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long + selectionHelp}
	filter := b.addFilterFlags(cmd)
	query := addSearchFlags(cmd)
	all := cmd.Flags().Bool("all", false, "select all messages that this command applies to")

	var onlyFailed bool
	if o.hasFailedFlag {
		cmd.Flags().BoolVar(&onlyFailed, "failed", false,
			"limit the selection to messages that have failed since they were stored, replayed or requeued")
		cli.MarkFilters(cmd.Flags(), "failed")
	}

	included := func() []msgstate.Risk { return nil }
	if o.hasIncludeFlags {
		included = addIncludeFlags(cmd)
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		if err := validateSelection(cmd, b.nameKind, seqs, *all); err != nil {
			return err
		}

		o.order.Seqs = seqs
		o.order.Filter = filter()
		o.order.Included = included()
		if onlyFailed {
			o.order.Filter.State = stateRetrying
			o.requiredState = stateRetrying
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			warnAboutConsumerFilter(ctx, app, db, o.order.Filter.Consumer)

			o.order.Box = b.open(db)
			return runOperation(ctx, app, db, cmd, o, newSearcher(app, b, o.order.Box, *query))
		})
	}

	return app.WithYesFlag(cmd)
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
