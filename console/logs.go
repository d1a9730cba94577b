package console

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// Do not change the Message texts. docs/reference/log-events.md documents them, and users match on
// them.
var (
	// Pause, Resume, Reschedule and Erase add fields; see docs/security.md#audit-lines.
	logChanged = logline.Info{
		Event:   "console_messages_changed",
		Message: "The operator's page has changed messages",
		Detail:  "A console user ran an action. The \"asked\" field counts the messages that it tried to change, and \"changed\" counts those that it changed.",
	}
	logEdited = logline.Info{
		Event:   "console_message_edited",
		Message: "The operator's page has edited a message",
		Detail:  "A console user submitted an edit of a dead message. If the \"changed\" field is 1, the edited message was queued for delivery and the original was retained. If it is 0, nothing was changed.",
	}
	logDenied = logline.Info{
		Event:   "console_change_denied",
		Message: "The operator's page has refused a change",
		Detail:  "The console denied an action, because the user lacks the permission.",
		Remedy:  "If the user needs the permission, grant it in Config.Access.",
	}
	logChangeFailed = logline.Error{
		Event:   "console_change_failed",
		Message: "The operator's page could not change messages",
		Detail:  "A console action failed. Changes that it committed before the error remain in effect.",
		Remedy:  "Fix the cause of the error, then repeat the action.",
	}
	logEditFailed = logline.Error{
		Event:   "console_edit_failed",
		Message: "The operator's page could not change messages",
		Detail:  "The console could not save an edited message.",
		Remedy:  "Fix the cause of the error, then repeat the edit.",
	}
	logReadFailed = logline.Error{
		Event:   "console_query_failed",
		Message: "The operator's page could not read the database",
		Detail:  "A database query of the console failed.",
		Remedy:  "Check the database.",
	}
	logPreviewFailed = logline.Error{
		Event:   "console_preview_failed",
		Message: "Console could not preview payloads",
		Detail:  "The console showed a list without some payload previews, because their query failed or Config.Payload panicked.",
		Remedy:  "Check the database, or make Config.Payload accept any payload.",
	}
	logRenderFailed = logline.Error{
		Event:   "console_render_failed",
		Message: "The operator's page could not be written",
		Detail:  "The console could not render a page template.",
		Remedy:  "Report this as a bug in watermill-inbox.",
	}
)
