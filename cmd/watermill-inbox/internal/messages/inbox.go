package messages

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// InboxCommand returns the inbox command with its subcommands.
func InboxCommand(app *cli.App) *cobra.Command {
	cmd := cli.Group("inbox", "Manage inbox messages and pause consumers")
	cmd.Long = `Manage received messages that a handler failed to process, cancel or reschedule stored messages,
and pause consumers.

  retrying   has failed and will be delivered again
  dead       has failed permanently or exhausted its attempts, and is not retried unless you
             replay or edit it

Commands identify a message by its number, which "inbox list" and "find" show. A retrying message
that the broker will redeliver is not stored in the database, so it has no number.

A running service notices retry, give-up and replay through a notification or a poll, within about 5
seconds by default. The messages of a paused consumer wait until it is resumed.`

	cmd.Example = cli.Examples(
		"inbox list --consumer billing", "List the dead messages of a consumer",
		"inbox list --state any --payload-contains order-4711 --ignore-case", "Find the stored messages that mention an order, in any letter case",
		"inbox show 17 --payload", "Show message number 17 with its error and payload",
		"inbox replay 17", "Handle dead message number 17 again",
		"inbox replay --consumer billing --error 503", "Replay the dead messages whose last error contains 503",
		"inbox retry --consumer billing", "Retry a consumer's retrying messages now",
		"inbox pause billing", "Stop a consumer on every replica",
	)

	cmd.AddCommand(
		inboxListCommand(app),
		inboxShowCommand(app),
		inboxReplayCommand(app),
		inboxEditCommand(app),
		inboxDiscardCommand(app),
		inboxRetryCommand(app),
		inboxGiveUpCommand(app),
		inboxPurgeCommand(app),
		inboxForgetCommand(app),
		pauseCommand(app, inboxBox),
		resumeCommand(app, inboxBox),
		cancelCommand(app, inboxBox),
		rescheduleCommand(app, inboxBox),
	)

	return cmd
}

// addInboxFilterFlags defines the filter flags and returns a function that builds the filter.
//
// Call the function only after the command line has been parsed.
func addInboxFilterFlags(cmd *cobra.Command) func() operator.Filter {
	var f operator.Filter
	flags := cmd.Flags()
	flags.StringVar(&f.Consumer, "consumer", "", "filter by consumer, with its service prefix, as in shop/billing")
	flags.StringVar(&f.Topic, "topic", "", "filter by topic")
	flags.StringVar(&f.Tenant, "tenant", "", "filter by tenant; omits messages whose tenant the inbox has not stored")
	flags.StringVar(&f.Error, "error", "", "filter by a substring of the last error")
	flags.StringVar(&f.Group, "group", "", "filter by error group, as shown in the ERROR column of \"failures\"")
	older := config.AgeFlag(flags, "older-than", 0,
		"select messages that died or last failed at least this long ago, such as 36h or 7d; never matches a pending message")
	cli.MarkFilters(flags, "consumer", "topic", "tenant", "error", "group", "older-than")

	return func() operator.Filter {
		f.MinAge = time.Duration(*older)
		return f
	}
}

// deadJSON is the JSON form of a dead message.
type deadJSON struct {
	Seq      int64  `json:"seq"`
	State    string `json:"state"` // dead
	Consumer string `json:"consumer"`
	messageJSON
	Attempts  int        `json:"attempts"`
	LastError string     `json:"last_error"`
	DiedAt    *time.Time `json:"died_at"`
	outcomeJSON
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

func newDeadJSON(row inboxstore.DeadRow, include messageParts) deadJSON {
	return deadJSON{
		Seq:         row.Seq,
		State:       "dead",
		Compensated: row.Compensated, Succeeded: row.Succeeded,
		Consumer:    row.Consumer,
		messageJSON: newMessageJSON(row.Envelope, include),
		Attempts:    row.Attempts,
		LastError:   row.LastError,
		DiedAt:      render.JSONTime(row.DiedAt),
	}
}

// failingJSON is the JSON form of the recorded failures of an inbox message that will be retried.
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

// waitingJSON is the JSON form of a stored inbox message that is retrying, was replayed, or is
// blocked behind an earlier message with the same ordering key.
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

func newWaitingJSON(row inboxstore.WaitingRow, include messageParts) waitingJSON {
	return waitingJSON{
		Seq:          row.Seq,
		State:        "waiting",
		Consumer:     row.Consumer,
		messageJSON:  newMessageJSON(row.Envelope, include),
		Attempts:     row.Attempts,
		LastError:    row.LastError,
		LastFailedAt: render.JSONTime(row.FailedAt),
		NextTryAt:    render.JSONTime(row.Envelope.DueAt),
	}
}

func newFailingJSON(f inboxstore.Failing) failingJSON {
	return failingJSON{
		State:         "failing",
		Consumer:      f.Consumer,
		Topic:         f.Topic,
		MessageID:     f.MessageID,
		Attempts:      f.Attempts,
		LastError:     f.LastError,
		FirstFailedAt: render.JSONTime(f.FirstFailedAt),
		LastFailedAt:  render.JSONTime(f.LastFailedAt),
	}
}
