package messages

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file implements erase, which removes the payloads, metadata and error texts of messages from the inbox and the
// outbox. [operator.Eraser] has the rules, and erase_output.go prints its reports.

// EraseCommand returns the erase command.
func EraseCommand(app *cli.App) *cobra.Command {
	var e inbox.Erasure
	cmd := &cobra.Command{
		Use:   "erase",
		Short: "Erase the data of a message or a tenant",
		Long: `Erase the payloads, metadata and error texts of messages in the inbox and the outbox, in every state.
IDs, tenants and idempotency keys are kept, so duplicates are still skipped. A processed message
without stored data is not counted, but is marked as erased, so that it is also skipped after inbox forget.

Erasing cancels every selected message that is unfinished or dead. Such a message is never delivered
and cannot be replayed. The dry run, the prompt and the result list these messages. --finished-only
spares them instead, with all of their data. Repeat the command after they have finished.

Select the messages with --id, --tenant or both. With only --consumer, the outbox is not changed.
With only --topic, the inbox is not changed.

--tenant also erases the inbox's copies of the tenant's outbox messages, unless only one of --consumer
and --topic is set. It does not find other messages that were stored without a tenant. It counts
the unfinished or dead inbox messages whose tenant is not yet known. Repeat the command after these
have run, or erase them with --id.

--id also erases the reused- rows that hold other payloads with that ID.

Stop the producers of the messages first. If further unfinished or dead messages arrive while the
prompt is open, the command asks again. With --yes, it cancels whatever it finds. A message that
arrives during the erasure can be canceled or missed.

It is safe to repeat the command. The result lists what it does not reach, such as the broker, logs
and backups. The command fails if PostgreSQL's row-level security can hide rows from its role.

The command exits with code 1 if the erasure is incomplete: after an error, or if it has skipped
possible copies or messages with an unknown tenant. A dry run only reports such messages. The command
also exits with code 1 if --id matches no message. A tenant without data is not an error, and neither
are spared messages.`,
		Example: cli.Examples(
			"erase --tenant acme --dry-run", "Count the data of a tenant, and list what erasing cancels",
			"erase --tenant acme", "Erase it",
			"erase --tenant acme --finished-only", "Erase it, except for unfinished and dead messages",
			"erase --id order-4711 --consumer billing", "Erase one consumer's copy of a message",
		),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef("erase takes no arguments; select the messages with --id or --tenant")
			}
			return nil
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&e.MessageID, "id", "", "erase the messages with this ID (not a message number)")
	flags.StringVar(&e.Tenant, "tenant", "", "erase the messages of this tenant")
	flags.StringVar(&e.Consumer, "consumer", "", "erase only in this inbox consumer, and in --topic if that is set")
	flags.StringVar(&e.Topic, "topic", "", "erase only in this outbox topic, and in --consumer if that is set")
	flags.BoolVar(&e.FinishedOnly, "finished-only", false, "spare unfinished and dead messages instead of canceling them")
	cli.MarkFilters(flags, "id", "tenant", "consumer", "topic", "finished-only")
	flags.BoolVar(&e.DryRun, "dry-run", false, "count the data, and change nothing")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		selectors, err := describeErasureFlags(cmd, e)
		if err != nil {
			return err
		}
		if e.MessageID == "" && e.Tenant == "" {
			return cli.Usagef("no messages selected; specify --id or --tenant; see watermill-inbox erase --help")
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			printFilters(app, cmd)
			if !operator.ErasureIncludesOutbox(e) {
				app.Notef("The outbox is not included, because --consumer is set without --topic.")
			}
			if !operator.ErasureIncludesInbox(e) {
				app.Notef("The inbox is not included, because --topic is set without --consumer.")
			}

			return runErasure(ctx, app, operator.Eraser{Inbox: db.Inbox, Outbox: db.Outbox}, e, selectors)
		})
	}

	return app.WithYesFlag(cmd)
}

// describeErasureFlags validates the flags that select messages. It returns them as text such as
// "id=order-4711 consumer=billing", for the prompt and the audit line.
func describeErasureFlags(cmd *cobra.Command, e inbox.Erasure) (string, error) {
	var selectors []string
	for _, name := range []string{"id", "tenant", "consumer", "topic"} {
		if !cmd.Flags().Changed(name) {
			continue
		}

		value := cmd.Flags().Lookup(name).Value.String()
		if problem := textProblem(value); problem != "" {
			return "", cli.Usagef("--%s %s", name, problem)
		}

		selectors = append(selectors, name+"="+value)
	}

	if e.FinishedOnly {
		selectors = append(selectors, "finished-only")
	}

	return strings.Join(selectors, " "), nil
}

// runErasure runs the dry run of e. Unless e asks for no more, it then has the erasure confirmed, runs it, and writes
// the audit line. selectors describes e for the prompt and the audit line.
func runErasure(ctx context.Context, app *cli.App, eraser operator.Eraser, e inbox.Erasure, selectors string) error {
	report := eraser.DryRun(ctx, e)
	if err := report.Err(); err != nil {
		return fmt.Errorf("nothing was erased: %w", err)
	}

	if e.DryRun {
		return finishErasure(app, report)
	}

	if !report.MayChangeData() {
		// A script that lacks --yes must fail now, and not only on the day when there is data.
		if err := app.RequireYesOrTerminal(); err != nil {
			return err
		}

		report.Erasure.DryRun = false // there is nothing to do, so this is the result of the erasure
		return finishErasure(app, report)
	}

	report, err := confirmAndErase(ctx, app, eraser, report, selectors)
	if err != nil {
		return err
	}

	// The audit line is written also after an error, because the work that was done until then remains.
	app.Audit("erase", selectors, report.Total().Messages)
	return finishErasure(app, report)
}

// confirmAndErase has the user confirm dryRun, and returns the report of the erasure. If it returns an error, nothing
// was erased.
func confirmAndErase(
	ctx context.Context, app *cli.App, eraser operator.Eraser, dryRun operator.ErasureReport, selectors string,
) (operator.ErasureReport, error) {
	for {
		printErasurePrompt(app, dryRun)
		if err := app.Confirm(ctx, "permanently erase the data that matches %q", selectors); err != nil {
			return operator.ErasureReport{}, err
		}
		if app.Yes {
			return eraser.Erase(ctx, dryRun.Erasure), nil
		}

		report := eraser.EraseConfirmed(ctx, dryRun.Erasure, dryRun.Confirmation())
		if !report.Erasure.DryRun {
			return report, nil
		}
		if err := report.Err(); err != nil {
			return operator.ErasureReport{}, fmt.Errorf("nothing was erased: %w", err)
		}

		// More messages would be canceled than the user has seen.
		dryRun = report
	}
}

// finishErasure prints the final report, and returns the error that sets the exit code.
func finishErasure(app *cli.App, r operator.ErasureReport) error {
	if err := printErasure(app, r); err != nil {
		return err
	}

	switch {
	case errors.Is(r.Err(), inbox.ErrErasureIncomplete): // its text has the remedy
		return r.Err()
	case r.Err() != nil:
		return fmt.Errorf("the erasure is incomplete; run the command again: %w", r.Err())
	case r.HasUnknownID():
		app.Notef("To look up an ID, run: watermill-inbox find ID")
		return cli.ErrReported
	case !r.IsComplete() && !r.Erasure.DryRun:
		return cli.ErrReported
	}

	return nil
}
