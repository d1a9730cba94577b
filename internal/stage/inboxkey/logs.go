package inboxkey

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// These lines are written for every duplicate, so they omit Detail and Remedy to stay short.
var (
	logDuplicateProcessed = logline.Debug{
		Event:   "duplicate_skipped",
		Message: "Skipped duplicate of a processed message",
	}
	logDuplicateAccepted = logline.Debug{
		Event:   "duplicate_of_accepted_skipped",
		Message: "Skipped duplicate of an accepted message",
	}
)
