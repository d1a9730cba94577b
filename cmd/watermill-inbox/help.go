package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() { cobra.EnableCommandSorting = false } // list commands in the order they are added

// introduction is the root help text. It assumes no knowledge of the library.
const introduction = `watermill-inbox tells what became of the messages of a service that uses the
library watermill-inbox, and lets failed ones be tried again.

The inbox has the messages that the service handles. Each of its handlers is a
consumer there, and has a state of its own for each message. The outbox has the
messages that the service publishes.

A message that fails is tried again. One that has failed for good is DEAD: it is
kept until somebody replays, edits or discards it. One that comes again after it
was handled is a duplicate, and is SKIPPED.

Name the database of the service first:

  export WATERMILL_INBOX_DSN='postgres://user:password@host/name'   # or a file of SQLite

Commands that change messages say what they are about to do, and ask.`

const rootExamples = `  watermill-inbox find ID                   where is this message? why was it skipped?
  watermill-inbox failures                  what fails, why, and how often?
  watermill-inbox stats                     does work pile up?
  watermill-inbox inbox list                which messages are dead?
  watermill-inbox inbox show 17             what is wrong with number 17 of that list?
  watermill-inbox inbox replay 17           its cause is fixed: handle it again
  watermill-inbox check                     is the database set up as it should be?`

// IDs of the command groups in the help.
const (
	groupMessages = "messages"
	groupSetup    = "setup"
)

// addCommands adds both command groups to root and sets its help text.
func addCommands(root *cobra.Command, messages, setup []*cobra.Command) {
	root.Long, root.Example = introduction, rootExamples
	root.AddGroup(&cobra.Group{ID: groupMessages, Title: "Messages:"}, &cobra.Group{ID: groupSetup, Title: "Set-up:"})
	for group, commands := range map[string][]*cobra.Command{groupMessages: messages, groupSetup: setup} {
		for _, cmd := range commands {
			cmd.GroupID = group
		}
	}
	root.AddCommand(messages...)
	root.AddCommand(setup...)
	root.SetUsageTemplate(usageTemplate(root))
}

// usageTemplate returns cobra's template with the rarely used --table-* flags collapsed into one line in the help of
// subcommands.
func usageTemplate(root *cobra.Command) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	root.PersistentFlags().VisitAll(func(flag *pflag.Flag) {
		if !strings.HasPrefix(flag.Name, "table-") {
			shown.AddFlag(flag)
		}
	})
	text := fmt.Sprintf("{{%q}}", shown.FlagUsages()+"      --table-...       names of the tables: see watermill-inbox --help")
	return strings.Replace(root.UsageTemplate(), "{{.InheritedFlags.FlagUsages | trimTrailingWhitespaces}}", text, 1)
}
