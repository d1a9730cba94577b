package messages

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

func InboxCommand(app *cli.App) *cobra.Command {
	cmd := cli.Group("inbox", "Messages that could not be handled: list, show, replay, edit and discard them")
	cmd.Long = `Messages that could not be handled. Each has a number, which "list" shows and the other commands take.

  dead      it has failed for good, and is kept until somebody replays, edits or discards it
  waiting   it has failed, and is tried again at a set time
  failing   it has failed, and may still be handled; those that wait are among them`
	cmd.Example = cli.Examples(
		"inbox list --consumer billing", "which of its messages are dead?",
		"inbox show 17 --payload", "number 17, with its error and its payload",
		"inbox replay 17", "handle it again",
		"inbox replay --consumer billing --error 503", "handle all again that died of this error",
		"inbox retry --consumer billing", "try those that wait now",
	)
	cmd.AddCommand(inboxListCommand(app), inboxShowCommand(app), inboxReplayCommand(app), inboxEditCommand(app), inboxDiscardCommand(app), inboxRetryCommand(app), inboxGiveUpCommand(app), inboxPurgeCommand(app))
	return cmd
}

// addInboxFilterFlags defines the filter flags and returns a function that builds the filter.
func addInboxFilterFlags(cmd *cobra.Command) func() inboxstore.DeadFilter {
	var f inboxstore.DeadFilter
	flags := cmd.Flags()
	flags.StringVar(&f.Consumer, "consumer", "", "only messages of this consumer")
	flags.StringVar(&f.Topic, "topic", "", "only messages of this topic")
	flags.StringVar(&f.Error, "error", "", "only messages whose last error holds this text")
	flags.StringVar(&f.Group, "group", "", "only messages of this group: an error as \"failures\" shows it")
	older := config.AgeFlag(flags, "older-than", 0, "only messages that died, or failed last, so long ago, such as 36h or 7d")
	return func() inboxstore.DeadFilter {
		f.Age = time.Duration(*older)
		return f
	}
}

// inboxFilterFlags lists the flags that addInboxFilterFlags defines.
var inboxFilterFlags = []string{"consumer", "topic", "error", "group", "older-than"}

// deadJSON is the JSON form of a dead message.
type deadJSON struct {
	Seq      int64  `json:"seq"`
	State    string `json:"state"` // dead
	Consumer string `json:"consumer"`
	messageJSON
	Attempts  int        `json:"attempts"`
	LastError string     `json:"last_error"`
	DiedAt    *time.Time `json:"died_at"`
}

// editedJSON is the JSON form of the original version of an edited message.
type editedJSON struct {
	Seq      int64  `json:"seq"`
	State    string `json:"state"` // edited
	Consumer string `json:"consumer"`
	messageJSON
	Attempts  int        `json:"attempts"`
	LastError string     `json:"last_error"`
	EditedAt  *time.Time `json:"edited_at"`
	By        string     `json:"by"`
}

func newEditedJSON(row inboxstore.EditedRow, payload bool) editedJSON {
	return editedJSON{
		Seq: row.Seq, State: "edited", Consumer: row.Consumer, messageJSON: newMessageJSON(row.Envelope, true, payload),
		Attempts: row.Attempts, LastError: row.LastError, EditedAt: output.JSONTime(row.DiedAt), By: row.By,
	}
}

func newDeadJSON(row inboxstore.DeadRow, metadata, payload bool) deadJSON {
	return deadJSON{
		Seq: row.Seq, State: "dead", Consumer: row.Consumer, messageJSON: newMessageJSON(row.Envelope, metadata, payload),
		Attempts: row.Attempts, LastError: row.LastError, DiedAt: output.JSONTime(row.DiedAt),
	}
}

// failingJSON is the JSON form of a message that has failed but is not dead.
type failingJSON struct {
	State         string     `json:"state"` // failing
	Consumer      string     `json:"consumer"`
	Topic         string     `json:"topic"`
	MessageID     string     `json:"message_id"`
	Attempts      int        `json:"attempts"`
	LastError     string     `json:"last_error"`
	FirstFailedAt *time.Time `json:"first_failed_at"`
	LastFailedAt  *time.Time `json:"last_failed_at"`
}

// waitingJSON is the JSON form of a failed message with a scheduled retry.
type waitingJSON struct {
	Seq      int64  `json:"seq"`
	State    string `json:"state"` // waiting
	Consumer string `json:"consumer"`
	messageJSON
	Attempts     int        `json:"attempts"`
	LastError    string     `json:"last_error"`
	LastFailedAt *time.Time `json:"last_failed_at"`
	NextTryAt    *time.Time `json:"next_try_at"`
}

func newWaitingJSON(row inboxstore.WaitingRow, metadata, payload bool) waitingJSON {
	return waitingJSON{
		Seq: row.Seq, State: "waiting", Consumer: row.Consumer, messageJSON: newMessageJSON(row.Envelope, metadata, payload),
		Attempts: row.Attempts, LastError: row.LastError, LastFailedAt: output.JSONTime(row.FailedAt), NextTryAt: output.JSONTime(row.Envelope.DueAt),
	}
}

func newFailingJSON(f inboxstore.Failing) failingJSON {
	return failingJSON{
		State: "failing", Consumer: f.Consumer, Topic: f.Topic, MessageID: f.MessageID, Attempts: f.Attempts,
		LastError: f.LastError, FirstFailedAt: output.JSONTime(f.FirstFailedAt), LastFailedAt: output.JSONTime(f.LastFailedAt),
	}
}
