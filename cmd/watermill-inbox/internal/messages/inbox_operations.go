package messages

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file defines the bulk changes of the inbox. Each command fills in an operation, which names the action and says
// what to tell the user.

func inboxReplayCommand(app *cli.App) *cobra.Command {
	const long = `Deliver dead messages to their consumer again. The running service handles them. Each message gets
a new number, and its attempt count is reset. If the messages have ordering keys, pause the consumer
until the replay is complete. A message that dies again would otherwise be replayed after later ones.

Filters and --all skip the messages whose replay may repeat an effect, and report their count:

  compensated  its dead hook has committed, so a replay may repeat what the hook has undone
  succeeded    its leased handler has returned nil, so a replay repeats its remote calls
  reused-      it arrived with the ID of another message, and may be a duplicate

--include-compensated and --include-succeeded include the first two kinds. A message of both kinds
needs both flags. If you give its number, any of these messages is replayed after a warning.`

	const short = "Deliver dead messages to their consumer again"
	return operationCommand(app, inboxBox, "replay [NUMBER...]", short, long, inboxReplay)
}

// inboxReplay is the operation of the replay command. The edit command also uses it, to explain why a message was not
// changed.
var inboxReplay = operation{
	order:           operator.Order{Action: operator.Replay},
	promptFormat:    "replay %s",
	participle:      "replayed",
	requiredState:   stateDead,
	changedHint:     pollingHint,
	pauseHint:       pauseHint,
	hasIncludeFlags: true,
	unchangedHint:   "A dead message cannot be replayed while it is locked by a delivery in progress or while a copy of it is retrying. A replay is also refused if the consumer has a deduplication record with the same ID or idempotency key.",
}

func inboxDiscardCommand(app *cli.App) *cobra.Command {
	const long = "Permanently delete dead messages. A deleted message cannot be replayed. For a pending or scheduled\n" +
		"message, use \"inbox cancel\"."

	discard := operation{
		order:         operator.Order{Action: operator.Discard},
		promptFormat:  "permanently delete %s",
		participle:    "deleted",
		requiredState: stateDead,
		unchangedHint: lockedHint,
		cancelHint:    cancelHint("inbox"),
	}

	return operationCommand(app, inboxBox, "discard [NUMBER...]", "Permanently delete dead messages", long, discard)
}

const lockedHint = "A delivery in progress may have locked the message. Run the command again."

const runningHint = "A running message can be given up once its lease has expired and its handler has no open transaction. If the handler hangs, stop its process."

const pollingHint = "A running service notices the change within about 5 seconds by default."

// pauseHint is the value of operation.pauseHint. After a replay or retry, the usual hint says that the service notices
// the change within seconds, which would mislead if the consumer is paused. pauseHint returns a line for each of
// consumers that is paused, or "".
func pauseHint(ctx context.Context, db *database.DB, consumers map[string]bool) string {
	pauses, _ := db.Inbox.Pauses(ctx) // the change has committed, so a hint must not fail the command

	var lines []string
	for _, p := range pauses {
		if !consumers[p.Name] {
			continue
		}

		end := `you run "inbox resume"`
		if !p.Until.IsZero() {
			end = render.Time(p.Until) + ", or until " + end
		}
		lines = append(lines, fmt.Sprintf("Consumer %q is paused, so its messages wait until %s.", p.Name, end))
	}

	return strings.Join(lines, "\n")
}

func inboxRetryCommand(app *cli.App) *cobra.Command {
	const long = `Make retrying messages due now, skipping the rest of their backoff. The running service handles
them. This does not apply to messages that the broker will redeliver, which have no number. For dead
messages, use "inbox replay".

Without --failed, this command also applies to replayed messages that were rescheduled.`

	retry := operation{
		order:          operator.Order{Action: operator.Retry},
		promptFormat:   "skip the backoff of %s",
		participle:     "retried",
		requiredState:  stateRetrying,
		unchangedHint:  lockedHint,
		changedHint:    pollingHint,
		pauseHint:      pauseHint,
		alreadyDueHint: "If a due message is not handled, check that a handler is running for its consumer and topic, and that no earlier message with the same ordering key is blocking it.",
		hasFailedFlag:  true,
	}

	return operationCommand(app, inboxBox, "retry [NUMBER...]", "Retry messages now, skipping their backoff", long, retry)
}

func inboxGiveUpCommand(app *cli.App) *cobra.Command {
	const long = `Stop retrying messages and mark them as dead. You can replay them later.

Without --failed, this command also applies to:

  - replayed messages that are still pending
  - messages from a broker that are blocked, paused or scheduled
  - running messages whose lease has expired, if you give their numbers

It does not apply to:

  - running messages whose lease is current, or whose handler has an open transaction
  - messages that the broker will redeliver
  - other messages that were stored with Accept and have never failed

A running message without an error gets the error "given up after its lease had expired".

Any other message that has never failed shows the error "given up before any attempt failed". JSON
error fields and --error use the stored text, "waits behind a failed message of its ordering key".

To see which messages --all selects, run "inbox list --state waiting".`

	giveUp := operation{
		order:         operator.Order{Action: operator.GiveUp},
		promptFormat:  "mark %s as dead",
		participle:    "marked as dead",
		requiredState: stateRetrying,
		unchangedHint: lockedHint,
		runningHint:   runningHint,
		changedHint:   pollingHint + "\n" + `Run "watermill-inbox inbox list" to see the dead messages.`,
		hasFailedFlag: true,
	}

	return operationCommand(app, inboxBox, "give-up [NUMBER...]", "Stop retrying messages and mark them as dead", long, giveUp)
}
