package messages

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// rescheduleCommand returns "inbox reschedule" or "outbox reschedule", which changes the due time of messages. The code
// calls a reschedule or a cancellation an amendment. Both commands share the flags of amendmentSelection, and
// cancelOrReschedule, which selects the messages, asks for confirmation and changes them.
func rescheduleCommand(app *cli.App, b messageBox) *cobra.Command {
	var s amendmentSelection

	cmd := &cobra.Command{
		Use:   "reschedule [NUMBER...]",
		Short: "Change the due time of pending or scheduled messages",
		Long: `Change the due time of messages with --at or --in. A time in the past means now. A message keeps its
position in its ordering key, so later messages with that key wait for it.` + b.amendHelp(),
		Example: cli.Examples(
			b.name+" reschedule 17 --in 2h", "Make message number 17 due two hours from now",
			b.name+" reschedule --id timeout-4711 --at 2030-03-02T10:00:00+01:00", "Set the due time of a message by its ID",
		),
	}

	s.addFlags(cmd, b)
	at := cmd.Flags().String("at", "", "new due time, with a time zone, such as 2030-03-02T10:00:00Z")
	var delay time.Duration
	config.DurationVar(cmd.Flags(), &delay, "in", 0,
		"new due time as a delay from the database's time before the prompt, such as 90m or 7d; 0 means now")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("at") == cmd.Flags().Changed("in") {
			return cli.Usagef("specify either --at or --in; see %s --help", cmd.CommandPath())
		}

		due := timeutil.Time{Offset: delay}
		if cmd.Flags().Changed("at") {
			var err error
			due, err = parseTimeFlag("--at", *at, timeutil.ParseDue)
			if err != nil {
				return err
			}
		}

		// cancelOrReschedule resolves due with the database's time, so that a delay does not depend on this machine's
		// clock.
		return cancelOrReschedule(cmd, args, app, b, s, due.Resolve)
	}

	return app.WithYesFlag(cmd)
}
