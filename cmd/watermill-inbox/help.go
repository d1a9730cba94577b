package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

func init() { cobra.EnableCommandSorting = false } // list commands in the order they are added

// introduction is the root help text. It assumes no knowledge of the library.
const introduction = `Inspect and manage the messages of a service that uses the watermill-inbox library.

The inbox tracks the messages that the service receives. Each handler has a consumer name, and a
message has a separate state for each consumer. A consumer skips a message that it has already
processed, as long as the record of that message is retained. The outbox stores the messages that
the service publishes.

Message states:
  pending     stored and due, but not yet claimed by a process
  blocked     waits for an earlier message with the same ordering key
  paused      waits until its consumer or topic is resumed
  scheduled   stored with a future due time, and has not failed
  running     being handled or published
  retrying    has failed and will be delivered again
  dead        has failed permanently or exhausted its attempts
  processed   the handler's transaction has committed (inbox)
  published   the broker has accepted the message (outbox)
  canceled    withdrawn by cancel or erase, and not delivered again

To get started, set the connection string of the service's database, or the path of its SQLite file:

  export WATERMILL_INBOX_DSN='postgres://user:password@host/name'

Commands such as replay, discard and purge ask for confirmation before they change messages.`

var rootExamples = cli.Examples(
	"find ID", "Show the state of a message",
	"failures", "Count failed messages by error",
	"stats", "Show the size of the backlog",
	"inbox list", "List dead inbox messages",
	"inbox show 17", "Show inbox message number 17 and its last error",
	"inbox replay 17", "Handle dead message number 17 again after fixing the cause",
	"inbox pause billing", "Stop a consumer on every replica",
	"check", "Check the database setup",
)

// IDs of the command groups in the help.
const (
	groupMessages = "messages"
	groupSetup    = "setup"
)

// addCommands adds both command groups to root and sets its help text.
func addCommands(root *cobra.Command, messages, setup []*cobra.Command) {
	root.Long = introduction
	root.Example = rootExamples
	root.AddGroup(
		&cobra.Group{ID: groupMessages, Title: "Message Commands:"},
		&cobra.Group{ID: groupSetup, Title: "Setup and Service Commands:"},
	)

	for _, cmd := range messages {
		cmd.GroupID = groupMessages
	}
	for _, cmd := range setup {
		cmd.GroupID = groupSetup
	}

	root.AddCommand(messages...)
	root.AddCommand(setup...)
	root.AddCommand(helpTopics()...)
	root.SetUsageTemplate(usageTemplate(root))
}

// usageTemplate returns cobra's template with the rarely used --table-* flags collapsed into one
// line in the help of subcommands.
func usageTemplate(root *cobra.Command) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	root.PersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if !strings.HasPrefix(flag.Name, "table-") {
			shown.AddFlag(flag)
		}
	})

	// The template prints the text as a quoted constant, in place of cobra's list of inherited flags.
	usages := shown.FlagUsages() + "      --table-...       custom table names; see watermill-inbox --help"
	const inheritedFlags = "{{.InheritedFlags.FlagUsages | trimTrailingWhitespaces}}"
	return strings.Replace(root.UsageTemplate(), inheritedFlags, fmt.Sprintf("{{%q}}", usages), 1)
}
