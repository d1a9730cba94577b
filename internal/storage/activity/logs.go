package activity

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// The counts are those of the console's overview.
var logNotRecorded = logline.Info{
	Event:   "activity_not_recorded",
	Message: "WARNING: activity counts could not be saved",
	Detail:  "Messages are not affected. The counts are kept and the write is retried. This line is logged only once.",
	Remedy:  "Check the database if the console shows no recent activity.",
}

var logHeartbeatFailed = logline.Info{
	Event:   "heartbeat_not_saved",
	Message: "WARNING: router heartbeat could not be saved",
	Detail:  "The write is retried. Until it succeeds, a migration does not wait for this process. This line is logged only once.",
	Remedy:  "Check the database and the connection pool if the console shows no live process.",
}

var logOverrunNotSaved = logline.Info{
	Event:   "overrun_not_saved",
	Message: "WARNING: long-running message could not be reported",
	Detail:  "The summary may omit a message that has exceeded HandleTimeout. The write is retried. This line is logged once per subscription.",
	Remedy:  "Check the database. On SQLite, the handler's transaction blocks this write.",
}
