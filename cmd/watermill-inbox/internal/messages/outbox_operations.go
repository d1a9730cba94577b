package messages

import (
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file defines the bulk changes of the outbox, except republish. Each command fills in an operation, which names
// the action and says what to tell the user.

func outboxRequeueCommand(app *cli.App) *cobra.Command {
	return operationCommand(app, outboxBox, "requeue [NUMBER...]", "Queue dead messages for publishing again",
		`Queue dead messages for publishing again. A running forwarder publishes them. Each message gets a
new number, and its rejection count is reset.`, outboxRequeue)
}

// outboxRequeue is the operation of requeue. edit also uses it, to explain an unchanged message.
var outboxRequeue = operation{
	order:         operator.Order{Action: operator.Replay},
	promptFormat:  "requeue %s",
	participle:    "requeued",
	requiredState: stateDead,
}

func outboxRetryCommand(app *cli.App) *cobra.Command {
	const long = `Make scheduled or retrying messages due now. A running forwarder publishes them. For dead messages,
use "outbox requeue". Each retry uses an attempt.

Without --failed, filters and --all also select scheduled messages that have never failed. Publishing
them early cannot be undone.`

	retry := operation{
		order:          operator.Order{Action: operator.Retry},
		promptFormat:   "publish %s ahead of schedule. This cannot be undone",
		participle:     "queued for publishing",
		requiredState:  "scheduled or retrying",
		alreadyDueHint: "If a due message is not published, check the forwarder, the broker, and earlier messages with the same ordering key.",
		warning:        "Each retry uses an attempt. A message becomes dead if the broker rejects its last attempt.",
		hasFailedFlag:  true,
	}

	return operationCommand(app, outboxBox, "retry [NUMBER...]", "Publish scheduled or retrying messages now", long, retry)
}

func outboxDiscardCommand(app *cli.App) *cobra.Command {
	const long = "Permanently delete dead messages. A deleted message cannot be requeued. For a pending or scheduled\n" +
		"message, use \"outbox cancel\"."

	discard := operation{
		order:         operator.Order{Action: operator.Discard},
		promptFormat:  "permanently delete %s",
		participle:    "deleted",
		requiredState: stateDead,
		cancelHint:    cancelHint("outbox"),
	}

	return operationCommand(app, outboxBox, "discard [NUMBER...]", "Permanently delete dead messages", long, discard)
}
