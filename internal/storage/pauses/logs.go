package pauses

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var logEndedPauseNotDeleted = logline.Info{
	Event:   "ended_pause_not_deleted",
	Message: "WARNING: ended pause could not be deleted",
	Detail:  "The pause has ended for every process. The deletion is retried.",
	Remedy:  "Check the database, and run `watermill-inbox check` with the service's role.",
}
