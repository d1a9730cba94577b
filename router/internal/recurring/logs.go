package recurring

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var (
	logFailed = logline.Error{
		Event:   "recurring_failed",
		Message: "Recurring message could not be appended",
		Detail:  "Checking the schedule or appending a tick failed, and is retried with backoff.",
		Remedy:  "Check the database.",
	}
	// Follows recurring_failed.
	logRecovered = logline.Info{
		Event:   "recurring_recovered",
		Message: "Recurring message is scheduled again",
	}
	logSkipped = logline.Info{
		Event:   "recurring_ticks_skipped",
		Message: "WARNING: missed ticks were skipped",
		Detail:  "The ticks from first_skipped until before first_sent are not sent.",
		Remedy:  "To send more missed ticks, raise Recurring.CatchUp.",
	}
	logConflict = logline.Info{
		Event:   "recurring_tick_conflict",
		Message: "WARNING: tick conflicts with an outbox message",
		Detail:  "The outbox already has this tick with other content, or the tick was canceled. This schedule's message is not sent.",
		Remedy:  "If the tick was not canceled, check whether the schedule's row in outbox_messages_schedules was reset or deleted.",
	}
	// Also logged if the time zone has changed.
	logChanged = logline.Info{
		Event:   "recurring_expression_changed",
		Message: "Recurring message has a new expression",
		Detail:  "It applies from the time in since, and does not catch up.",
	}
	logAhead = logline.Info{
		Event:   "recurring_ahead_of_clock",
		Message: "WARNING: schedule is ahead of the database clock",
		Detail:  "The database's clock has moved back. No tick is sent until it passes done_until.",
		Remedy:  "Check the clock. If it is correct now, delete the schedule's rows from outbox_messages_schedules.",
	}
)
